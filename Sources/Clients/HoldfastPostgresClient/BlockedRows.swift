// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Finds and remembers the rows that other transactions keep locked, by trying commands; see `blocked.sql`.
package final class BlockedRows: Sendable {
    /// The commands of a ``WriteBatcher``.
    package struct Commands: Sendable {
        fileprivate let script: PostgresScript
        fileprivate let trial: String
        fileprivate let row: @Sendable (String) -> String?

        /// Describes commands.
        ///
        /// - Parameters:
        ///   - script: The part that they belong to.
        ///   - trial: An expression that runs the command `$1`, in which the schema is named `holdfast`.
        ///   - row: Returns what identifies the row that a command locks; `nil` if it only reads.
        package init(of script: PostgresScript, trial: String, row: @escaping @Sendable (String) -> String?) {
            self.script = script
            self.trial = trial
            self.row = row
        }
    }

    private struct State {
        var rows: Set<String> = []
        var lastFound = ContinuousClock.now
    }

    /// How long all commands of one trial wait together, and each for at least 1 ms.
    private static let trialMilliseconds = 20
    private static let maximumRows = 10_000
    /// After how long without a blocked row all are forgotten.
    private static let retention: Duration = .seconds(60)

    private let commands: Commands
    let pool: PostgresPool
    let priority: PostgresPriority
    private let state = Mutex(State())
    /// Lets the callers that wait share their trials; it exists from the first one.
    private let checks = Mutex<PostgresBatcher?>(nil)

    package init(of commands: Commands, in pool: PostgresPool, priority: PostgresPriority) {
        self.commands = commands
        self.pool = pool
        self.priority = priority
    }

    /// Whether the database has the function for trials.
    var canBeFound: Bool { self.pool.lastInstallation(of: self.commands.script)?.hasFunctions == true }

    /// The server gives up on a locked row before the client gives up on the connection.
    var longestWait: Duration { self.pool.settings.timeout * 4 / 5 }

    var isEmpty: Bool {
        self.state.withLock { state in
            if !state.rows.isEmpty, state.lastFound + Self.retention < .now { state.rows = [] }
            return state.rows.isEmpty
        }
    }

    /// Returns whether the row of a command was locked at its last trial.
    func blocks(_ command: String) -> Bool {
        guard let row = self.commands.row(command) else { return false }
        return self.state.withLock { $0.rows.contains(row) }
    }

    /// Tries those of a waiting caller's commands again that were blocked.
    func check(_ commands: [String]) async throws(PostgresFailure) {
        let blocked = commands.filter(self.blocks)
        guard !blocked.isEmpty else { return }
        let checks = self.checks.withLock { checks in
            if let checks { return checks }
            let batcher = PostgresBatcher { [weak self] batch throws(PostgresFailure) in
                try await self?.find(among: batch.lines.parts(between: "\n"))
                return Array(repeating: "", count: batch.count)
            }
            checks = batcher
            return batcher
        }
        _ = try await checks.send(blocked)
    }

    /// Tries one command for each row.
    func find(among commands: [String]) async throws(PostgresFailure) {
        var samples: [String: String] = [:]
        for command in commands {
            if let row = self.commands.row(command) { samples[row] = command }
        }
        guard !samples.isEmpty else { return }
        let script = self.commands.script
        let arguments = [
            self.commands.trial.filling(["holdfast.": "\"\(self.pool.settings.schema)\"."]),
            String(max(1, Self.trialMilliseconds / samples.count)),
            samples.values.joined(separator: "\n"),
        ]
        let replies = try await self.pool.call(
            PostgresStatement("\(script.subject)_blocked_v1($1, $2, $3)", binding: arguments),
            of: script,
            installs: false,
            priority: self.priority
        )
        let blocked = zip(samples.keys, replies).compactMap { $1 == "true" ? $0 : nil }
        self.state.withLock { state in
            if state.rows.count >= Self.maximumRows { state.rows = [] }
            state.rows.subtract(samples.keys)
            state.rows.formUnion(blocked)
            if !blocked.isEmpty { state.lastFound = .now }
        }
    }
}
