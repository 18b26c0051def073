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

    func claim(_ requests: [ClaimRequest], for claimant: Claimant) async throws -> [ClaimReply] {
        try await self.replies(to: requests, in: claimant.namespace, keyedBy: \.key, failure: ClaimReply.unknown) {
            try await $0.claim($1, for: claimant)
        }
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
        try await self.replies(to: writes, in: namespace, keyedBy: \.key, failure: ClaimedWriteReply.init) {
            try await $0.write($1, in: namespace)
        }
    }

    func end(_ keys: [String], for claimant: Claimant, with outcome: ClaimOutcome) async throws -> [String] {
        do {
            return try await self.collect(keys, in: claimant.namespace) { store, keys in
                // The error of another shard must not hide these waiters.
                for key in try await store.end(keys, for: claimant, with: outcome) { claimant.noteWaiter(for: key) }
                return []
            }
        } catch let error as CacheError where (error.underlying as? ShardOutage).map({ $0.cause == nil }) == true {
            // The shard is known to be down, so a repetition for each of its keys would be in vain.
            return []
        }
    }

    func outcomes(of keys: [String], in namespace: String, within time: Duration) async throws -> [ClaimOutcome?] {
        try await self.collect(keys, in: namespace) { try await $0.outcomes(of: $1, in: namespace, within: time) }
    }

    /// Returns a reply for each item, so that a shard that is down affects only its own keys.
    ///
    /// - Throws: The error of the first shard, which is that of the whole tier.
    private func replies<Item: Sendable, Reply: Sendable>(
        to items: [Item],
        in namespace: String,
        keyedBy key: (Item) -> String,
        failure: (any Error) -> Reply,
        call: @escaping @Sendable (any TierClaimStore, [Item]) async throws -> [Reply]
    ) async throws -> [Reply] {
        let positions = self.tier.positions(of: items.map(key), in: namespace)
        let results = await self.tier.callAll(positions.keys) { _, shard in
            try await call(self.locators[shard].store, positions[shard, default: []].map { items[$0] })
        }
        if case .failure(let error)? = results[0] { throw error }
        var replies = [Reply?](repeating: nil, count: items.count)
        for (shard, result) in results {
            // The tier shows the error of a shard in its health only if a call throws it.
            if results.count == 1, case .failure(let error) = result { throw error }
            for (index, position) in positions[shard, default: []].enumerated() {
                do { replies[position] = try result.get()[index] } catch { replies[position] = failure(error) }
            }
        }
        return replies.compactMap(\.self)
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
