// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastOperators
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("Changes by operators while replicas are missing", .timeLimit(.minutes(5)))
struct ReplicaEditorTests {
    @Test(arguments: ["set", "remove", "expire", "invalidate"])
    func `services hear of a change that only the master has`(change: String) async throws {
        let (master, bus) = (try await RedisServer(), MemoryCacheBus())
        try await withCacheService(tier: CacheEntry.tier(master.calm)) { service in
            let cache = try service.sharedCache("n", of: Int.self, keyedBy: String.self) {
                ($0.options.timeToLive, $0.options.staleIfError) = (.seconds(600), .seconds(600))
            }
            try await cache.set(1, for: "k")
        }
        let tier = try CacheEntry.tier(master.url + "?timeout=20s&replicas=1")
        let editor = TierEditor(try TierInspector(tier, namespace: "n"), bus: bus)
        let error = await #expect(throws: CacheError.self) {
            switch change {
            case "set": _ = try await editor.write([TierEditor.Draft(key: "k", value: [0x32])])
            case "remove": try await editor.remove(["k"])
            case "expire": _ = try await editor.expire("k")
            default: _ = try await editor.invalidate(.all)
            }
        }
        #expect(error?.message.hasPrefix("the master has the change") == true && bus.published == 1)
    }
}
