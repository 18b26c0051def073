// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// A row of the source of ``CacheWorkload``.
package struct SourceRow: Sendable, Codable {
    /// The version in the history; 0 for a removal by write-behind.
    package var version: UInt64
    package var isRemoved: Bool
    /// The version of the last `CacheChange`, by which the source ignores older ones.
    package var changeVersion: UInt64 = 0
    /// Whether the row was changed without the writer of the cache.
    package var isDirect = false

    fileprivate func state(of key: String) -> CacheHistoryEvent.Kind {
        .stored(key: key, version: self.version == 0 ? nil : self.version)
    }
}

/// Where the rows of ``CacheWorkload`` are.
package protocol RowStorage: Sendable {
    /// Returns a row; `nil` if it was never written.
    func row(_ key: String) throws -> SourceRow?
    /// Replaces a row.
    func store(_ row: SourceRow, for key: String) throws
    /// Runs a closure unless another process runs one, and returns whether it did.
    func exclusively(_ body: () throws -> Void) throws -> Bool
    /// Does not return if a fault waits for a process to die in a write-through.
    func dieIfDoomed(_ process: Int) async throws
}

extension RowStorage {
    /// The state of the source at the end of a history.
    package func finalEvents(at time: Duration) throws -> [CacheHistoryEvent] {
        try CacheWorkload.keys.compactMap { key in
            try self.row(key).map { CacheHistoryEvent($0.state(of: key), process: nil, time: time...time) }
        }
    }
}

// The source, which is slow and fails from time to time.
extension CacheWorkload: CacheWriter {
    private struct SourceFailure: Error {}

    /// The difference of versions up to which the changes of two processes may get their `CacheChange.version` in the
    /// other order: 5 s.
    private static let overlap: UInt64 = 50_000_000

    /// What a cancelled loader returns: a version that the source never has, and that the history calls refused.
    static let partialValue = 1

    func load(_ keys: [String], context: LoadContext<Int>) async throws -> [String: Int] {
        // A loader may return its stale value, so that has to be as valid as any other read.
        if let stale = context.stale {
            self.recordRead(of: keys[0], value: stale.value, since: self.host.now(), at: .memory)
        }
        var found: [String: Int] = [:]
        for key in keys { found[key] = try self.storage.row(key).flatMap { $0.isRemoved ? nil : Int($0.version) } }
        // A loader knows its tags only at the end.
        defer { context.tags.formUnion(keys.map(Self.tag) + found.values.map { Self.shop(of: UInt64($0)) }) }
        try? await self.host.clock.sleep(for: .milliseconds(self.random(20) == 0 ? self.random(3500) : self.random(20)))
        if Task.isCancelled { return Dictionary(uniqueKeysWithValues: keys.map { ($0, Self.partialValue) }) }
        if self.random(8) == 0 { throw SourceFailure() }
        return found
    }

    /// Commits changes; from time to time it fails or dies, before or after that.
    package func write(_ changes: [CacheChange<String, Int>]) async throws {
        try await self.host.clock.sleep(for: .milliseconds(self.random(20)))
        let isThrough = self.plan.writing == .through
        if self.random(12) == 0 {
            // A removal takes its version from the latest call, so it cannot wait for that.
            if isThrough, changes[0].action != .remove { self.lateCommits.continuation.yield(changes) }
            throw SourceFailure()
        }
        if isThrough, self.random(4) == 0 { try await self.host.clock.sleep(for: .milliseconds(self.random(500))) }
        if isThrough, self.random(4) == 0 { try await self.storage.dieIfDoomed(self.host.process) }
        try await self.commit(changes)
        if isThrough { try await self.storage.dieIfDoomed(self.host.process) }
        if self.random(12) == 0 { throw SourceFailure() }
    }

    /// Commits the changes of failed calls a little later, until no further ones come.
    func keepCommittingLate() async {
        await withDiscardingTaskGroup { group in
            for await changes in self.lateCommits.stream {
                group.addTask {
                    guard (try? await self.sleep(.zero ... .milliseconds(400))) != nil else { return }
                    try? await self.commit(changes)
                }
            }
        }
    }

    /// Writes changes unless the source has newer ones.
    private func commit(_ changes: [CacheChange<String, Int>]) async throws {
        var rejected: [String: any Error] = [:]
        try await self.withSource {
            for change in changes {
                let (row, old) = (self.row(of: change), try self.storage.row(change.key))
                let isNewer = change.version > old?.changeVersion ?? 0
                // The history needs one order. Like a database, the source aborts a concurrent change that has another.
                if self.plan.writing == .through, let old, old.version % 10 != row.version % 10,
                    row.version < old.version + Self.overlap, isNewer != (row.version > old.version)
                {
                    throw SourceFailure()
                }
                if let old, old.isDirect, row.version < old.version || !isNewer { throw SourceFailure() }
                guard isNewer else { continue }
                if self.plan.writing == .behind, !row.isRemoved, row.version / 10 % 32 == 0 {
                    self.record(.rejected(key: change.key, version: row.version))
                    rejected[change.key] = PermanentWriteFailure("the row violates a constraint")
                } else {
                    try self.store(row, for: change.key)
                }
            }
        }
        guard rejected.isEmpty else { throw PartialWriteFailure(rejected) }
    }

    private func row(of change: CacheChange<String, Int>) -> SourceRow {
        if case .set(let value) = change.action {
            return SourceRow(version: UInt64(value.magnitude), isRemoved: false, changeVersion: change.version)
        }
        // A queued removal may be older than the last one of this process, or come from the journal.
        let version = self.plan.writing == .through ? self.removals.withLock { $0[change.key] } : nil
        return SourceRow(version: version ?? 0, isRemoved: true, changeVersion: change.version)
    }

    /// Runs a transaction; the wait does not block a thread, because a stopped process may be in one.
    func withSource(_ body: () throws -> Void) async throws {
        while try !self.storage.exclusively(body) { try await self.host.clock.sleep(for: .milliseconds(1)) }
    }

    func store(_ row: SourceRow, for key: String) throws {
        try self.storage.store(row, for: key)
        self.record(row.state(of: key))
    }
}
