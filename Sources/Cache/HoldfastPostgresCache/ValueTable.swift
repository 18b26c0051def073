// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastPostgresClient
import Synchronization

/// The logged table `value_records`; see `values.sql`.
///
/// It is a part of its own, so that a database whose programs only cache gets no logged table.
final class ValueTable: DurableTable {
    private struct State {
        var warn: WarningSource.Handler?
        /// When to try again to create the table, after an attempt has failed.
        var nextAttempt: ContinuousClock.Instant?
    }

    static let script = PostgresScript(
        steps: [.init(marker: "value_write_v1", files: [PackageResources.value_table_sql])],
        functions: [PackageResources.values_sql],
        mainTable: "value_records",
        hasLoggedTables: true
    )
    /// The states of `install=no`, of a missing right, and of a publication that would carry the table.
    private static let obstacles = ["3F000", "42501", "42P17"]
    private static let interval: Duration = .seconds(10)

    private let pool: PostgresPool
    /// Lets callers share one search for the table; the command `+` also creates it.
    private let installations: PostgresBatcher
    /// Reads have statements of their own, so that they do not wait for the disk.
    private let reads: PostgresBatcher
    private let writes: WriteBatcher
    private let state = Mutex(State())

    init(in pool: PostgresPool) {
        self.pool = pool
        self.installations = PostgresBatcher { batch throws(PostgresFailure) in
            _ = try await pool.installation(of: Self.script, installs: batch.lines.contains("+"))
            return Array(repeating: "", count: batch.count)
        }
        self.reads = PostgresBatcher(in: pool) { batch throws(PostgresFailure) in
            let function = "value_read_v1(split_part(line, ' ', 1), split_part(line, ' ', 2))"
            return try await pool.call(
                ofValues: "\(function) FROM unnest(string_to_array($1, E'\\n')) AS line",
                binding: [batch.lines],
                in: batch.turn
            )
        }
        let commands = BlockedRows.Commands(of: Self.script, trial: "holdfast.value_write_all_v1($1)") {
            $0.parts(between: " ", most: 3).prefix(2).joined(separator: " ")
        }
        self.writes = WriteBatcher(avoiding: BlockedRows(of: commands, in: pool, priority: .cache)) {
            batch,
            timeout throws(PostgresFailure) in
            try await pool.call(
                ofValues: "value_write_all_v1(\(timeout.applied(before: "$1")))",
                binding: [batch.lines],
                in: batch.turn
            )
        }
    }

    var database: String? { self.pool.description }

    func onWarning(_ handler: @escaping WarningSource.Handler) { self.state.withLock { $0.warn = handler } }

    /// Creates the table if it is missing, and returns whether it is there.
    ///
    /// Each call looks for a missing table, because the processes that have found it write only there.
    func install(insisting: Bool) async throws -> Bool {
        let creates = insisting || self.state.withLock { $0.nextAttempt.map { $0 <= .now } ?? true }
        return try await self.find(creating: creates)
    }

    /// Returns whether the table is there.
    func find(creating creates: Bool) async throws -> Bool {
        try await self.pool.reporting {
            do throws(PostgresFailure) {
                if self.pool.lastInstallation(of: Self.script) == nil {
                    _ = try await self.installations.send([creates ? "+" : "-"])
                }
                self.state.withLock { $0.nextAttempt = nil }
                return true
            } catch {
                guard Self.obstacles.contains(error.state) else { throw error }
                if creates { self.noteObstacle(error) }
                return false
            }
        }
    }

    private func noteObstacle(_ failure: PostgresFailure) {
        guard self.state.withLock({ exchange(&$0.nextAttempt, with: .now + Self.interval) }) == nil else { return }
        let warn = self.state.withLock { $0.warn } ?? { StandardErrorLog.shared.log($0, at: .warning) }
        warn(
            "sessions and idempotency keys are refused, because they lack their table: \(self.pool.message(for: failure))"
        )
    }

    func read(_ keys: [String], in namespace: String) async throws -> [TierEntry] {
        let commands = keys.map { "\(Self.hex(namespace)) \(Self.hex($0))" }
        let rows = try await self.pool.reporting { try await self.reads.send(commands) }
        return try rows.map { row in
            guard !row.isEmpty else { return .absent }
            let fields = row.parts(between: " ")
            guard fields.count >= 2, let version = UInt64(fields[0]), let age = Int64(fields[1]) else {
                throw CacheSchema.unreadable
            }
            return TierEntry(
                payload: fields.dropFirst(2).first.flatMap { Hex.bytes(of: $0) },
                version: version,
                age: .milliseconds(age)
            )
        }
    }

    func write(_ row: DurableRow, in namespace: String) async throws -> Bool {
        let arguments = [
            Self.hex(namespace), Self.hex(row.key), Hex.text(of: row.entry.payload ?? []),
            "\(row.entry.version)", row.expected.map { "\($0)" } ?? "",
            "\(row.entry.age.millisecondsRoundedUp)", "\(row.timeToLive.millisecondsRoundedUp)",
        ]
        let reply = try await self.pool.reporting { try await self.writes.send([arguments.joined(separator: " ")]) }
        return reply == ["true"]
    }

    func keys(in namespace: String, from start: String) async throws -> [String] {
        try await self.call(
            "value_keys_v1($1, $2, \(CacheLimits.maximumBatch))",
            binding: [Self.hex(namespace), Self.hex(start)]
        )
        .map { String(decoding: Hex.bytes(of: $0) ?? [], as: UTF8.self) }
    }

    func clear(_ keys: [String], in namespace: String) async throws {
        _ = try await self.call(
            "value_clear_v1($1, $2)",
            binding: [Self.hex(namespace), keys.map(Self.hex).joined(separator: ",")]
        )
    }

    /// Deletes the expired rows that writes have left, until the task is cancelled.
    func sweep() async {
        var hasMore = false
        while (try? await Task.sleep(for: hasMore ? .milliseconds(10) : Self.interval)) != nil {
            guard self.pool.lastInstallation(of: Self.script) != nil else { continue }
            // What fails here also fails the writes, whose callers get the error.
            hasMore = (try? await self.call("value_sweep_v1(500)", binding: [])) == ["true"]
        }
    }

    private func call(_ function: String, binding parameters: [String]) async throws -> [String] {
        try await self.pool.reporting { try await self.pool.call(ofValues: function, binding: parameters) }
    }

    private static func hex(_ text: String) -> String { Hex.text(of: Array(text.utf8)) }
}

extension PostgresPool {
    fileprivate func call(
        ofValues function: String,
        binding parameters: [String],
        in turn: PostgresTurn? = nil
    ) async throws(PostgresFailure) -> [String] {
        try await self.call(
            PostgresStatement(function, binding: parameters),
            of: ValueTable.script,
            priority: .cache,
            turn: turn
        )
    }
}
