// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
import HoldfastRedisCache
import HoldfastTestSupport
import Testing

/// What a cache makes of keys that its server has lost.
package enum KeyLoss {
    package static let scopes: [InvalidationScope] = [.tag("t"), .prefix("k"), .all]

    /// Loses each set of the keys of the marks after an invalidation, and lets each kind of call create them again.
    package static func keepsInvalid(_ scope: InvalidationScope, on bench: CacheBench) async throws {
        let released = ReleasedCache(bench)
        let followers: [() async throws -> Void] = [
            {}, { try await bench.set("other") }, { try await bench.invalidate(.tag("u")) },
            { try await bench.invalidate(.prefix("other")) }, { try released.invalidate(.prefix("other")) },
        ]
        try await bench.invalidate(scope)
        let keys = try bench.marks()
        for choice in 1..<(1 << keys.count) {
            let lost = keys.indices.filter { choice & (1 << $0) != 0 }.map { keys[$0] }
            // Marks that only such a program has written look like those from before an upgrade.
            let isUpgrade = lost.contains(bench.at("{n}:m")) && lost.contains(bench.at("{n}:g"))
            for (number, follow) in followers.dropLast(isUpgrade ? 1 : 0).enumerated() {
                try await bench.set("k", tags: ["t"])
                #expect(try await bench.admits("k"))
                try await bench.invalidate(scope)
                try bench.lose(lost)
                try await follow()
                for _ in 0..<2 { #expect(try await !bench.admits("k"), "\(lost), then call \(number)") }
            }
        }
    }

    /// Changes a key of one cache while another one loads it, and loses keys before the load ends.
    package static func dropsLateLoads(on bench: CacheBench) async throws {
        let tier = bench.tier
        typealias Texts = SharedCache<String, String>
        let changes: [@Sendable (Texts, String) async throws -> Void] = [
            { try await $0.remove($1) }, { try await $0.set("new", for: $1) }, { try await $0.expire($1) },
        ]
        let services = try (0..<3).map { _ in try CacheService(tier: tier) }
        let caches: [Texts] = try services.map { service in
            try service.sharedCache("n") { $0.options.hardTimeout = .seconds(600) }
        }
        try await withCacheService(services[0]) { _ in
            try await withCacheService(services[1]) { _ in
                for (number, change) in changes.enumerated() {
                    for (hadEntry, isLoadedAgain) in [(false, false), (true, false), (false, true), (true, true)] {
                        let key = "k\(number)-\(hadEntry)-\(isLoadedAgain)"
                        if hadEntry {
                            try await caches[1].set("first", for: key)
                            try await caches[1].invalidate(prefix: key)
                        }
                        _ = try await caches[0].value(for: key) {
                            try await change(caches[1], key)
                            try bench.lose([bench.at("n:\(key)")])
                            if isLoadedAgain {
                                _ = try await tier.read([key], in: "n", for: .load(timeout: .seconds(600)))
                            }
                            return "old"
                        }
                        #expect(try await caches[2].get(key) == nil, "\(key)")
                        #expect(try await caches[0].value(for: key) { "next" } == "next", "\(key)")
                        #expect(try await caches[2].get(key) == "next", "\(key)")
                    }
                }
            }
        }
    }
}
