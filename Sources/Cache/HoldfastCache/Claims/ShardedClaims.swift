// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Keeps each claim on the shard of its entry, in the form that this shard has for claims.
struct ShardedClaims: TierClaimStore {
    let tier: ShardedTier
    /// The locator of each shard, in the order of the shards.
    let locators: [ClaimLocator]

    /// ``ShardedTier`` passes the claimant of a read only to the shards that can use it.
    var isClaimedByReads: Bool { true }

    var endOfClaim: ClaimSignal {
        self.locators.allSatisfy { $0.store.endOfClaim == .messageOfHolder } ? .messageOfHolder : .none
    }

    /// A shard that is down affects only its own keys.
    func claim(_ requests: [ClaimRequest], for claimant: Claimant) async throws -> [ClaimReply] {
        let positions = self.tier.positions(of: requests.map(\.key), in: claimant.namespace)
        let results = await self.tier.callAll(positions.keys) { _, shard in
            try await self.locators[shard].store.claim(
                positions[shard, default: []].map { requests[$0] },
                for: claimant
            )
        }
        if let first = results[0], case .failure(let error) = first { throw error }
        var replies = requests.map { _ in ClaimReply.held(by: nil) }
        for (shard, result) in results {
            for (index, position) in positions[shard, default: []].enumerated() {
                do { replies[position] = try result.get()[index] } catch { replies[position] = .unknown(error) }
            }
        }
        return replies
    }

    func renew(_ keys: [String], for claimant: Claimant) async throws {
        _ = try await self.collect(keys, in: claimant.namespace) { store, keys -> [Bool] in
            try await store.renew(keys, for: claimant)
            return []
        }
    }

    func holders(of keys: [String], in namespace: String, isWaiting: Bool) async throws -> [Holder?] {
        try await self.collect(keys, in: namespace) {
            try await $0.holders(of: $1, in: namespace, isWaiting: isWaiting)
        }
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [ClaimedWriteReply] {
        try await self.tier.collect(writes, in: namespace, keyedBy: \.key) { shard, writes in
            try await self.locators[shard].store.write(writes, in: namespace)
        }
    }

    func end(_ keys: [String], for claimant: Claimant, with outcome: ClaimOutcome) async throws -> [String] {
        do {
            return try await self.collect(keys, in: claimant.namespace) {
                try await $0.end($1, for: claimant, with: outcome)
            }
        } catch let error as CacheError where (error.underlying as? ShardOutage).map({ $0.cause == nil }) == true {
            // The shard is known to be down, so a repetition for each of its keys would be in vain.
            return []
        }
    }

    func outcomes(of keys: [String], in namespace: String, within time: Duration) async throws -> [ClaimOutcome?] {
        try await self.collect(keys, in: namespace) { try await $0.outcomes(of: $1, in: namespace, within: time) }
    }

    private func collect<Reply: Sendable>(
        _ keys: [String],
        in namespace: String,
        call: @escaping @Sendable (any TierClaimStore, [String]) async throws -> [Reply]
    ) async throws -> [Reply] {
        try await self.tier.collect(keys, in: namespace, keyedBy: \.self) { shard, keys in
            try await call(self.locators[shard].store, keys)
        }
    }
}
