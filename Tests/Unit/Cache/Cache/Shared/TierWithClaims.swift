// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting

/// A tier that keeps the claims of loads, and whose reads of the cache `c` can return late.
struct TierWithClaims: CacheTier {
    let tier: MemoryCacheTier
    var pause: @Sendable () async throws -> Void = {}
    let name = "slow"
    let keepsLoadLocks = true

    func run() {}

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        let reading = try await self.tier.read(keys, in: namespace)
        if namespace == "c" { try await self.pause() }
        return reading
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.tier.write(writes, in: namespace)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.tier.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.tier.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.tier.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.tier.keys(in: namespace, prefix: prefix, after: cursor)
    }
}
