// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Entries that nobody has asked for")
struct LoadAheadTests {
    enum Way: CaseIterable {
        case prefetch, warming

        /// Loads the key "3" ahead.
        func load(in cache: SharedCache<String, String>, by loader: @escaping @Sendable () async throws -> String?)
            async throws
        {
            let loading = cache.withBatchLoader { keys, context in
                context.tags = Set(keys.map { "row/\($0)" })
                var found = Dictionary(uniqueKeysWithValues: keys.map { ($0, "asked for") })
                if keys.contains("3") { found["3"] = try await loader() }
                return found
            }
            switch self {
            case .warming: try await loading.warm(.keys(["3"]))
            case .prefetch:
                var options = Prefetcher<String, String>.Options()
                options.following = { key in Int(key).map { "\($0 + 1)" } }
                let prefetcher = Prefetcher(loading, options: options)
                for key in 0...2 { _ = try await prefetcher.value(for: "\(key)") }
            }
        }
    }

    private struct SourceDown: Error {}

    @Test("neither a missing value nor an error is remembered", arguments: Way.allCases, [false, true])
    func newRow(_ way: Way, fails: Bool) throws {
        try simulateNodes(2) { shared, nodes in
            let loads = Counter()
            try await way.load(in: nodes[0].cache) {
                loads.next()
                if fails { throw SourceDown() }
                return nil
            }
            try await shared.clock.settle()
            #expect(loads.value > 0)
            for node in nodes { #expect(try await node.value("3", "new") == "new") }
        }
    }

    @Test("a caller that joins such a load does not take its word that there is no value", arguments: Way.allCases)
    func joins(_ way: Way) throws {
        try simulateNodes(1) { shared, nodes in
            async let ahead: Void = way.load(in: nodes[0].cache) {
                try await shared.clock.sleep(for: .seconds(2))
                return nil
            }
            try await shared.clock.sleep(for: .seconds(1))
            #expect(try await nodes[0].value("3", "new") == "new")
            try await ahead
        }
    }

    @Test("the tag that the loader has set invalidates them", arguments: Way.allCases, [0, 1])
    func tags(_ way: Way, reader: Int) throws {
        try simulateNodes(2) { shared, nodes in
            try await way.load(in: nodes[0].cache) { "old" }
            try await shared.clock.settle()
            #expect(try await nodes[reader].value("3", "loaded") == "old")
            try await nodes[1].cache.invalidate(tag: "row/3")
            try await shared.clock.settle()
            #expect(try await nodes[reader].value("3", "new") == "new")
        }
    }
}
