// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastKeyValue
import HoldfastPostgresClient
import Synchronization

/// The table `cache_entries`.
///
/// The revision of an item is a random UUID, so none comes back after the table was emptied. Each statement with swaps
/// has a deadline instead of placeholders, which would double the rows that are written.
struct EntryTable: KeyValueStore {
    /// The size of the commands from which a call is split, far below the 1 GB of a statement.
    private static let mostBytes = 16 << 20

    private let pool: PostgresPool
    /// Reads have statements of their own, because rows stay locked until a large reply is sent.
    private let reads: PostgresBatcher
    private let swaps: PostgresBatcher
    let deadlines: SwapDeadlines
    let olderPrograms = OlderPrograms()

    var timeResolution: Duration { .milliseconds(1) }

    init(in pool: PostgresPool) {
        self.pool = pool
        self.reads = PostgresBatcher { [programs = self.olderPrograms] lines, count throws(PostgresFailure) in
            let rows = try await pool.call(newest: "cache_read", with: [lines])
            programs.mayRun = rows.dropFirst(count) != ["false"]
            return Array(rows.prefix(count))
        }
        let deadlines = SwapDeadlines(timeout: pool.settings.timeout)
        self.deadlines = deadlines
        self.swaps = PostgresBatcher { lines, count throws(PostgresFailure) in
            let function = "cache_swap_v1(CASE WHEN \(deadlines.condition) THEN $1 ELSE '' END)"
            let rows = try await pool.call(function, binding: [lines])
            // Without commands there is only the row of the sweep.
            guard rows.count == 1 else { return rows }
            deadlines.forgetTime()
            return Array(repeating: "f", count: count)
        }
    }

    func time() async throws -> Duration {
        guard let time = Int64(try await self.read(["time"])[0]) else { throw CacheSchema.unreadable }
        self.deadlines.note(serverTime: .microseconds(time))
        return .microseconds(time)
    }

    func get(_ names: [String]) async throws -> [KeyValueItem] {
        guard !names.isEmpty else { return [] }
        return try zip(names, try await self.read(names.map { "get\t\($0)" })).map { name, row in
            row.isEmpty ? KeyValueItem(name: name) : try Self.item(row)
        }
    }

    func swap(_ swaps: [KeyValueSwap]) async throws -> [Bool] {
        if !self.deadlines.knowsTime { _ = try await self.time() }
        var (replies, lines, bytes): ([Bool], [String], Int) = ([], [], 0)
        for (index, swap) in swaps.enumerated() {
            let revision = String(decoding: swap.item.revision ?? [], as: UTF8.self)
            lines.append(
                "\(swap.item.name)\t\(revision)\t\(swap.timeToLive.components.seconds + 1)\t\(Hex.text(of: swap.value))"
            )
            bytes += 2 * swap.value.count
            guard bytes >= Self.mostBytes || index == swaps.count - 1 else { continue }
            replies += try await self.pool.reporting { try await self.swaps.send(lines) }.map { $0 == "t" }
            (lines, bytes) = ([], 0)
        }
        return replies
    }

    func reserve(_ placeholders: [KeyValueSwap]) -> [KeyValueItem?] { placeholders.map(\.item) }

    func scan(prefix: String, after cursor: String?) async throws -> (items: [KeyValueItem], next: String?) {
        try await EntryInventory(pool: self.pool).heads(prefix: prefix, after: cursor)
    }

    /// Removes some expired items, and returns whether there are more.
    func sweep() async throws -> Bool {
        try await self.pool.reporting { try await self.pool.call("cache_swap_v1('')") } == ["t"]
    }

    private func read(_ commands: [String]) async throws -> [String] {
        try await self.pool.reporting { try await self.reads.send(commands) }
    }

    /// Reads a line with an item.
    static func item(_ line: String) throws -> KeyValueItem {
        let fields = line.parts(between: "\t")
        guard fields.count == 3, let value = Hex.bytes(of: fields[2]) else { throw CacheSchema.unreadable }
        return KeyValueItem(name: fields[0], value: value[...], revision: Array(fields[1].utf8))
    }
}

/// What the last read has told of programs that know only version 1.
final class OlderPrograms: Sendable {
    private let state = Atomic(true)

    /// Whether one was seen lately, or the schema is not migrated.
    var mayRun: Bool {
        get { self.state.load(ordering: .relaxed) }
        set { self.state.store(newValue, ordering: .relaxed) }
    }
}

/// The times on the clock of the server from which it ignores statements with swaps.
///
/// Eviction leaves the row of a later call, so it is still there before that time, and refuses a swap that expects none.
final class SwapDeadlines: Sendable {
    private struct Reading {
        var time = Duration.zero
        var receivedAt = ContinuousClock.now
        /// `false` after a missed deadline, because the clock of the server may have jumped.
        var isTrusted = false
    }

    /// How long a statement may be on its way.
    private let limit: Duration
    private let reading = Mutex(Reading())

    init(timeout: Duration) { self.limit = min(timeout, KeyValueSwap.shortestTimeToLive / 2) }

    var knowsTime: Bool { self.reading.withLock { $0.isTrusted } }

    /// An expression of SQL that is true until the deadline of a statement that is sent now.
    var condition: String {
        let deadline = self.reading.withLock { $0.time + $0.receivedAt.duration(to: .now) } + self.limit
        return "pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) * 1000 < \(deadline.millisecondsRoundedUp)"
    }

    func note(serverTime: Duration) { self.reading.withLock { $0 = Reading(time: serverTime, isTrusted: true) } }

    func forgetTime() { self.reading.withLock { $0.isTrusted = false } }
}
