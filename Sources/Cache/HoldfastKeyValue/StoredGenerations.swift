// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers
import Synchronization

/// The generations of all namespaces in a key-value store.
///
/// Each read of entries also reads the generation table of their namespace, so the table has only the most recent tags.
/// The others are in an archive, which a process reads once after each change, or in the server's ``TagArchive``.
/// The server may lose either item:
///
/// - A new table has another epoch, which ends all entries. A process that knew the old one may still have loads in
///   flight, and invalidates everything once more.
/// - Without the archive, every tag has the highest generation that was moved there.
///
/// A process that finds older data on the server than it has seen also invalidates everything.
final class StoredGenerations: Sendable {
    /// An item with a generation table: the time of its write (8 bytes), and the table with the seconds since 1970 as
    /// TTLs.
    struct Record: Sendable {
        /// Stands for 1970, because a table counts in instants.
        private static let origin = ContinuousClock.now

        var table: GenerationTable
        var writtenAt: UInt64

        init(_ table: GenerationTable, at now: ServerTime) {
            self.table = table
            self.writtenAt = now.earliest
        }

        init?(_ value: ArraySlice<UInt8>) {
            var reader = ByteReader(value)
            guard let time = reader.number(8), let table = GenerationTable(reader.rest, age: 0, now: Self.origin) else {
                return nil
            }
            (self.table, self.writtenAt) = (table, time)
        }

        var encoded: [UInt8] {
            var bytes: [UInt8] = []
            bytes.append(self.writtenAt, width: 8)
            return bytes + self.table.encoded(now: Self.origin)
        }

        static func instant(of time: ServerTime) -> ContinuousClock.Instant {
            self.origin.advanced(by: .microseconds(time.earliest))
        }
    }

    /// The result of ``read(_:with:at:by:)``.
    struct Reading: Sendable {
        fileprivate let record: Record
        fileprivate let item: KeyValueItem
        /// The other items.
        var items: [KeyValueItem]
        /// Whether the table was the same before the call, so that it is not newer than the items.
        let wasKnown: Bool

        var table: GenerationTable { self.record.table }
        var tableRevision: [UInt8]? { self.item.revision }
    }

    /// The number of tags above which they are moved to the archive.
    private static let recentTags = 16
    /// How often a table is written again while entries are, so that it expires and is evicted after them.
    private static let refreshInterval: Duration = .seconds(60)

    private let store: any KeyValueStore
    private let pauses: any LeaseClock
    /// The newest tables and archives that this process has read, by the names of their items.
    private let known = Mutex<[String: GenerationTable]>([:])
    /// The rollbacks of the store that each table covers, by the name of its item.
    private let covered = Mutex<[String: Int]>([:])

    init(in store: any KeyValueStore, pauses: any LeaseClock) { (self.store, self.pauses) = (store, pauses) }

    /// Reads the table of a namespace and other items, usually in one round trip.
    func read(_ namespace: String, with names: [String] = [], at now: ServerTime, by get: KeyValueTier.Get? = nil)
        async throws -> Reading
    {
        let name = ItemName(.generations, in: namespace).text
        return try await untilSwapped(on: self.pauses) { () -> Reading? in
            let before = self.known.withLock { $0[name] }
            var items = try await (get ?? self.store.get)(names + [name])
            let item = items.removeLast()
            let restoredAt = self.store.restoredAt
            let record = Record(item.value).flatMap { $0.table.epoch >= restoredAt ? $0 : nil }
            let rollbacks = self.store.rollbacks
            let isCovered = rollbacks <= self.covered.withLock { $0[name] ?? 0 }
            if let record, isCovered, record.table.includes(before) {
                self.remember(record.table, as: name)
                return Reading(
                    record: record,
                    item: item,
                    items: items,
                    wasKnown: record.table.current == before?.current
                )
            }
            var table =
                record?.table ?? GenerationTable(epoch: max(now.earliest, restoredAt), isFirst: item.revision == nil)
            if before != nil || !isCovered { table.invalidateAll(above: before?.current ?? 0) }
            if try await self.replace(item, with: table, at: now), !isCovered {
                self.covered.withLock { $0[name] = rollbacks }
            }
            return nil
        }
    }

