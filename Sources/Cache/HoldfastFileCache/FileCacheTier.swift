// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastSQLiteClient
public import HoldfastTiers
import Synchronization

/// A cache tier in a directory, which all processes of a machine share.
///
/// ```swift
/// let tier = try FileCacheTier(directory: "/var/cache/shop")
/// let bus = try FileCacheBus(directory: "/var/cache/shop")
/// let caches = try CacheService(tier: tier, bus: bus, locks: locks)
/// ```
///
/// Entries survive the end of all processes, however they end. A reboot empties the tier: after a power failure the last
/// invalidations could be missing.
///
/// Entries are in an SQLite database, and large values in files beside it. A read takes some 20 µs and runs on the thread
/// of its caller. Files, and everything else that can wait for the disk, have threads of their own.
///
/// The size is limited by ``FileCacheConfiguration/maximumSize`` and by the disk. Beyond that, the tier removes the entries
/// that were not read for the longest time. If one of the database's files is deleted, the tier begins empty. It refuses a
/// directory of another user, and one on a network file system, where processes of different machines could not agree.
///
/// Values from 32 KiB are files. If the disk has no space even for a removal, the tier discards the whole cache. A
/// value whose file was deleted is loaded again. Deleting both `cache.db-wal` and `cache.db-shm` while keeping
/// `cache.db` undoes the last removals until a process that has the files open uses them, which a bus does every
/// second.
public final class FileCacheTier: CacheTier {
    /// What a tier contains.
    public struct Usage: Sendable, Hashable {
        /// The number of entries, including those that have ended and were not removed yet.
        public var entries: Int
        /// The size of the entries in bytes.
        public var bytes: Int
        /// The number of entries that this process removed to make room.
        public var evictions: Int
    }

    /// The entries whose use is to be written.
    private struct Uses {
        var ids: Set<Int64> = []
        var since: ContinuousClock.Instant?
    }

    /// The number of keys in one page.
    private static let keysPerPage = 500
    /// The largest value that a transaction writes on the thread of its caller, in bytes.
    private static let shortWrite = 16 * 1024
    /// How many uses are written together, and after which time at the latest.
    private static let usesPerWrite = 64
    private static let useDelay: Duration = .seconds(60)
    /// The interval at which files without an entry are removed.
    private static let cleaningInterval: Duration = .seconds(3600)

    /// `file`.
    public let name = "file"
    /// Counts its keys for operators.
    public var traits: TierTraits {
        var traits = TierTraits(server: self) { server in
            server.counter = self
            server.trimmer = self
        }
        traits.durability = self
        return traits
    }
    /// `true`: the tier lets one process load a key for all.
    public var keepsLoadLocks: Bool { true }
    /// Identifies this machine since its last boot.
    public let keyspace: String
    /// How long a call waits for transactions of other processes.
    public var timeout: Duration? { CacheDatabase.busyLimit }
    /// The settings.
    public let configuration: FileCacheConfiguration

    /// Reads do not wait for writes.
    let reader: CacheDatabase
    let writer: CacheDatabase
    private let durable: DurableDatabase
    private var files: ValueFiles { self.writer.files }
    /// The database file in which this process has last used each namespace.
    private let lastFiles = Mutex<[[UInt8]: FileIdentity]>([:])
    private let uses = Mutex(Uses())
    private let isMakingRoom = Atomic(false)
    private let evictions = Atomic(0)

    /// Creates a tier without opening any file.
    ///
    /// - Parameter configuration: The settings.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is invalid.
    public convenience init(_ configuration: FileCacheConfiguration) throws(CacheError) {
        try self.init(configuration, time: FileCacheTime())
    }

    /// Creates a tier with default settings, without opening any file.
    ///
    /// - Parameter directory: The directory.
    /// - Throws: `CacheError` with code `invalidArgument` if it is empty.
    public convenience init(directory: String) throws(CacheError) {
        try self.init(FileCacheConfiguration(directory: directory))
    }

