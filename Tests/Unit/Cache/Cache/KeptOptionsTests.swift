// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("What a call does not mention, it keeps", .timeLimit(.minutes(15)))
struct KeptOptionsTests {
    enum Call: CaseIterable { case read, set, update, tagsOfLoader, optionsOfLoader }
    enum End: CaseIterable { case expiry, tagOfCache, ownTag }

    private static let ofCache = tenSeconds.with { $0.tags = ["cache"] }

    private static func store(in cache: any AsyncCache<String, String>, by call: Call) async throws {
        let options = CacheOptions().with { $0.tags = ["own"] }
        switch call {
        case .read: _ = try await cache.value(for: "k", options: options) { "old" }
        case .set: try await cache.set("old", for: "k", options: options)
        case .update: try await cache.update("k", options: options) { _ in "old" }
        case .tagsOfLoader, .optionsOfLoader:
            _ = try await cache.value(for: "k") { context in
                if call == .tagsOfLoader { context.tags = ["own"] } else { context.options = options }
                return "old"
            }
        }
    }

    /// Runs a test with a local cache, and with a shared one.
    private static func withEachCache(
        _ body: @escaping @Sendable (any AsyncCache<String, String>, ManualClock) async throws -> Void
    ) throws {
        try simulateNodes(1, options: Self.ofCache) { shared, nodes in
            try await body(nodes[0].cache, shared.clock)
            let local: Cache<String, String> = try nodes[0].caches.cache("local") { $0.options = Self.ofCache }
            try await body(local.withLoader { _ in throw NotFound() }, shared.clock)
        }
    }

    @Test(arguments: Call.allCases, End.allCases)
    func `an entry with tags of its own has the time to live and the tags of its cache`(call: Call, end: End) throws {
        try Self.withEachCache { cache, clock in
            try await Self.store(in: cache, by: call)
            try await clock.sleep(for: .seconds(9))
            #expect(try await cache.get("k") == "old")
            switch end {
            case .expiry: try await clock.sleep(for: .seconds(1))
            case .tagOfCache: try await cache.invalidate(tag: "cache")
            case .ownTag: try await cache.invalidate(tag: "own")
            }
            #expect(try await cache.get("k") == nil)
        }
    }

    @Test(arguments: [false, true])
    func `update keeps the time to live and the tags of the entry`(invalidates: Bool) throws {
        try Self.withEachCache { cache, clock in
            _ = try await cache.value(for: "k") { context in
                context.tags = ["own"]
                context.timeToLive = .seconds(2)
                return "old"
            }
            try await cache.update("k") { $0.map { $0 + "er" } }
            #expect(try await cache.get("k") == "older")
            if invalidates { try await cache.invalidate(tag: "own") } else { try await clock.sleep(for: .seconds(2)) }
            #expect(try await cache.get("k") == nil)
        }
    }

    @Test
    func `a call can assign the default value, and update another time to live`() throws {
        try Self.withEachCache { cache, clock in
            try await cache.set("set", for: "a", options: CacheOptions().with { $0.timeToLive = .seconds(300) })
            try await cache.set("set", for: "b")
            try await cache.update("b", options: CacheOptions().with { $0.timeToLive = nil }) { _ in "updated" }
            try await clock.sleep(for: .seconds(200))
            #expect(try await [cache.get("a"), cache.get("b")] == ["set", "updated"])
        }
    }

    @Test
    func `an entry from before a tag of its cache stays until that tag is invalidated`() throws {
        try simulateNodes(2) { _, nodes in
            let former: SharedCache<String, String> = try nodes[0].caches.sharedCache("c")
            let next: SharedCache<String, String> = try nodes[1].caches.sharedCache("c") { $0.options = Self.ofCache }
            for key in ["read", "unread"] { try await former.set("old", for: key) }
            try await next.invalidate(tag: "other")
            #expect(try await next.get("read") == "old")
            try await next.invalidate(tag: "cache")
            #expect(try await [next.get("read"), next.get("unread")] == [nil, nil])
        }
    }

    @Test
    func `options of a call keep the consistency level of the cache`() throws {
        try simulateNodes(1, options: CacheOptions().with { $0.consistency = .source }) { _, nodes throws in
            let options = CacheOptions().with { $0.hardTimeout = .seconds(5) }
            for value in ["first", "second"] {
                #expect(try await nodes[0].cache.value(for: "k", options: options) { value } == value)
            }
        }
    }
}
