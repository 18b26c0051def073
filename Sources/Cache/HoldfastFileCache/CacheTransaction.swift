// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastTiers

/// The rules of a tier on the tables of a cache directory, in one transaction.
struct CacheTransaction {
    let database: SQLiteDatabase
    /// The time since boot, in nanoseconds.
    let now: Int64
    /// The database file; another one has none of the entries, generations and messages of this one.
    let file: FileIdentity?

    // MARK: - Reading

    /// An entry as it is stored.
    struct StoredEntry: Sendable {
        var id: Int64
        /// The value, unless it is in a file.
        var payload: [UInt8]?
        /// The name of the file with the value.
        var file: String?
        var version: UInt64
        /// How long ago it was written.
        var age: Duration
        /// Whether the time of the last use is to be written.
        var isUseDue: Bool
    }

    /// How exactly the time of the last use of an entry is known.
    private static let useInterval: Int64 = 60_000_000_000

    /// Reads the entry or tombstone of a key; `nil` if there is neither.
    func entry(_ key: String, in namespace: [UInt8]) throws -> StoredEntry? {
        let found = try self.database.first(
            """
            SELECT id, payload, file, version, written, ends, used FROM entries
            WHERE namespace = ? AND key = ? AND max(ends, blocked) > ?
            """,
            binding: [namespace, Array(key.utf8), self.now]
        ) { row in
            let isValid = row.integer(5) > self.now
            return StoredEntry(
                id: row.integer(0),
                payload: isValid ? row.optionalBytes(1) : nil,
                file: isValid ? row.optionalText(2) : nil,
                version: UInt64(bitPattern: row.integer(3)),
                age: .nanoseconds(max(0, self.now - row.integer(4))),
                isUseDue: isValid && self.now - row.integer(6) > Self.useInterval
            )
        }
        return found
    }

    /// A page of the keys with entries, in the order of their bytes.
    func keys(in namespace: [UInt8], prefix: [UInt8], after last: [UInt8]?, limit: Int) throws -> [[UInt8]] {
        var keys: [[UInt8]] = []
        try self.database.forEachRow(
            of: "SELECT key FROM entries WHERE namespace = ? AND key >= ? AND ends > ? AND size > 0 ORDER BY key",
            binding: [namespace, last ?? prefix, self.now]
        ) { row in
            guard let key = row.optionalBytes(0), key.starts(with: prefix), keys.count < limit else { return false }
            if key != last { keys.append(key) }
            return true
        }
        return keys
    }

    // MARK: - Writing

    /// A write whose value may be in a file.
    struct Change: Sendable {
        var write: TierWrite
        var file: String?
    }

    /// What a transaction did to the files.
    struct Outcome<Reply: Sendable>: Sendable {
        var replies: [Reply]
        /// The files that no entry needs any more.
        var unused: [String] = []
        /// The size of all entries after it.
        var size: Int64 = 0
    }

    /// The bytes of an entry beside its key and value.
    private static let overhead = 100
    /// How many entries that have ended are removed with each change.
    private static let sweep = 8
    /// How many entries are removed in one transaction that makes room.
    static let evictions = 100

    /// Writes entries; see `CacheTier`.
    func write(_ changes: [Change], in namespace: [UInt8]) throws -> Outcome<TierWriteReply> {
        var outcome = Outcome<TierWriteReply>(replies: [])
        var growth = try self.removeEnded(&outcome.unused)
        for change in changes {
            let key = Array(change.write.key.utf8)
            let before = try self.slot(key, in: namespace)
            var baseVersion: UInt64?
            if case .version(let seen) = change.write.condition {
                baseVersion = seen
                if let before, before.isPresent {
                    baseVersion = before.origin.baseVersionOfReplacement(
                        token: change.write.token,
                        seen: seen,
                        version: before.version
                    )
                    guard baseVersion != nil else {
                        outcome.replies.append(.refused(version: before.version))
                        if let file = change.file { outcome.unused.append(file) }
                        continue
                    }
                }
            }
            let version = try self.nextVersion()
            let size = change.write.payload.count + key.count + Self.overhead
            try self.database.run(
                """
                INSERT INTO entries (namespace, key, version, token, ground, written, ends, blocked, used, size, file, payload)
                VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (namespace, key) DO UPDATE SET
                version = excluded.version, token = excluded.token, ground = excluded.ground, written = excluded.written,
                ends = excluded.ends, blocked = max(blocked, excluded.blocked), used = excluded.used,
                size = excluded.size, file = excluded.file, payload = excluded.payload
                """,
                binding: [
                    namespace, key, Int64(bitPattern: version), Int64(bitPattern: change.write.token),
                    baseVersion.map(Int64.init(bitPattern:)), self.now, self.end(after: change.write.timeToLive),
                    change.write.tombstoneTTL > .zero ? self.end(after: change.write.tombstoneTTL) : 0, self.now,
                    size, change.file, change.file == nil ? change.write.payload : nil,
                ]
            )
            growth += Int64(size) - (before?.size ?? 0)
            if let file = before?.file { outcome.unused.append(file) }
            outcome.replies.append(.written(version: version))
        }
        outcome.size = try self.grow(by: growth)
        return outcome
    }