    /// Creates a tier with a clock and a system that a test can change.
    package init(_ configuration: FileCacheConfiguration, time: FileCacheTime, host: HostSystem = .current)
        throws(CacheError)
    {
        try configuration.check()
        self.configuration = configuration
        self.durable = DurableDatabase(directory: configuration.directory)
        self.keyspace = "file/\((try? BootClock(of: host).bootID) ?? "")"
        self.reader = CacheDatabase(directory: configuration.directory, time: time, host: host)
        self.writer = CacheDatabase(directory: configuration.directory, time: time, host: host)
    }

    /// Removes files that ended processes have left, until the task is cancelled; see ``CacheTier/run()``.
    ///
    /// - Throws: `CacheError` if the directory cannot be used. The tier can be run again then.
    public func run() async throws {
        while !Task.isCancelled {
            // Opens the database, so that a directory that cannot be used is reported at once.
            try await self.reader.withRoom { try await self.reader.read { _ in } }
            for part in UInt8.min...UInt8.max {
                let old = await self.files.old(in: part)
                guard !old.isEmpty else { continue }
                let used = try await self.reader.read { try $0.used(old) }
                self.files.remove(old.filter { !used.contains($0) })
            }
            try? await Task.sleep(for: Self.cleaningInterval)
        }
    }

    /// Returns how much the tier contains.
    ///
    /// - Throws: `CacheError`.
    public func usage() async throws -> Usage {
        let (entries, bytes) = try await self.reader.read { transaction in
            try (
                transaction.database.integer("SELECT count(*) FROM entries WHERE size > 0") ?? 0,
                transaction.database.integer("SELECT size FROM meta") ?? 0
            )
        }
        return Usage(entries: Int(entries), bytes: Int(bytes), evictions: self.evictions.load(ordering: .relaxed))
    }

    // MARK: - Reading

