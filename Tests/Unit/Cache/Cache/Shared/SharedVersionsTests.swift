// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Different versions of a program that share a tier, as during a deployment.
@Suite("Different versions of a program that share a cache", .timeLimit(.minutes(15)))
struct SharedVersionsTests {
    private struct OldProduct: Codable, Sendable, Hashable {
        var name: String
    }

    private struct NewProduct: Codable, Sendable, Hashable {
        var name: String
        var price: Int
    }

    /// A program whose cache has its own type of values.
    private func program<Value: Codable & Sendable>(
        _ shared: Shared,
        of value: Value.Type,
        codec: JSONCacheCodec<Value> = JSONCacheCodec(),
        _ body: (SharedCache<String, Value>) async throws -> Void
    ) async throws {
        let caches = try CacheService(tier: shared.tier, bus: shared.bus, clock: shared.clock)
        let cache = try caches.sharedCache("products", of: value, keyedBy: String.self, codec: codec) {
            $0.options = tenSeconds
        }
        try await withCacheService(caches) { _ in try await body(cache) }
    }

    @Test("an entry of another version of the program is a miss and never an error (FusionCache 324, 386)")
    func types() async throws {
        let shared = Shared()
        try await self.program(shared, of: OldProduct.self) { old in
            try await self.program(shared, of: NewProduct.self) { new in
                for round in 1...3 {
                    // The new version cannot decode the old value, which has no price.
                    _ = try await old.value(for: "k") { OldProduct(name: "old \(round)") }
                    #expect(try await new.get("k") == nil)
                    let loaded = try await new.value(for: "k") { NewProduct(name: "new \(round)", price: round) }
                    #expect(loaded == NewProduct(name: "new \(round)", price: round))
                    #expect(new.statistics().unreadable > 0)
                    // The old version can decode the new value, and ignores the price.
                    #expect(try await old.get("k") != nil)
                    try await old.remove("k")
                    #expect(await eventually { new.cached("k") == nil })
                }
            }
        }
    }

    @Test(
        "while two versions run that cannot read each other's values, each loads a key once in its lifetime",
        arguments: [Duration.zero, .seconds(5)]
    )
    func rollOut(staleWhileRevalidate: Duration) async throws {
        let shared = Shared()
        let services = try (0..<2).map { _ in
            try CacheService(tier: shared.tier, bus: shared.bus, clock: shared.clock)
        }
        let old = try services[0].sharedCache("products", of: String.self, keyedBy: String.self) {
            $0.options = tenSeconds.with { $0.staleWhileRevalidate = staleWhileRevalidate }
        }
        let new = try services[1].sharedCache("products", of: Int.self, keyedBy: String.self) {
            $0.options = tenSeconds.with { $0.staleWhileRevalidate = staleWhileRevalidate }
        }
        try await withCacheService(services[0]) { _ in
            try await withCacheService(services[1]) { _ in
                #expect(await eventually { services.allSatisfy(\.isListening) })
                #expect(try await old.value(for: "k") { "old" } == "old")
                #expect(try await new.value(for: "k") { 2 } == 2)
                // The message that the tier has a newer value.
                #expect(await eventually { !old.contains("k") })
                #expect(try await old.value(for: "k") { "again" } == "old")
                #expect(await eventually { old.contains("k") })
                #expect(try await new.value(for: "k") { 3 } == 2)
                #expect(old.statistics().loads == 1 && new.statistics().loads == 1)
                #expect(try await old.get("k") == "old")
                // A removal affects both versions.
                try await old.remove("k")
                #expect(await eventually { new.cached("k") == nil })
                #expect(try await new.value(for: "k") { 3 } == 3)
                // The entry in memory expires at its own time.
                #expect(try await old.value(for: "k") { "newer" } == "newer")
                shared.clock.advance(by: .seconds(16))
                #expect(try await old.value(for: "k") { "newest" } == "newest")
            }
        }
    }

    @Test("entries of another codec are a miss too, also in a batch")
    func codecs() async throws {
        let shared = Shared()
        try await self.program(shared, of: OldProduct.self) { old in
            for key in ["a", "b"] { _ = try await old.value(for: key) { OldProduct(name: key) } }
        }
        try await self.program(shared, of: Int.self) { numbers in
            let values = try await numbers.values(for: ["a", "b", "c"]) { keys in
                Dictionary(uniqueKeysWithValues: keys.map { ($0, $0.utf8.count) })
            }
            #expect(values == ["a": 1, "b": 1, "c": 1])
            #expect(numbers.statistics().unreadable == 2)
        }
    }
}