    /// Removes entries and leaves tombstones; see `CacheTier`.
    func remove(_ keys: [String], in namespace: [UInt8], keepFor: Duration) throws -> Outcome<UInt64> {
        var outcome = Outcome<UInt64>(replies: [])
        var growth = try self.removeEnded(&outcome.unused)
        for key in keys {
            let key = Array(key.utf8)
            let before = try self.slot(key, in: namespace)
            let version = try self.nextVersion()
            try self.database.run(
                """
                INSERT INTO entries (namespace, key, version, token, written, ends, blocked, used, size)
                VALUES (?, ?, ?, 0, ?, 0, ?, 0, 0) ON CONFLICT (namespace, key) DO UPDATE SET
                version = excluded.version, token = 0, ground = NULL, written = excluded.written, ends = 0,
                blocked = max(blocked, excluded.blocked), size = 0, file = NULL, payload = NULL
                """,
                binding: [namespace, key, Int64(bitPattern: version), self.now, self.end(after: keepFor)]
            )
            growth -= before?.size ?? 0
            if let file = before?.file { outcome.unused.append(file) }
            outcome.replies.append(version)
        }
        outcome.size = try self.grow(by: growth)
        return outcome
    }

    /// Returns a version or generation that is higher than all before.
    func nextVersion() throws -> UInt64 {
        let last = try self.database.integer("UPDATE meta SET last = last + 1 RETURNING last")
        return UInt64(bitPattern: last ?? 0)
    }

    /// Returns the end of a time that begins now.
    func end(after timeToLive: Duration) -> Int64 {
        // A time of 30 years stands for all longer ones.
        self.now + min(max(timeToLive, .milliseconds(1)), .seconds(1_000_000_000)).nanoseconds
    }

    /// What decides about a change of an entry or tombstone.
    private struct Slot {
        /// Whether there is an entry or a tombstone, and not only what is left of them.
        var isPresent: Bool
        var version: UInt64
        var origin: EntryOrigin
        var size: Int64
        var file: String?
    }

    /// Reads what is stored at a key.
    private func slot(_ key: [UInt8], in namespace: [UInt8]) throws -> Slot? {
        try self.database.first(
            """
            SELECT version, token, ground, size, file, ends, max(ends, blocked) FROM entries
            WHERE namespace = ? AND key = ?
            """,
            binding: [namespace, key]
        ) { row in
            // Of an entry that has ended before its tombstone, only the version counts.
            let isValid = row.integer(5) > self.now
            return Slot(
                isPresent: row.integer(6) > self.now,
                version: UInt64(bitPattern: row.integer(0)),
                origin: EntryOrigin(
                    token: isValid ? UInt64(bitPattern: row.integer(1)) : 0,
                    baseVersion: row.optionalInteger(2).map(UInt64.init(bitPattern:))
                ),
                size: row.integer(3),
                file: row.optionalText(4)
            )
        }
    }

    // MARK: - Room

    /// Adds to the size of all entries, and returns it.
    private func grow(by bytes: Int64) throws -> Int64 {
        try self.database.integer("UPDATE meta SET size = size + ? RETURNING size", binding: [bytes]) ?? 0
    }

