// SPDX-License-Identifier: Apache-2.0

/// A feed that keeps its changes for a while, so that any process can go on from the position of another one.
package protocol ResumableChangeFeed: Sendable {
    /// The tables that the feed was told to watch, written as in SQL; it may report others too.
    var tables: [String] { get }

    /// Prepares the database for one subscription.
    func openLog() async throws -> any ChangeLog
}

/// The changes of a database, which several tasks can read from different positions.
package protocol ChangeLog: Sendable {
    /// The pause between two polls.
    var pollInterval: Duration { get }

    /// Does what is due to keep the tables watched, and returns why one has not been for some seconds.
    func watchTables() async throws -> CacheError?

    /// Waits for the next poll, which subscriptions can share, and returns what was committed since the last call.
    ///
    /// The first call has no position, and returns ``TableChanges/unknown``.
    func poll(after position: FeedPosition?) async throws -> FeedBatch

    /// Returns what was committed since any position; without one, ``TableChanges/unknown``.
    func read(after position: FeedPosition?) async throws -> FeedBatch
}

/// Separates the commits that were read from all others.
package struct FeedPosition: Sendable, Codable {
    /// Equal for feeds that report the same changes.
    package let source: String
    /// The commits, in the feed's own encoding.
    package let cursor: String
    /// What the feed has seen of the structure of its tables.
    package let layouts: Set<String>

    package init(source: String, cursor: String, layouts: Set<String>) {
        (self.source, self.cursor, self.layouts) = (source, cursor, layouts)
    }
}

/// The changes up to a position.
package struct FeedBatch: Sendable {
    package var changes = TableChanges()
    package var position: FeedPosition
    /// Why changes are missing, to be reported as an interruption.
    package var loss: CacheError?

    package init(upTo position: FeedPosition) { self.position = position }
}
