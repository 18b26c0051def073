// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// The journal of one cache while its service runs: which changes it has, and which records it still lacks.
final class ChangeJournal<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// The last change of a key.
    private struct Entry: Sendable {
        /// The record; with its payload only while it is unreadable.
        var record: JournalRecord
        /// `nil` while the change is unreadable.
        var action: CacheAction<Value>?
        /// The form of the stored value; `nil` for a removal.
        var form: [UInt8]?
        var isParked = false
        /// Whether a refused change may have replaced the record.
        var isInDoubt = false

        init(_ record: JournalRecord, action: CacheAction<Value>?, isParked: Bool = false) {
            self.record = action == nil ? record : JournalRecord(record.kind, version: record.version, key: record.key)
            self.action = action
            self.form = record.kind == .set ? JournalAccess<Key, Value>.form(of: record.payload) : nil
            self.isParked = isParked
        }

        /// Whether the record has to be written again.
        func isOutdated(by form: [UInt8]?) -> Bool {
            self.isInDoubt || self.action != nil && self.form != nil && self.form != form
        }
    }

    private struct State: Sendable {
        var entries: [Key: Entry] = [:]
        /// The keys whose changes are unreadable.
        var unreadable: Set<Key> = []
        /// The number of changes whose strings cannot be converted to keys.
        var foreign = 0
        /// Records that settle or park changes and are not stored yet, in order.
        var statusRecords: [JournalRecord] = []
        /// The form that all readable values have; `nil` if some may have another one.
        var form: [UInt8]?
        /// The error of the last call of the journal.
        var error: (any Error)?

        /// Makes an entry the last change of its key.
        mutating func replace(_ key: Key, with entry: Entry) {
            // A journal compares bytes, and equal keys can have different ones.
            if let old = self.entries[key]?.record, !old.key.utf8.elementsEqual(entry.record.key.utf8) {
                self.statusRecords.append(JournalRecord(.settled, version: old.version))
            }
            self.entries[key] = entry
            if entry.action == nil { self.unreadable.insert(key) } else { self.unreadable.remove(key) }
            if entry.isOutdated(by: self.form) { self.form = nil }
        }
    }

    private let access: JournalAccess<Key, Value>
    private let service: CacheService
    private let state = Mutex(State())
    /// Keeps a record that is written again from following a newer one of its key.
    private let locks = KeyedLock<Key>()

    init(_ access: JournalAccess<Key, Value>, service: CacheService) {
        self.access = access
        self.service = service
    }

    /// Why the journal does not work now, or that it has unreadable changes.
    var error: (any Error)? {
        if let error = self.state.withLock({ $0.error }) { return error }
        let count = self.unreadableCount
        guard count > 0 else { return nil }
        return CacheError(.storage, "the journal of \(self.access.cache) has \(count) changes that cannot be read")
    }

    /// The number of changes that this program cannot read now.
    var unreadableCount: Int { self.state.withLock { $0.unreadable.count + $0.foreign } }

    /// The keys whose changes this program cannot read now, with their versions.
    var unreadable: [Key: UInt64] {
        self.state.withLock { state in
            state.unreadable.reduce(into: [:]) { $0[$1] = state.entries[$1]?.record.version }
        }
    }

    /// Whether the keys that encrypt values can change while the service runs.
    var isEncrypted: Bool { self.access.packing.hasKeys }

    // MARK: - Reading

    /// Opens the journal.
    ///
    /// Its changes count as unreadable until ``read(into:)``.
    ///
    /// - Returns: The highest version that it ever had.
    func open() async throws -> UInt64 {
        let name = self.access.cache
        self.access.journal.watch { [weak service = self.service] error in
            service?.observe(.journalNotShortened(cache: name, error: error))
        }
        let contents = try await self.access.journal.open()
        guard contents.highestVersion <= CacheLimits.highestVersion else {
            throw CacheError(.storage, "the journal of \(name) has a version above the limit")
        }
        for record in contents.changes {
            let entry = Entry(record, action: nil, isParked: contents.parked.contains(record.version))
            let key = self.access.key(record.key)
            self.state.withLock { if let key { $0.replace(key, with: entry) } else { $0.foreign += 1 } }
        }
        if contents.tornBytes > 0 { self.service.observe(.journalTorn(cache: name, bytes: contents.tornBytes)) }
        return contents.highestVersion
    }

    /// Decodes the changes that were unreadable so far, and reports those that still are.
    ///
    /// - Parameter restore: Takes a change, and whether it is a dead letter. No newer change of the key is added
    ///   before it returns.
    /// - Returns: The keys of the decoded changes.
    func read(into restore: (CacheChange<Key, Value>, Bool) -> Void) -> [Key] {
        var keys: [Key] = []
        for (key, version) in self.unreadable.sorted(by: { $0.value < $1.value }) {
            guard let entry = self.state.withLock({ $0.entries[key] }), entry.action == nil,
                let action = self.access.action(of: entry.record)
            else { continue }
            self.state.withLock { state in
                guard state.unreadable.contains(key) else { return }
                state.replace(key, with: Entry(entry.record, action: action, isParked: entry.isParked))
                state.entries[key]?.isInDoubt = entry.isInDoubt
                restore(CacheChange(key: key, action: action, version: version), entry.isParked)
                keys.append(key)
            }
        }
        let count = self.unreadableCount
        if count > 0 { self.service.observe(.journalUnreadable(cache: self.access.cache, count: count)) }
        return keys
    }

    /// Stops trying to decode the unreadable changes of keys.
    ///
    /// - Returns: Their versions.
    func giveUp(_ keys: [Key]) -> [Key: UInt64] {
        self.state.withLock { state in
            let given = keys.filter { state.unreadable.remove($0) != nil }
            return given.reduce(into: [:]) { $0[$1] = state.entries[$1]?.record.version }
        }
    }

    // MARK: - Writing

    /// Stores a change.
    ///
    /// - Throws: The error of the encoding or of the journal. ``flush()`` then makes sure that the change never counts.
    func add(_ action: CacheAction<Value>, for key: Key, version: UInt64) async throws {
        let record = try self.access.record(action, for: self.access.text(key), version: version)
        try await self.locks.withLock(for: [key]) {
            do {
                try await self.append([record])
            } catch {
                // Only this error promises that nothing was stored. One record detects the end of the outage.
                let isCertain = (error as? CacheError)?.code == .storage
                self.state.withLock { state in
                    if !isCertain || state.statusRecords.isEmpty {
                        state.statusRecords.append(JournalRecord(.settled, version: version))
                    }
                    guard !isCertain else { return }
                    state.entries[key]?.isInDoubt = true
                    state.form = nil
                }
                throw error
            }
            self.state.withLock { $0.replace(key, with: Entry(record, action: action)) }
        }
    }

    /// Notes that a change is settled or a dead letter; ``flush()`` stores that.
    func mark(_ key: Key, version: UInt64, as kind: JournalRecord.Kind) {
        self.state.withLock { state in
            state.statusRecords.append(JournalRecord(kind, version: version))
            guard state.entries[key]?.record.version == version else { return }
            if kind == .settled { state.entries[key] = nil } else { state.entries[key]?.isParked = true }
        }
    }

    /// Stores the status records, and writes values again that the next run might not be able to read.
    ///
    /// Calls must not overlap. The next call repeats what has failed.
    func flush() async throws {
        let statusRecords = self.state.withLock { $0.statusRecords }
        if !statusRecords.isEmpty { try await self.append(statusRecords) }
        self.state.withLock { $0.statusRecords.removeFirst(statusRecords.count) }
        do {
            try await self.rewriteOutdated()
        } catch {
            self.state.withLock { $0.form = nil }
            throw error
        }
    }

    private func rewriteOutdated() async throws {
        let form = try await self.reporting { try self.access.currentForm() }
        let keys = self.state.withLock { state -> [Key] in
            guard state.form != form else { return [] }
            state.form = form
            return state.entries.filter { $0.value.isOutdated(by: form) }.map(\.key)
        }
        // Records that are appended at the same time share a write to the disk.
        for batch in keys.batches {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for key in batch {
                    group.addTask { try await self.locks.withLock(for: [key]) { try await self.rewrite(key) } }
                }
                try await group.waitForAll()
            }
        }
        self.state.withLock { if $0.statusRecords.isEmpty { $0.error = nil } }
    }

    private func rewrite(_ key: Key) async throws {
        guard let entry = self.state.withLock({ $0.entries[key] }) else { return }
        let old = entry.record
        let record = try await self.reporting {
            try entry.action.map { try self.access.record($0, for: old.key, version: old.version) } ?? old
        }
        try await self.append([record] + (entry.isParked ? [JournalRecord(.parked, version: old.version)] : []))
        self.state.withLock { state in
            state.entries[key]?.form = Entry(record, action: entry.action).form
            state.entries[key]?.isInDoubt = false
        }
    }

    private func append(_ records: [JournalRecord]) async throws {
        try await self.reporting { try await self.access.journal.append(records) }
    }

    /// Reports the error of a step, unless it is a cancellation.
    private func reporting<Result>(_ step: () async throws -> Result) async throws -> Result {
        do {
            return try await step()
        } catch let error where !(error is CancellationError) {
            self.state.withLock { $0.error = error }
            self.service.observe(.journalFailed(cache: self.access.cache, error: error))
            throw error
        }
    }

    /// Closes the journal.
    func close() async { await self.access.journal.close() }
}
