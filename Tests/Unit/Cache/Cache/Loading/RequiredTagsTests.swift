// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("A read takes no entry that lacks its tags", .timeLimit(.minutes(15)))
struct RequiredTagsTests {
    enum Store: CaseIterable { case set, update, write, load }
    enum Read: CaseIterable { case tags, options, confirmed, batch }

    private static func read(_ read: Read, from cache: SharedCache<String, String>, loading value: String) async throws
        -> String?
    {
        var options = cache.options.with { $0.tags = ["row"] }
        if read == .confirmed { options.consistency = .confirmed }
        return switch read {
        case .tags: try await cache.value(for: "a", tags: ["row"]) { value }
        case .options, .confirmed: try await cache.value(for: "a", options: options) { value }
        case .batch:
            try await cache.values(
                for: ["a"],
                options: cache.options.with { $0.tags.insert("row") },
                loader: { _ in ["a": value] }
            )["a"]
        }
    }

    @Test("in memory and in the tier", arguments: Store.allCases, Read.allCases)
    func lacking(store: Store, read: Read) throws {
        let writing = { @Sendable (configuration: inout CacheConfiguration<String, String>) in
            configuration.writing = .through(Source())
        }
        for reader in 0..<2 {
            try simulateNodes(2, configure: writing) { _, nodes in
                switch store {
                case .set: try await nodes[0].cache.set("untagged", for: "a")
                case .update: try await nodes[0].cache.withLoader { _ in "old" }.update("a") { _ in "untagged" }
                case .write: try await nodes[0].cache.writeToSource("untagged", for: "a")
                case .load: _ = try await nodes[0].value("a", "untagged")
                }
                let cache = nodes[reader].cache
                #expect(try await Self.read(read, from: cache, loading: "first") == "first")
                #expect(try await Self.read(read, from: cache, loading: "never") == "first")
                try await cache.invalidate(tag: "row")
                #expect(try await Self.read(read, from: cache, loading: "second") == "second")
            }
        }
    }

    @Test("readers with different tags do not replace each other's entry", arguments: [2, 50])
    func differentTags(readers: Int) throws {
        try simulateNodes(2) { _, nodes in
            let loads = Counter()
            for turn in 0..<readers * 10 {
                _ = try await nodes[turn % 2].cache.value(for: "a", tags: ["reader/\(turn % readers)"]) {
                    "\(loads.next())"
                }
            }
            #expect(loads.value == min(readers, CacheLimits.maximumTags + 1))
        }
    }

    @Test("an entry has the tags of all who have waited for it, whatever its loader sets")
    func joined() throws {
        try simulateNodes(1) { shared, nodes in
            let cache = nodes[0].cache
            let loads = Counter()
            @Sendable func read(_ tag: String) async throws {
                _ = try await cache.value(for: "a", options: cache.options.with { $0.tags = [tag] }) { context in
                    context.tags = ["of the loader"]
                    try await shared.clock.sleep(for: .seconds(1))
                    return "\(loads.next())"
                }
            }
            try await withThrowingDiscardingTaskGroup { group in
                for tag in ["x", "y", "z"] { group.addTask { try await read(tag) } }
            }
            for tag in ["x", "y", "z"] { try await read(tag) }
            #expect(loads.value == 1)
            try await cache.invalidate(tag: "y")
            #expect(cache.cached("a") == nil)
        }
    }
}
