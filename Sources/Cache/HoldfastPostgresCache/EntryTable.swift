// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastKeyValue
import HoldfastPostgresClient
import Synchronization

/// The tables `cache_entries` and `cache_tags`.
///
/// The revision of an item is a random UUID, so none comes back after the table was emptied. Each statement with swaps
/// has a deadline instead of placeholders, which would double the rows that are written.
struct EntryTable: KeyValueStore, TagArchive {
    /// The size of the commands from which a call is split, far below the 1 GB of a statement.
    private static let mostBytes = 16 << 20

    private let pool: PostgresPool
    /// Reads have statements of their own, because rows stay locked until a large reply is sent.
    private let reads: PostgresBatcher
    private let swaps: WriteBatcher
    let deadlines: SwapDeadlines

    var timeResolution: Duration { .milliseconds(1) }
    var tagArchive: (any TagArchive)? { self }

    init(in pool: PostgresPool) {
        self.pool = pool
        self.reads = PostgresBatcher(in: pool) { batch throws(PostgresFailure) in
            try await pool.call("cache_read_v1($1)", binding: [batch.lines], in: batch.turn)
        }
        let deadlines = SwapDeadlines(timeout: pool.settings.timeout)
        self.deadlines = deadlines
        let commands = BlockedRows.Commands(of: CacheSchema.script, trial: "holdfast.cache_swap_v1($1)") {
            $0.parts(between: "\t", most: 2)[0]
        }
        self.swaps = WriteBatcher(avoiding: BlockedRows(of: commands, in: pool, priority: .cache), gathers: true) {
            batch,
            timeout throws(PostgresFailure) in
            let function =
                "cache_swap_v1(CASE WHEN \(deadlines.condition) THEN \(timeout.applied(before: "$1")) ELSE '' END)"
            let rows = try await pool.call(function, binding: [batch.lines], in: batch.turn)
            // Without commands there is only the row of the sweep.
            guard rows.count == 1 else { return rows }
            deadlines.forgetTime()
            return Array(repeating: "f", count: batch.count)
        }
    }

    func time() async throws -> Duration {
        guard let time = Int64(try await self.read(["time"])[0]) else { throw CacheSchema.unreadable }
        self.deadlines.note(serverTime: .microseconds(time))
        return .microseconds(time)
    }

    func get(_ names: [String]) async throws -> [KeyValueItem] {
        guard !names.isEmpty else { return [] }
        return try zip(names, try await self.read(names.map { "tagged\t\($0)" })).map(Self.item(named:in:))
    }

    /// Reads the versions of entries, and the whole last item; see `KeyValueTier.readVersions`.
    func versions(_ names: [String]) async throws -> [KeyValueItem] {
        guard let last = names.last else { return [] }
        let rows = try await self.read(["get\t\(last)"] + names.dropLast().map { "version\t\($0)" })
        let entries = zip(names, rows.dropFirst()).map { KeyValueItem(name: $0, value: Hex.bytes(of: $1)?[...] ?? []) }
        return entries + [try Self.item(named: last, in: rows[0])]
    }

    func archivedTags(_ hashes: [UInt64], in namespace: String) async throws -> ArchivedTags? {
        try Self.tags(try await self.read(["tags\t\(ItemName.start(of: namespace))\t\(Self.array(of: hashes))"])[0])
    }

    func swap(_ swaps: [KeyValueSwap]) async throws -> [Bool] {
        if !self.deadlines.knowsTime { _ = try await self.time() }
        var (replies, lines, bytes): ([Bool], [String], Int) = ([], [], 0)
        for (index, swap) in swaps.enumerated() {
            let revision = String(decoding: swap.item.revision ?? [], as: UTF8.self)
            let tags = swap.tagHashes
            lines.append(
                "\(swap.item.name)\t\(revision)\t\(swap.timeToLive.components.seconds + 1)\t\(Hex.text(of: swap.value))"
                    + (tags.isEmpty ? "" : "\t" + Self.array(of: tags))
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
        guard fields.count >= 3, let value = Hex.bytes(of: fields[2]) else { throw CacheSchema.unreadable }
        var item = KeyValueItem(name: fields[0], value: value[...], revision: Array(fields[1].utf8))
        if fields.count > 3 { item.tags = try Self.tags(fields[3]) }
        return item
    }

    /// Reads a line that is empty if there is no item.
    static func item(named name: String, in line: String) throws -> KeyValueItem {
        line.isEmpty ? KeyValueItem(name: name) : try Self.item(line)
    }

    /// Reads a result of `cache_generations_v3`.
    private static func tags(_ text: String) throws -> ArchivedTags? {
        guard !text.isEmpty else { return nil }
        let pairs = try text.parts(between: " ").chunked(by: 2).map { pair in
            guard pair.count == 2, let first = Int64(pair[0]), let second = UInt64(pair[1]) else {
                throw CacheSchema.unreadable
            }
            return (UInt64(bitPattern: first), second)
        }
        let (epoch, highest) = pairs[0]
        return ArchivedTags(
            epoch: epoch,
            highest: highest,
            generations: Dictionary(pairs.dropFirst(), uniquingKeysWith: max)
        )
    }

    private static func array(of hashes: [UInt64]) -> String {
        "{\(hashes.map { String(Int64(bitPattern: $0)) }.joined(separator: ","))}"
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
