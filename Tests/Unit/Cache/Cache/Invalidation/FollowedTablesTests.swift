// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Each entry of a cache follows its tables", .timeLimit(.minutes(15)))
struct FollowedTablesTests {
    /// A database whose log has the changed rows of one table.
    private final class Database: ChangeFeed, ResumableChangeFeed, ChangeLog {
        let tables: [String]
        let pollInterval = Duration.milliseconds(50)
        let clock: ManualClock
        let commits = Kept<String>()
        let isDown = Mutex(false)

        init(clock: ManualClock, watching tables: [String] = ["product"]) {
            self.clock = clock
            self.tables = tables
        }

        func changes() -> AsyncStream<TableChanges> { AsyncStream { _ in } }
        func openLog() -> any ChangeLog { self }
        func watchTables() -> CacheError? { nil }

        func poll(after position: FeedPosition?) async throws -> FeedBatch {
            if position != nil { try await self.clock.sleep(for: self.pollInterval) }
            return try self.read(after: position)
        }

        func read(after position: FeedPosition?) throws -> FeedBatch {
            if self.isDown.withLock({ $0 }) { throw CacheError(.tierUnavailable, "the poll has timed out") }
            let commits = self.commits.all
            var batch = FeedBatch(upTo: FeedPosition(source: "shop", cursor: "\(commits.count)", layouts: []))
            batch.changes.mayBeIncomplete = position == nil
            for row in commits.dropFirst(position.flatMap { Int($0.cursor) } ?? commits.count) {
                batch.changes.formUnion(TableChanges(table: "product", rows: [row]))
            }
            return batch
        }

        func commit(_ row: String) async throws {
            self.commits.add(row)
            try await self.clock.sleep(for: .seconds(1))
        }
    }

    private static func withCache(
        isShared: Bool,
        _ body: @escaping @Sendable (any AsyncCache<String, String>, Database) async throws -> Void
    ) throws {
        try simulateNodes(1, options: CacheOptions()) { shared, nodes in
            let database = Database(clock: shared.clock)
            let local: Cache<String, String> = try nodes[0].caches.cache("local")
            let invalidator = ChangeFeedInvalidator(
                database,
                invalidating: [local, nodes[0].cache],
                clock: shared.clock
            )
            async let _ = invalidator.follow()
            try await shared.clock.sleep(for: .seconds(2))
            try await body(isShared ? nodes[0].cache : local.withLoader { _ in throw NotFound() }, database)
        }
    }

    @Test(arguments: [false, true], [[], ["own"], TableTags().row(1, of: "prodcut")])
    func `an entry without a tag of the table follows all of it`(isShared: Bool, tags: Set<String>) throws {
        try Self.withCache(isShared: isShared) { cache, database in
            let options = cache.options.with { $0.tags = tags }
            _ = try await cache.value(for: "loaded", options: options) { "old" }
            try await cache.set("old", for: "set", options: options)
            try await cache.update("updated", options: options) { _ in "old" }
            try await database.commit("7")
            for key in ["loaded", "set", "updated"] { #expect(try await cache.get(key) == nil, "\(key)") }
        }
    }

    @Test(arguments: [false, true], ["42", "0042", "+42"])
    func `an entry with the tag of a row follows only that row`(isShared: Bool, id: String) throws {
        try Self.withCache(isShared: isShared) { cache, database in
            _ = try await cache.value(for: id, tags: TableTags().row(id, of: "product")) { "old" }
            try await database.commit("7")
            #expect(try await cache.get(id) == "old")
            try await database.commit("42")
            #expect(try await cache.get(id) == nil)
        }
    }

    @Test(arguments: [false, true])
    func `a poll that fails ends only the rows that have changed meanwhile`(isShared: Bool) throws {
        try Self.withCache(isShared: isShared) { cache, database in
            for id in ["1", "2"] {
                _ = try await cache.value(for: id, tags: TableTags().row(id, of: "product")) { "old" }
            }
            database.isDown.withLock { $0 = true }
            try await database.commit("1")
            database.isDown.withLock { $0 = false }
            try await database.clock.sleep(for: .seconds(10))
            #expect(try await [cache.get("1"), cache.get("2")] == [nil, "old"])
        }
    }

    /// The page has a part, which is made of a review.
    @Test(arguments: [[["review"], ["product"]], [["review", "product"]]], [false, true])
    func `the tag of another table spares an entry only if the program has set it, for the same call`(
        calls: [[String]],
        isOwn: Bool
    ) throws {
        try simulateNodes(1, options: CacheOptions()) { shared, nodes in
            let reviews: Cache<Int, Int> = try nodes[0].caches.cache("reviews")
            let pages: Cache<Int, Int> = try nodes[0].caches.cache("pages")
            let databases = calls.map { Database(clock: shared.clock, watching: $0) }
            try await withThrowingDiscardingTaskGroup { group in
                defer { group.cancelAll() }
                for database in databases {
                    let invalidator = ChangeFeedInvalidator(database, invalidating: [pages], clock: shared.clock)
                    group.addTask { await invalidator.follow() }
                }
                try await shared.clock.sleep(for: .seconds(2))
                let tags = TableTags().row(1, of: "review")
                _ = try await pages.value(for: 1) { context in
                    if isOwn { context.tags = tags }
                    return try await reviews.value(for: 1, tags: tags) { 1 }
                }
                try await databases[calls.count - 1].commit("7")
                #expect(pages.contains(1) == (isOwn && calls.count == 1))
            }
        }
    }
}
