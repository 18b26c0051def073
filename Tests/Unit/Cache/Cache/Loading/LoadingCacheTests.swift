// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("A cache that knows its source", .timeLimit(.minutes(15)))
struct LoadingCacheTests {
    private struct Scene: Sendable {
        let clock: ManualClock
        let cache: LoadingCache<String, String>
        /// The keys of each call of the loader.
        let calls: Kept<Set<String>>
    }

    /// Runs a test with a cache whose source has the keys `a` to `c`, and whose entries have their key as a tag.
    private func play(isShared: Bool, isBatch: Bool, _ body: @escaping @Sendable (Scene) async throws -> Void) throws {
        try simulateNodes(1) { shared, nodes in
            let source = Source()
            let calls = Kept<Set<String>>()
            for key in ["a", "b", "c"] { source.put(key.uppercased(), for: key) }
            func configure(_ configuration: inout CacheConfiguration<String, String>) {
                configuration.tags = { ["row/\($0)"] }
                configuration.writing = .through(source)
            }
            @Sendable func batch(_ keys: [String]) -> [String: String] {
                calls.add(Set(keys))
                return source.rows.filter { keys.contains($0.key) }
            }
            @Sendable func one(_ key: String) throws -> String {
                guard let value = batch([key])[key] else { throw NotFound() }
                return value
            }
            let cache: LoadingCache<String, String>
            if isShared {
                let base = try nodes[0].caches.sharedCache("rows", configure: configure)
                cache = isBatch ? base.withBatchLoader(batch) : base.withLoader(one)
            } else {
                let base = try nodes[0].caches.cache("rows", configure: configure)
                cache = isBatch ? base.withBatchLoader(batch) : base.withLoader(one)
            }
            try await body(Scene(clock: shared.clock, cache: cache, calls: calls))
        }
    }

    @Test("reads load each missing key once", arguments: [true, false], [true, false])
    func reads(isShared: Bool, isBatch: Bool) throws {
        try self.play(isShared: isShared, isBatch: isBatch) { scene in
            let first = try await scene.cache.value(for: "a")
            #expect(first == "A")
            let keys = ["a", "b", "b", "c"] + (0..<20).map(String.init)
            for _ in 0..<2 { #expect(try await scene.cache.values(for: keys) == ["a": "A", "b": "B", "c": "C"]) }
            await #expect(throws: NotFound.self) { try await scene.cache.value(for: "0") }
            #expect(scene.calls.all.joined().sorted() == Set(keys).sorted())
            #expect(scene.calls.all.count == (isBatch ? 2 : 23))
        }
    }

    @Test(
        "warmed, prefetched and written entries end with their own tag only",
        arguments: [true, false],
        [true, false]
    )
    func tags(isShared: Bool, isBatch: Bool) throws {
        try self.play(isShared: isShared, isBatch: isBatch) { scene in
            #expect(try await scene.cache.warm(.keys(["a"])).values == 1)
            var options = Prefetcher<String, String>.Options()
            options.following = { ["c": "a", "a": "b"][$0] }
            let prefetcher = Prefetcher(scene.cache, options: options)
            try await scene.cache.writeToSource("new", for: "c")
            #expect(try await prefetcher.value(for: "c") == "new")
            #expect(try await prefetcher.value(for: "a") == "A")
            try await scene.clock.settle()
            #expect(scene.calls.all == [["a"], ["b"]])
            for key in ["a", "b", "c"] {
                let count = scene.calls.all.count
                try await scene.cache.invalidate(tag: "row/\(key)")
                #expect(try await scene.cache.values(for: ["a", "b", "c"]) == ["a": "A", "b": "B", "c": "new"])
                #expect(scene.calls.all[count...] == [[key]])
            }
        }
    }

    @Test("set and update apply the tags of the key, and an entry of the tier without them counts as missing")
    func changes() throws {
        try simulateNodes(2) { _, nodes in
            let cache = nodes[0].cache
            let local: Cache<String, String> = try nodes[0].caches.cache("local") { $0.tags = { [$0] } }
            cache.addTags { [$0] }
            try await nodes[1].cache.set("untagged", for: "other")
            #expect(try await cache.get("other") == nil)
            try await cache.set("1", for: "set", options: CacheOptions())
            try await cache.update("updated") { _ in "1" }
            try local.set("1", for: "set")
            try local.update("updated") { _ in "1" }
            for key in ["set", "updated"] {
                #expect(try await cache.get(key) == "1" && local.cached(key) == "1")
                try await nodes[0].caches.invalidate(tag: key)
                #expect(try await cache.get(key) == nil && local.cached(key) == nil)
            }
            #expect(throws: CacheError.self) { try local.set("1", for: "") }
        }
    }
}
