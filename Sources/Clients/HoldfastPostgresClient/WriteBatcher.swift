// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Sends the writes of many tasks as one statement, without those whose rows another transaction has locked.
///
/// A statement waits only briefly for a row. Then ``BlockedRows`` finds the commands that cannot run, and the others are
/// sent again. The caller of a blocked command waits alone, and queues again when its row is free.
package final class WriteBatcher: Sendable {
    /// Runs commands as ``PostgresBatcher/Run`` does, with a limit for each wait for a row.
    package typealias Run = @Sendable (PostgresBatcher.Batch, LockTimeout) async throws(PostgresFailure) -> [String]

    /// The `lock_timeout` of a statement.
    package struct LockTimeout: Sendable {
        package let milliseconds: Int64

        fileprivate init(_ duration: Duration) { self.milliseconds = max(1, duration.millisecondsRoundedUp) }

        /// Returns an expression that sets the timeout, and has the value of an argument.
        package func applied(before argument: String) -> String {
            "CASE WHEN pg_catalog.set_config('lock_timeout', '\(self.milliseconds)', true) IS NOT NULL THEN \(argument) END"
        }
    }

    /// Stands for the reply to a command that was left out; no text of PostgreSQL has NUL.
    private static let noReply = "\0"
    /// Longer than Holdfast's own transactions keep a row on a healthy server.
    private static let sharedWait: Duration = .milliseconds(200)
    private static let pollInterval: Duration = .milliseconds(50)
    private static let blockage = PostgresFailure(
        "another transaction has locked the row; `holdfast why NAME` or pg_stat_activity shows it",
        state: PostgresFailure.lockTimeout
    )

    private let rows: BlockedRows
    private let queue: PostgresBatcher

    /// Creates a batcher with the options of ``PostgresBatcher``.
    package init(
        avoiding rows: BlockedRows,
        gathers: Bool = false,
        mergesEqualCommands: Bool = false,
        run: @escaping Run
    ) {
        self.rows = rows
        self.queue = PostgresBatcher(
            in: rows.pool,
            priority: rows.priority,
            gathers: gathers,
            mergesEqualCommands: mergesEqualCommands
        ) { batch throws(PostgresFailure) in
            guard rows.canBeFound else { return try await run(batch, LockTimeout(rows.longestWait)) }
            let timeout = LockTimeout(min(Self.sharedWait, rows.longestWait / 2))
            if rows.isEmpty || batch.count == 0 {
                do throws(PostgresFailure) { return try await run(batch, timeout) } catch {
                    guard error.isLockTimeout, batch.count > 0 else { throw error }
                    try await rows.find(among: batch.lines.parts(between: "\n"))
                }
            }
            return try await Self.runFree(batch, avoiding: rows, within: timeout, by: run)
        }
    }

    /// Runs the commands that are not known to be blocked.
    private static func runFree(
        _ batch: PostgresBatcher.Batch,
        avoiding rows: BlockedRows,
        within timeout: LockTimeout,
        by run: Run
    )
        async throws(PostgresFailure) -> [String]
    {
        let commands = batch.lines.parts(between: "\n")
        var replies = commands.map { _ in Self.noReply }
        let places = commands.indices.filter { !rows.blocks(commands[$0]) }
        guard !places.isEmpty else { return replies }
        let free = places.map { commands[$0] }
        do throws(PostgresFailure) {
            let found = try await run(PostgresBatcher.Batch(free, turn: batch.turn), timeout)
            guard found.count >= free.count else { return found }
            for (place, reply) in zip(places, found) { replies[place] = reply }
        } catch {
            guard error.isLockTimeout else { throw error }
            try await rows.find(among: free)
        }
        return replies
    }

    /// Sends commands, and returns a row for each.
    ///
    /// - Throws: The failure of the statement, or `55P03` if a row stays locked. The other commands have run then.
    package func send(_ commands: [String], goesFirst: Bool = false) async throws(PostgresFailure) -> [String] {
        let replies = try await self.send(commands, goesFirst: goesFirst, waitingAtMost: self.rows.longestWait)
        guard !replies.contains(nil) else { throw Self.blockage }
        return replies.compactMap(\.self)
    }

    /// Sends commands, and returns a row for each; `nil` for one that has not run, because its row stays locked.
    package func send(_ commands: [String], goesFirst: Bool = false, waitingAtMost limit: Duration)
        async throws(PostgresFailure) -> [String?]
    {
        var replies = try await self.queue.send(commands, goesFirst: goesFirst)
        guard replies.contains(Self.noReply) else { return replies }
        let end = ContinuousClock.now + limit
        while case let left = replies.indices.filter({ replies[$0] == Self.noReply }), !left.isEmpty, .now < end {
            try await self.rows.check(left.map { commands[$0] })
            let free = left.filter { !self.rows.blocks(commands[$0]) }
            if free.isEmpty {
                // A release must not end with its task. The check waits too, so a cancelled task does not spin.
                try? await Task.sleep(for: Self.pollInterval)
                continue
            }
            let found = try await self.queue.send(free.map { commands[$0] }, goesFirst: goesFirst)
            for (place, reply) in zip(free, found) { replies[place] = reply }
        }
        return replies.map { $0 == Self.noReply ? nil : $0 }
    }
}
