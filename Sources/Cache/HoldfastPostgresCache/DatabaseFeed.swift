// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastPostgresClient
import Synchronization

/// The one change feed of a database in this process, which polls for all its subscriptions.
///
/// It has no task. The first subscription that asks for the next page reads it, and each gets it in an inbox of its own. So
/// a subscription that is slow or has ended delays no other.
final class DatabaseFeed: Sendable {
    /// The tables and the inbox of one call of `follow`.
    final class Subscription: Sendable {
        let tables: [WatchedTable]
        /// All pages since the last one that was taken, or the failure after which pages are missing.
        fileprivate let inbox = Mutex<Result<ChangePage, any Error>?>(nil)
        fileprivate let news = Wakeup()
        /// Whether it has asked for a page; an earlier poll would not cover the addition of its triggers.
        fileprivate let isReading = Atomic(false)

        fileprivate init(to tables: [WatchedTable]) { self.tables = tables }

        fileprivate func add(_ result: Result<ChangePage, any Error>) {
            self.inbox.withLock { inbox in
                switch (inbox.take(), result) {
                case (.failure(let error)?, _), (_, .failure(let error)): inbox = .failure(error)
                case (nil, .success): inbox = result
                case (.success(var page)?, .success(let next)):
                    page.append(next)
                    inbox = .success(page)
                }
            }
        }
    }

    private struct Weak<Object: AnyObject & Sendable>: Sendable { weak var object: Object? }

    private struct State {
        var subscriptions: [Weak<Subscription>] = []
        var cursor: String?
        var isPolling = false
        var nextPoll = ContinuousClock.now
    }

    /// The pause between two polls.
    static let pollInterval: Duration = .milliseconds(50)
    private static let byConnections = Mutex<[ObjectIdentifier: Weak<DatabaseFeed>]>([:])

    let pool: PostgresPool
    /// Lets one table at a time wait for its lock, so that the poll finds a connection.
    private let checks = TaskLimiter(capacity: 1)
    private let lookup: TableLookup
    private let state = Mutex(State())

    private init(_ pool: PostgresPool) {
        self.pool = pool
        self.lookup = TableLookup(in: pool)
    }

    /// Returns the feed that all pools with the same connections share.
    static func of(_ pool: PostgresPool) -> DatabaseFeed {
        Self.byConnections.withLock { known in
            if let feed = known[pool.connectionsID]?.object { return feed }
            let feed = DatabaseFeed(pool)
            known = known.filter { $0.value.object != nil }
            known[pool.connectionsID] = Weak(object: feed)
            return feed
        }
    }

    /// Adds tables and an inbox, for as long as the caller keeps the result.
    func subscribe(to tables: [String]) -> Subscription {
        let subscription = Subscription(to: tables.map { WatchedTable($0, in: self.pool, checkedWithin: self.checks) })
        self.state.withLock { state in
            state.subscriptions.removeAll { $0.object == nil }
            state.subscriptions.append(Weak(object: subscription))
        }
        if !tables.isEmpty { self.lookup.makeDue() }
        return subscription
    }

    private var subscriptions: [Subscription] { self.state.withLock { $0.subscriptions.compactMap(\.object) } }

    /// Looks up the tables of all subscriptions, if that is due.
    func lookUpTables() async { await self.lookup.runIfDue(for: self.subscriptions.flatMap(\.tables)) }

    /// Returns all that was read since the last call, and waits for the next poll if there has been none.
    func nextPage(for subscription: Subscription) async throws -> ChangePage {
        subscription.isReading.store(true, ordering: .sequentiallyConsistent)
        while true {
            try Task.checkCancellation()
            if let result = subscription.inbox.withLock({ $0.take() }) { return try result.get() }
            if self.state.withLock({ exchange(&$0.isPolling, with: true) }) {
                _ = await subscription.news.wait()
            } else {
                try await self.poll()
            }
        }
    }

    /// Reads the next page into all inboxes; after a cancellation, another subscription does.
    private func poll() async throws {
        defer {
            self.state.withLock { $0.isPolling = false }
            for subscription in self.subscriptions { subscription.news.wake(.signal) }
        }
        try await ContinuousClock().sleep(until: self.state.withLock { $0.nextPoll })
        let readers = self.subscriptions.filter { $0.isReading.load(ordering: .sequentiallyConsistent) }
        let result: Result<ChangePage, any Error>
        do {
            result = .success(try await ChangePage(after: self.state.withLock { $0.cursor }, in: self.pool))
        } catch {
            try Task.checkCancellation()
            result = .failure(error)
        }
        self.state.withLock { state in
            // A failure ends all subscriptions, and their successors read from positions of their own.
            state.cursor = try? result.get().cursor
            state.nextPoll = .now + Self.pollInterval
        }
        for subscription in readers { subscription.add(result) }
    }
}