    /// Writes a table again if that is due.
    func refresh(_ reading: Reading, at now: ServerTime) async throws {
        guard now.earliest > reading.record.writtenAt &+ Self.refreshInterval.microseconds else { return }
        _ = try await self.replace(reading.item, with: reading.table, at: now)
    }

    /// Adds invalidations with one write of the table, and returns their generations.
    func add(_ batch: [Invalidation], in namespace: String, at now: ServerTime) async throws -> [UInt64] {
        try await untilSwapped(on: self.pauses) { () -> [UInt64]? in
            guard let (generations, table) = try await self.attempt(batch, in: namespace, at: now) else { return nil }
            // Each read fetches the table. Its tags can move only now, because the archive must have no generation
            // that the table never had. If this fails, the next invalidation moves them.
            if table.tagCount > Self.recentTags { _ = try? await self.attempt([], in: namespace, at: now) }
            return generations
        }
    }

    /// Makes room in a table and adds invalidations; `nil` if another process has changed it meanwhile.
    private func attempt(_ batch: [Invalidation], in namespace: String, at now: ServerTime) async throws
        -> (generations: [UInt64], table: GenerationTable)?
    {
        let reading = try await self.read(namespace, at: now)
        var table = reading.table
        if table.tagCount > 0, table.tagCount + batch.count > Self.recentTags {
            guard let emptied = try await self.makeRoom(in: table, of: namespace, at: now) else { return nil }
            table = emptied
        }
        let generations = table.add(batch, now: Record.instant(of: now))
        guard try await self.replace(reading.item, with: table, at: now) else { return nil }
        self.remember(table, as: reading.item.name)
        return (generations, table)
    }

    /// Returns the generations of tags.
    func generations(of tags: [String], in namespace: String, at now: ServerTime) async throws -> [UInt64] {
        let table = try await self.read(namespace, at: now).table
        let needsArchive = table.otherTags > 0 && !tags.allSatisfy(table.lists)
        if needsArchive,
            let archived = try await self.store.tagArchive?.archivedTags(tags.map(GenerationTable.hash), in: namespace)?
                .generations(completing: table)
        {
            return tags.map { table.generation(of: $0, besides: archived) ?? table.otherTags }
        }
        let archive = needsArchive ? try await self.archive(of: table, in: namespace) : nil
        return tags.map { (table.lists($0) ? table : archive ?? table).generation(of: $0) }
    }

    private func archive(of table: GenerationTable, in namespace: String) async throws -> GenerationTable? {
        let name = ItemName(.tags, in: namespace).text
        if let known = self.known.withLock({ $0[name] }), known.isArchive(of: table) { return known }
        guard let archive = Record(try await self.store.get([name])[0].value)?.table, archive.isArchive(of: table)
        else {
            return nil
        }
        self.known.withLock { $0[name] = archive }
        return archive
    }

    /// Moves the tags of a table to the archive; `nil` if another process has changed that meanwhile.
    private func makeRoom(in table: GenerationTable, of namespace: String, at now: ServerTime) async throws
        -> GenerationTable?
    {
        var table = table
        guard self.store.tagArchive == nil else {
            table.removeTags()
            return table
        }
        let item = try await self.store.get([ItemName(.tags, in: namespace).text])[0]
        let archive = table.moveTags(to: Record(item.value)?.table, now: Record.instant(of: now))
        return try await self.replace(item, with: archive, at: now) ? table : nil
    }

    /// Needs no reservation: a table that is created late is like one that is created after a loss.
    private func replace(_ item: KeyValueItem, with table: GenerationTable, at now: ServerTime) async throws -> Bool {
        let swap = KeyValueSwap(item: item, value: Record(table, at: now).encoded, timeToLive: CacheLimits.markLife)
        return try await self.store.swap([swap]) == [true]
    }

    private func remember(_ table: GenerationTable, as name: String) {
        self.known.withLock { if table.includes($0[name]) { $0[name] = table } }
    }
}

extension GenerationTable {
    /// Whether the table invalidates all that an earlier one did, and all that may have been invalidated since.
    fileprivate func includes(_ earlier: GenerationTable?) -> Bool {
        guard let earlier else { return true }
        return self.epoch == earlier.epoch ? self.current >= earlier.current : self.all > earlier.current
    }
}
