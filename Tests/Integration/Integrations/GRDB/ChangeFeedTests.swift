// SPDX-License-Identifier: Apache-2.0

import HoldfastGRDB
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// A change feed that a test controls.
private final class ManualFeed: ChangeFeed {
    struct Lost: Error {}

    private let subscription = Mutex<AsyncThrowingStream<TableChanges, any Error>.Continuation?>(nil)
    private let count = Mutex(0)

    /// The number of subscriptions.
    var subscriptions: Int { self.count.withLock { $0 } }

    func changes() async throws -> AsyncThrowingStream<TableChanges, any Error> {
        let (stream, continuation) = AsyncThrowingStream.makeStream(of: TableChanges.self)
        self.subscription.withLock { $0 = continuation }
        self.count.withLock { $0 += 1 }
        return stream
    }

    func send(_ changes: TableChanges) { self.subscription.withLock { _ = $0?.yield(changes) } }

    func end(throwing error: (any Error)?) { self.subscription.withLock { $0?.finish(throwing: error) } }
}

/// Changes, and the entries of ``ChangeFeedTests`` that remain valid after them.
struct Effect: Sendable {
    let changes: TableChanges
    let remaining: Set<String>

    static let all = [
        Effect(changes: TableChanges(), remaining: ["table", "row 1", "row 2", "other"]),
        Effect(
            changes: TableChanges(table: "product", rows: []),
            remaining: ["table", "row 1", "row 2", "other"]
        ),
        Effect(changes: TableChanges(table: "product", rows: ["1"]), remaining: ["row 2", "other"]),
        Effect(changes: TableChanges(table: "PRODUCT", rows: ["1", "2"]), remaining: ["other"]),
        Effect(changes: TableChanges(table: "product"), remaining: ["other"]),
        Effect(changes: TableChanges(table: "customer", rows: ["1"]), remaining: ["table", "row 1", "row 2"]),
        Effect(changes: .unknown, remaining: []),
    ]
}

@Suite("Change feeds", .timeLimit(.minutes(15)))
struct ChangeFeedTests {
    private static let tags = TableTags()

    /// Adds an entry for a table, for two of its rows, for another table, and one without tags, which follows any table.
    private func fill(_ cache: Cache<String, String>, tags: TableTags = Self.tags) throws {
        let entries: [String: Set<String>] = [
            "table": tags.table("product"),
            "row 1": tags.row(1, of: "product"),
            "row 2": tags.row("2", of: "product"),
            "other": tags.table("customer"),
            "none": [],
        ]
        for (key, tags) in entries { try cache.set(key, for: key, options: CacheOptions().with { $0.tags = tags }) }
    }

    private func present(_ cache: Cache<String, String>) -> Set<String> {
        Set(["table", "row 1", "row 2", "other", "none"].filter { cache.contains($0) })
    }

    @Test("a change invalidates the entries of the changed tables and rows", arguments: Effect.all)
    func change(effect: Effect) async throws {
        let cache = try CacheService().cache("test", of: String.self, keyedBy: String.self)
        let (feed, clock) = (ManualFeed(), ManualClock())
        let watch = Task { await ChangeFeedInvalidator(feed, invalidating: [cache], clock: clock).run() }
        try await eventually { feed.subscriptions == 1 }
        // Waits for the invalidation that follows the subscription.
        try cache.set("", for: "first", options: CacheOptions().with { $0.tags = Self.tags.table("first") })
        feed.send(TableChanges(table: "first"))
        try await eventually { !cache.contains("first") }
        try self.fill(cache)
        feed.send(effect.changes)
        try cache.set("", for: "last", options: CacheOptions().with { $0.tags = Self.tags.table("last") })
        feed.send(TableChanges(table: "last"))
        try await eventually { !cache.contains("last") }
        #expect(self.present(cache) == effect.remaining)
        watch.cancel()
        await watch.value
    }

    @Test(
        "after an interruption, the invalidator subscribes again and invalidates the entries of all tables",
        arguments: [true, false]
    )
    func interruption(isError: Bool) async throws {
        let cache = try CacheService().cache("test", of: String.self, keyedBy: String.self)
        let (feed, clock) = (ManualFeed(), ManualClock())
        let errors = Mutex<[(any Error)?]>([])
        let invalidator = ChangeFeedInvalidator(feed, invalidating: [cache], clock: clock) { error in
            errors.withLock { $0.append(error) }
        }
        let watch = Task { await invalidator.run() }
        try await eventually { feed.subscriptions == 1 }
        feed.end(throwing: isError ? ManualFeed.Lost() : nil)
        await clock.nextTimerScheduled()
        #expect(errors.withLock { $0.map { $0 is ManualFeed.Lost } } == [isError])
        try self.fill(cache)
        #expect(feed.subscriptions == 1)
        clock.advance(by: .seconds(10))
        try await eventually { self.present(cache).isEmpty }
        #expect(feed.subscriptions == 2)
        watch.cancel()
        await watch.value
    }

    @Test("tags of databases with different names differ, even if their tables have the same names")
    func databases() throws {
        let (first, second) = (TableTags(database: "first"), TableTags(database: "second"))
        let changes = TableChanges(table: "product", rows: ["1"])
        #expect(first.row(1, of: "product").isDisjoint(with: second.invalidated(by: changes)))
        #expect(!first.row(1, of: "product").isDisjoint(with: first.invalidated(by: changes)))
        #expect(first.row(1, of: "product").isDisjoint(with: second.invalidated(by: .unknown)))
    }

    @Test("tags of long names are not longer than a shared tier accepts", arguments: ["a", "é", "🙂"])
    func longNames(letter: String) {
        for length in 1...200 {
            let name = String(repeating: letter, count: length)
            for tag in Self.tags.row(name, of: name).union(Self.tags.table(name)) {
                #expect(tag.utf8.count <= CacheLimits.maximumTag)
            }
            let changes = TableChanges(table: name, rows: [name])
            #expect(!Self.tags.row(name, of: name).isDisjoint(with: Self.tags.invalidated(by: changes)))
            #expect(Self.tags.row(name + "x", of: name).isDisjoint(with: Self.tags.invalidated(by: changes)))
        }
    }
}