    /// Removes some entries and tombstones whose time is over.
    ///
    /// - Parameters:
    ///   - unused: The list to which their files are added.
    ///   - count: The maximum number of entries.
    /// - Returns: By how much the size of all entries changed.
    /// - Throws: An error of the database.
    private func removeEnded(_ unused: inout [String], atMost count: Int = Self.sweep) throws -> Int64 {
        let ended = try self.database.rows(
            """
            DELETE FROM entries WHERE id IN (SELECT id FROM entries WHERE max(ends, blocked) <= ? LIMIT \(count))
            RETURNING size, file
            """,
            binding: [self.now]
        ) { ($0.integer(0), $0.optionalText(1)) }
        unused += ended.compactMap(\.1)
        return -ended.reduce(0) { $0 + $1.0 }
    }

    /// Writes when entries were last used.
    func note(uses ids: Set<Int64>) throws {
        for id in ids { try self.database.run("UPDATE entries SET used = ? WHERE id = ?", binding: [self.now, id]) }
    }

    /// Removes entries that were not used for the longest time, and keeps the tombstones below them.
    ///
    /// - Parameters:
    ///   - limit: The size of all entries at which it stops.
    ///   - count: The maximum number of entries.
    /// - Returns: The ids of the entries that were removed.
    /// - Throws: An error of the database.
    func evict(downTo limit: Int64, atMost count: Int) throws -> Outcome<Int64> {
        let size = try self.database.integer("SELECT size FROM meta") ?? 0
        let oldest = try self.database.rows("\(Self.values) ORDER BY used LIMIT \(count)") { self.value(in: $0) }
        return try self.free(oldest, bytes: size - limit)
    }

    /// Frees the entries that were written before the last invalidation of all; versions and generations share a counter.
    func discardInvalid(among keys: [String], in namespace: [UInt8]) throws -> Outcome<Int64> {
        let generation = Int64(bitPattern: try self.generations(of: namespace).all)
        let query = "\(Self.values) AND namespace = ? AND key = ? AND version < ?"
        let invalid = try keys.compactMap { key in
            try self.database.first(query, binding: [namespace, Array(key.utf8), generation]) { self.value(in: $0) }
        }
        return try self.free(invalid, bytes: .max)
    }

    private typealias StoredValue = (id: Int64, size: Int64, file: String?, isBlocked: Bool)
    private static let values = "SELECT id, size, file, blocked FROM entries WHERE size > 0"

    private func value(in row: SQLiteRow) -> StoredValue {
        (row.integer(0), row.integer(1), row.optionalText(2), row.integer(3) > self.now)
    }

    /// Frees values in order until some bytes are free, and keeps the tombstones below them.
    private func free(_ values: [StoredValue], bytes: Int64) throws -> Outcome<Int64> {
        var outcome = Outcome<Int64>(replies: [])
        var freed: Int64 = 0
        for entry in values where freed < bytes {
            let statement =
                entry.isBlocked
                ? "UPDATE entries SET token = 0, ground = NULL, ends = 0, size = 0, file = NULL, payload = NULL WHERE id = ?"
                : "DELETE FROM entries WHERE id = ?"
            try self.database.run(statement, binding: [entry.id])
            freed += entry.size
            outcome.replies.append(entry.id)
            if let file = entry.file { outcome.unused.append(file) }
        }
        outcome.size = try self.grow(by: -freed)
        return outcome
    }

    /// Removes entries that have ended, and others until some bytes and a twentieth of all entries are free.
    ///
    /// - Returns: The files that no entry needs any more.
    func shrink(by bytes: Int64) throws -> [String] {
        let size = try self.database.integer("SELECT size FROM meta") ?? 0
        var unused: [String] = []
        _ = try self.grow(by: try self.removeEnded(&unused, atMost: Self.evictions))
        return try unused + self.evict(downTo: size - size / 20 - bytes, atMost: Self.evictions).unused
    }

    /// Returns the files among some that belong to an entry.
    func used(_ files: [String]) throws -> Set<String> {
        var used: Set<String> = []
        for file in files
        where try self.database.integer("SELECT 1 FROM entries WHERE file = ?", binding: [file]) != nil {
            used.insert(file)
        }
        return used
    }
}