    /// Reads entries; see ``CacheTier/read(_:in:)``.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - namespace: The namespace.
    /// - Returns: An entry for each key, in order, and the generations at the same moment.
    /// - Throws: `CacheError`.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        let space = Array(namespace.utf8)
        func snapshot() async throws -> (
            entries: [CacheTransaction.StoredEntry?], generations: TierMarks, values: [String: [UInt8]]
        ) {
            let (entries, generations) = try await self.read(space) { transaction in
                (try keys.map { try transaction.entry($0, in: space) }, try transaction.generations(of: space))
            }
            let names = entries.compactMap { $0?.file }
            return (entries, generations, names.isEmpty ? [:] : await self.files.read(names))
        }
        var found = try await snapshot()
        // The file of an entry is missing if the entry was replaced after the transaction.
        if found.entries.contains(where: { $0?.file.map { found.values[$0] == nil } ?? false }) {
            found = try await snapshot()
        }
        self.note(found.entries)
        let entries = found.entries.map { entry in
            guard let entry else { return TierEntry.absent }
            let payload = entry.payload ?? entry.file.flatMap { found.values[$0] }
            return TierEntry(payload: payload, version: entry.version, age: entry.age)
        }
        return TierReading(entries: entries, marks: found.generations)
    }

    /// Reads the generations of tags; see ``CacheTier/marks(of:in:)``.
    ///
    /// - Parameters:
    ///   - tags: The tags.
    ///   - namespace: The namespace.
    /// - Returns: The generation of each tag, in order.
    /// - Throws: `CacheError`.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        guard !tags.isEmpty else { return [] }
        let space = Array(namespace.utf8)
        return try await self.read(space) { transaction in
            try tags.map { try transaction.generation(of: $0, in: space) }
        }
    }

    /// Lists keys in the order of their bytes; see ``CacheTier/keys(in:prefix:after:)``.
    ///
    /// - Parameters:
    ///   - namespace: The namespace.
    ///   - prefix: The prefix of the keys.
    ///   - cursor: `nil` for the first page, then the cursor of the page before.
    /// - Returns: A page.
    /// - Throws: `CacheError`.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        let last = try cursor.map { cursor throws(CacheError) in
            // `k` and the last key, so that an empty text is no cursor.
            guard cursor.hasPrefix("k"), let key = Hex.bytes(of: cursor.dropFirst()) else {
                throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the file tier")
            }
            return key
        }
        let (space, start) = (Array(namespace.utf8), Array(prefix.utf8))
        let keys = try await self.reader.read { transaction in
            try transaction.keys(in: space, prefix: start, after: last, limit: Self.keysPerPage)
        }
        return TierKeyPage(
            keys: keys.map { String(decoding: $0, as: UTF8.self) },
            next: keys.count < Self.keysPerPage ? nil : keys.last.map { "k" + Hex.text(of: $0) }
        )
    }

    // MARK: - Changes

    /// Writes entries; see ``CacheTier/write(_:in:)``.
    ///
    /// - Parameters:
    ///   - writes: The writes.
    ///   - namespace: The namespace.
    /// - Returns: A reply for each write, in order.
    /// - Throws: `CacheError`.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        guard !writes.isEmpty else { return [] }
        let bytes = writes.reduce(0) { $0 + $1.payload.count + 1 }
        return try await self.writer.withRoom(for: bytes) { try await self.store(writes, in: Array(namespace.utf8)) }
    }

    private func store(_ writes: [TierWrite], in space: [UInt8]) async throws -> [TierWriteReply] {
        var changes = writes.map { CacheTransaction.Change(write: $0) }
        do {
            for index in changes.indices where writes[index].payload.count >= self.configuration.largeValue {
                changes[index].file = try await self.files.write(writes[index].payload)
            }
            let size = changes.reduce(0) { $0 + ($1.file == nil ? $1.write.payload.count : 0) + 1024 }
            let complete = changes
            return self.finish(
                try await self.change(space, isShort: size <= Self.shortWrite) { try $0.write(complete, in: space) }
            )
        } catch {
            self.files.remove(changes.compactMap(\.file))
            throw error
        }
    }

    /// Removes entries; see ``CacheTier/remove(_:in:keepFor:)``.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the tombstones stay.
    /// - Returns: The versions of the tombstones, in order.
    /// - Throws: `CacheError`.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        guard !keys.isEmpty else { return [] }
        let space = Array(namespace.utf8)
        return self.finish(
            try await self.writer.withRoom {
                try await self.change(space, isShort: keys.count <= 16) {
                    try $0.remove(keys, in: space, keepFor: keepFor)
                }
            }
        )
    }

    /// Invalidates entries; see ``CacheTier/invalidate(_:in:keepFor:)``.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the generation is kept.
    /// - Returns: The new generation.
    /// - Throws: `CacheError`.
    public func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) async throws -> UInt64 {
        try CacheLimits.check(scope, in: namespace)
        let space = Array(namespace.utf8)
        return try await self.writer.withRoom {
            try await self.change(space) { try $0.invalidate(scope, in: space, keepFor: keepFor) }
        }
    }

    // MARK: - A database that was replaced

    /// Changes a namespace, and first invalidates it if this process has used it in another database.
    ///
    /// The removals and invalidations of that one are lost, and loads that began before them may still be running.
    func change<Result: Sendable>(
        _ space: [UInt8],
        isShort: Bool = true,
        work: @escaping @Sendable (CacheTransaction) throws -> Result
    ) async throws -> Result {
        let (result, file) = try await self.writer.change(isShort: isShort) { transaction in
            if self.isReplaced(space, by: transaction.file) {
                _ = try transaction.invalidate(.all, in: space, keepFor: CacheLimits.markLife)
            }
            return (try work(transaction), transaction.file)
        }
        self.lastFiles.withLock { $0[space] = file }
        return result
    }

    /// Reads a namespace, after the invalidation of ``change(_:isShort:work:)`` if that is due.
    private func read<Result: Sendable>(
        _ space: [UInt8],
        work: @escaping @Sendable (CacheTransaction) throws -> Result
    ) async throws -> Result {
        let result = try await self.reader.read { self.isReplaced(space, by: $0.file) ? nil : try work($0) }
        if let result { return result }
        return try await self.writer.withRoom { try await self.change(space, work: work) }
    }

    private func isReplaced(_ space: [UInt8], by file: FileIdentity?) -> Bool {
        self.lastFiles.withLock { files in
            if let last = files[space] { return last != file }
            files[space] = file
            return false
        }
    }

    // MARK: - Room

    /// The size that all entries may have.
    private var limit: Int { min(self.configuration.maximumSize, self.writer.capacity) }

    /// Removes the files that a transaction has made superfluous, and makes room if the tier is too large.
    func finish<Reply>(_ outcome: CacheTransaction.Outcome<Reply>) -> [Reply] {
        self.files.remove(outcome.unused)
        if outcome.size > self.limit, !self.isMakingRoom.exchange(true, ordering: .acquiring) {
            self.makeRoom()
        }
        return outcome.replies
    }

    /// Removes entries, some in each transaction, until the tier has a twentieth of its limit to spare.
    private func makeRoom() {
        let goal = Int64(self.limit / 20 * 19)
        let ids = self.takeUses()
        self.writer.submit { transaction in
            try transaction.note(uses: ids)
            return try transaction.evict(downTo: goal, atMost: CacheTransaction.evictions)
        } completion: { outcome in
            self.files.remove(outcome?.unused ?? [])
            self.evictions.add(outcome?.replies.count ?? 0, ordering: .relaxed)
            if let outcome, outcome.size > goal, !outcome.replies.isEmpty {
                self.makeRoom()
            } else {
                self.isMakingRoom.store(false, ordering: .releasing)
            }
        }
    }

    /// Remembers which entries were read, and writes it from time to time.
    private func note(_ entries: [CacheTransaction.StoredEntry?]) {
        let ids = entries.compactMap { $0?.isUseDue == true ? $0?.id : nil }
        guard !ids.isEmpty else { return }
        let now = ContinuousClock.now
        let isDue = self.uses.withLock { uses in
            uses.ids.formUnion(ids)
            let since = uses.since ?? now
            uses.since = since
            return uses.ids.count >= Self.usesPerWrite || since.duration(to: now) > Self.useDelay
        }
        guard isDue else { return }
        let all = self.takeUses()
        self.writer.submit {
            try $0.note(uses: all)
        } completion: { _ in
        }
    }

    private func takeUses() -> Set<Int64> {
        self.uses.withLock { uses in
            defer { uses = Uses() }
            return uses.ids
        }
    }
}

extension FileCacheTier: TagTrimmingTier {
    package var trimmingEndsUntaggedEntries: Bool { true }

    package func trimTags(in namespace: String, olderThan age: Duration, keepingAtMost count: Int) async throws
        -> Duration?
    {
        let space = Array(namespace.utf8)
        let old = try await self.read(space) { try $0.oldTags(in: space, olderThan: age, keepingAtMost: count) }
        for batch in old.tags.batches {
            try Task.checkCancellation()
            try await self.writer.withRoom { try await self.change(space) { try $0.forget(batch, in: space) } }
        }
        var nextEnd = Duration.zero
        while nextEnd <= .zero {
            try Task.checkCancellation()
            nextEnd = try await self.change(space) { try $0.removeEndedGenerations(atMost: CacheLimits.maximumBatch) }
        }
        return old.next
    }
}

extension FileCacheTier: VolatileTier {
    package func durableTable(insisting: Bool) -> (any DurableTable)? { self.durable }

    package func existingDurableTable() -> (any DurableTable)? { self.durable.exists ? self.durable : nil }
}
