// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Changes of tables reach a shared cache")
struct TableInvalidatorTests {
    /// A feed without changes that ends after two seconds.
    private struct QuietFeed: ChangeFeed {
        let clock: any LeaseClock

        func changes() -> AsyncThrowingStream<TableChanges, any Error> {
            AsyncThrowingStream {
                try await self.clock.sleep(for: .seconds(2))
                return nil
            }
        }
    }

    /// A database that is down.
    private struct DownLog: ChangeFeed, ResumableChangeFeed {
        let tables: [String] = []

        func changes() throws -> AsyncStream<TableChanges> { throw CacheError(.tierUnavailable, "down") }
        func openLog() throws -> any ChangeLog { throw CacheError(.tierUnavailable, "down") }
    }

    @Test("a database is asked in each second of a long outage")
    func longOutage() throws {
        try simulateNodes(1) { shared, nodes in
            let attempts = Counter()
            let invalidator = ChangeFeedInvalidator(DownLog(), invalidating: [nodes[0].cache], clock: shared.clock) {
                _ in
                attempts.next()
            }
            async let _ = invalidator.follow()
            for _ in 0..<60 {
                let before = attempts.value
                try await shared.clock.sleep(for: .seconds(1))
                try #require(attempts.value > before)
            }
        }
    }

    @Test("a burst of rows is soon invalidated everywhere, and spares other tables", arguments: [1000, 5000])
    func burst(rows: Int) throws {
        try simulateNodes(2) { shared, nodes in
            let tags = TableTags()
            for table in ["busy", "calm"] {
                let options = tenSeconds.with { $0.tags = tags.row(rows, of: table) }
                try await nodes[1].cache.set("old", for: table, options: options)
            }
            shared.tier.fault = .delay(.milliseconds(10))
            let invalidator = TableInvalidator([nodes[0].cache], tags: tags)
            for row in 1...rows { invalidator.invalidate(TableChanges(table: "busy", rows: ["\(row)"])) }
            try await shared.clock.sleep(for: .seconds(3))
            #expect(try await nodes[1].value("busy", "new") == "new")
            #expect(try await nodes[1].value("calm", "new") == "old")
        }
    }

    @Test("a feed without changes is followed again as quickly after each interruption")
    func quietFeed() throws {
        try simulateNodes(1) { shared, nodes in
            let ends = Counter()
            let feed = QuietFeed(clock: shared.clock)
            let invalidator = ChangeFeedInvalidator(feed, invalidating: [nodes[0].cache], clock: shared.clock) { _ in
                ends.next()
            }
            // Not `run()`: ServiceLifecycle answers its cancellation in a task outside of the simulation.
            async let _ = invalidator.follow()
            try await shared.clock.sleep(for: .seconds(100))
            #expect(ends.value >= 40)
        }
    }
}
