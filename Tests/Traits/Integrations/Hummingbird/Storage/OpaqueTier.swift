// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache

/// A tier of the user, which says nothing about the tier behind it, and so has no table.
struct OpaqueTier: CacheTier {
    let base: any CacheTier
    let name = "opaque"

    func run() async throws {}

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.base.read(keys, in: namespace)
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.base.write(writes, in: namespace)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.base.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.base.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.base.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.base.keys(in: namespace, prefix: prefix, after: cursor)
    }
}
#endif
