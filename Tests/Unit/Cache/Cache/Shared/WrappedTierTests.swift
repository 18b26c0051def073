// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastCache
@testable import HoldfastTiers

@Suite("A tier behind another one", .timeLimit(.minutes(15)))
struct WrappedTierTests {
    @Test func `a tier of the user names the abilities that it does not pass on, also behind shards`() throws {
        struct Able: CacheTier {
            private let inner = MemoryCacheTier()
            let name = "able"
            var traits: TierTraits {
                var traits = TierTraits(server: self)
                traits.readsVersions = true
                return traits
            }

            func run() {}
            func read(_ keys: [String], in namespace: String) async throws -> TierReading {
                try await self.inner.read(keys, in: namespace)
            }
            func write(_ writes: [TierWrite], in namespace: String) -> [TierWriteReply] { [] }
            func remove(_ keys: [String], in namespace: String, keepFor: Duration) -> [UInt64] { [] }
            func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) -> UInt64 { 0 }
            func marks(of tags: [String], in namespace: String) -> [UInt64] { [] }
            func keys(in namespace: String, prefix: String, after cursor: String?) -> TierKeyPage {
                TierKeyPage(keys: [], next: nil)
            }
        }
        #expect(try ShardedTier([.init("a", tier: Able())]).traits.withheld.isEmpty)
        let wrapped = try ShardedTier([.init("a", tier: ForwardingTier(inner: Able()))])
        #expect(wrapped.traits.withheld == ["checks of versions without values"])
    }

    @Test("a tier has the settings and the servers of the one that it names")
    func traits() async throws {
        let tier = ForwardingTier(inner: ForwardingTier(inner: MemoryCacheTier(name: "first")))
        #expect(tier.traits.servers.map(\.tier.name) == ["first"])
    }
}
