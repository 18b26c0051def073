// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Removals that fail, and checks that cannot be made")
struct RecoveryTests {
    enum Change: CaseIterable {
        case remove, set, expire, tag, prefix, all, tooManyKeys, tooManyTags, besideLongKey

        func perform(on cache: SharedCache<String, String>) async throws {
            switch self {
            case .remove: try await cache.remove("key")
            case .set: try await cache.set("new", for: "key")
            case .expire: try await cache.expire("key")
            case .tag: try await cache.invalidate(tag: "tag")
            case .prefix: try await cache.invalidate(prefix: "k")
            case .all: try await cache.invalidateAll()
            case .tooManyKeys: try await cache.remove((0..<CacheLimits.maximumPendingKeys).map { "\($0)" } + ["key"])
            case .tooManyTags:
                for tag in 0..<CacheLimits.maximumPendingScopes { try? await cache.invalidate(tag: "\(tag)") }
                try await cache.invalidate(tag: "tag")
            case .besideLongKey: try await cache.remove([String(repeating: "k", count: 2000), "key"])
            }
        }
    }

    private struct SourceDown: Error {}

    private static let options = CacheOptions().with { ($0.timeToLive, $0.tags) = (.seconds(3600), ["tag"]) }

    @Test(
        "a change that failed is repeated, and its process never returns to the old value",
        arguments: Change.allCases
    )
    func repeated(_ change: Change) throws {
        try simulateNodes(2, options: Self.options) { shared, nodes in
            for node in nodes { #expect(try await node.value("key", "old") == "old") }
            shared.tier.fault = .fail
            await #expect(throws: CacheError.self) { try await change.perform(on: nodes[0].cache) }
            #expect(nodes[0].caches.report().failing.contains(.invalidation))
            try await shared.clock.sleep(for: .seconds(2))
            shared.tier.fault = .none
            #expect((try? await nodes[0].cache.get("key")) == nil)
            try await shared.clock.sleep(for: .seconds(2))
            #expect(try await nodes[1].value("key", "new") == "new")
            #expect(nodes[0].caches.failures.isEmpty)
        }
    }

    @Test("500 tags of an outage are in a distant tier 2 s after it")
    func manyTags() throws {
        try simulateNodes(1) { shared, nodes in
            shared.tier.fault = .fail
            for tag in 0..<500 { try? await nodes[0].cache.invalidate(tag: "\(tag)") }
            try await shared.clock.sleep(for: .seconds(3))
            shared.tier.fault = .delay(.milliseconds(20))
            try await shared.clock.sleep(for: .seconds(2))
            #expect(nodes[0].caches.failures.isEmpty)
        }
    }

    @Test("a later value of the same process is not removed by the repetition")
    func replaced() throws {
        try simulateNodes(2, options: Self.options) { shared, nodes in
            shared.tier.fault = .fail
            try? await nodes[0].cache.remove("key")
            shared.tier.fault = .none
            try await nodes[0].cache.set("new", for: "key")
            try await shared.clock.sleep(for: .seconds(5))
            #expect(try await nodes[1].cache.get("key") == "new")
        }
    }

    @Test("a value that the validation refuses leaves the old one alone")
    func refused() throws {
        try simulateNodes(1) {
            $0.validation = { if $0 == "bad" { throw SourceDown() } }
        } _: { shared, nodes in
            try await nodes[0].cache.set("good", for: "key")
            await #expect(throws: CacheError.self) { try await nodes[0].cache.set("bad", for: "key") }
            try await shared.clock.sleep(for: .seconds(2))
            #expect(nodes[0].cache.cached("key") == "good")
        }
    }

    /// Removes the key in the second process while the first one gets no message, and knows that.
    private static func removeUnheard(_ shared: Shared, by node: Node) async throws {
        shared.bus.isInterrupted = true
        try await node.cache.remove("key")
        try await shared.clock.settle()
        shared.bus.isInterrupted = false
        try await shared.clock.settle()
    }

    @Test("an entry that the tier could not confirm is checked when the tier is back", arguments: [1, 10])
    func unconfirmed(reads: Int) throws {
        try simulateNodes(2, options: Self.options) { shared, nodes in
            #expect(try await nodes[0].value("key", "old") == "old")
            try await Self.removeUnheard(shared, by: nodes[1])
            shared.tier.fault = .fail
            for _ in 0..<reads { #expect(try await nodes[0].value("key", "new") == "old") }
            shared.tier.fault = .none
            try await shared.clock.sleep(for: .seconds(2))
            #expect(try await nodes[0].value("key", "new") == "new")
        }
    }

    @Test("an entry that the tier no longer has is no stale value, also in a later outage")
    func notStale() throws {
        try simulateNodes(2, options: Self.options.with { $0.staleIfError = .seconds(60) }) { shared, nodes in
            #expect(try await nodes[0].value("key", "old") == "old")
            try await Self.removeUnheard(shared, by: nodes[1])
            await #expect(throws: SourceDown.self) { try await nodes[0].cache.value(for: "key") { throw SourceDown() } }
            try await shared.clock.sleep(for: .seconds(1))
            shared.tier.fault = .fail
            #expect(try await nodes[0].value("key", "new") == "new")
        }
    }

    @Test("a caller does not take the result of a load that began before a lost message")
    func joinsOldLoad() throws {
        try simulateNodes(2, options: Self.options) { shared, nodes in
            async let first = nodes[0].cache.value(for: "key") {
                try await shared.clock.sleep(for: .seconds(10))
                return "old"
            }
            try await shared.clock.sleep(for: .seconds(1))
            try await Self.removeUnheard(shared, by: nodes[1])
            #expect(try await nodes[0].value("key", "new") == "new")
            #expect(try await first == "old")
        }
    }

    @Test("a message that is lost without a trace is made up for after the revalidation interval")
    func revalidation() throws {
        try simulateNodes(2, options: Self.options) { shared, nodes in
            for key in ["key", "kept"] { #expect(try await nodes[0].value(key, "old") == "old") }
            try await shared.clock.settle()
            shared.bus.lose(next: 1)
            try await nodes[1].cache.remove("key")
            try await shared.clock.sleep(for: .seconds(61))
            #expect(try await nodes[0].value("key", "new") == "new")
            #expect(try await nodes[0].value("kept", "new") == "old")
        }
    }

    @Test("a value that is loaded while the tier is down replaces an expired one")
    func loadedInOutage() throws {
        try simulateNodes(1, options: tenSeconds.with { $0.staleIfError = .seconds(600) }) { shared, nodes in
            #expect(try await nodes[0].value("key", "1") == "1")
            try await shared.clock.sleep(for: .seconds(11))
            shared.tier.fault = .fail
            #expect(try await nodes[0].value("key", "2") == "2")
            #expect(try await nodes[0].value("key", "3") == "2")
        }
    }
}
