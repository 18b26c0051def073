// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastKeyValue
import HoldfastPostgresClient

/// The table `cache_entries`.
///
/// The revision of an item is a random UUID, so none comes back after the table was emptied.
struct EntryTable: KeyValueStore {
    /// The size of the commands from which a call is split, far below the 1 GB of a statement.
    private static let mostBytes = 16 << 20

    private let pool: PostgresPool
    /// Reads have statements of their own, because rows stay locked until a large reply is sent.
    private let reads: PostgresBatcher
    private let swaps: PostgresBatcher

    var timeResolution: Duration { .milliseconds(1) }

    init(in pool: PostgresPool) {
        self.pool = pool
        self.reads = PostgresBatcher { lines, _ throws(PostgresFailure) in
            try await pool.call("cache_read_v1(\(lines))")
        }
        self.swaps = PostgresBatcher { lines, _ throws(PostgresFailure) in
            try await pool.call("cache_swap_v1(\(lines))")
        }
    }

    func time() async throws -> Duration {
        guard let time = Int64(try await self.read(["time"])[0]) else { throw CacheSchema.unreadable }
        return .microseconds(time)
    }

    func get(_ names: [String]) async throws -> [KeyValueItem] {
        guard !names.isEmpty else { return [] }
        return try zip(names, try await self.read(names.map { "get\t\($0)" })).map { name, row in
            row.isEmpty ? KeyValueItem(name: name) : try Self.item(row)
        }
    }

    func swap(_ swaps: [KeyValueSwap]) async throws -> [Bool] {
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

    /// The cursor is `>` and the last key of a page.
    func scan(prefix: String, after cursor: String?) async throws -> (items: [KeyValueItem], next: String?) {
        let cursor = cursor ?? ">"
        guard cursor.hasPrefix(">"), cursor.withoutControls == cursor else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the postgres tier")
        }
        let lines = try await self.read(["scan\t\(prefix)\t\(cursor.dropFirst())"])[0].parts(between: "\n")
        return (try lines.dropFirst().map(Self.item), lines[0].isEmpty ? nil : ">" + lines[0])
    }

    /// Removes some expired items, and returns whether there are more.
    func sweep() async throws -> Bool {
        try await self.pool.reporting { try await self.pool.call("cache_swap_v1('')") } == ["t"]
    }

    private func read(_ commands: [String]) async throws -> [String] {
        try await self.pool.reporting { try await self.reads.send(commands) }
    }

    private static func item(_ line: String) throws -> KeyValueItem {
        let fields = line.parts(between: "\t")
        guard fields.count == 3, let value = Hex.bytes(of: fields[2]) else { throw CacheSchema.unreadable }
        return KeyValueItem(name: fields[0], value: value[...], revision: Array(fields[1].utf8))
    }
}
