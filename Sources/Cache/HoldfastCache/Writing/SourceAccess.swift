// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// The writer of a cache as its ``CacheCore`` sees it.
protocol CacheSource: Sendable {
    var versions: ChangeVersions { get }
    /// How long an old value may outlive the commit of a change for which its caller waits.
    var loadLease: Duration { get }

    /// The state of a key that waits in the queue of write-behind.
    func queuedWrite(of key: BoxedKey) -> BoxedContent?
    /// Returns a change of a key that is in a journal, or waits until none is ahead of the source; see ``WriteBehind``.
    func lastJournalledChange(of key: BoxedKey, until deadline: Int64) async throws -> BoxedContent?
    /// Whether the tier has missed a change in the journal of a process.
    func isTierBehindJournals() async throws -> Bool

    var journalError: (any Error)? { get }
    var writerError: (any Error)? { get }
    var recentAttempts: [String: RecentCalls] { get }
    var deadLetters: [(key: BoxedKey, error: (any Error)?)] { get }
    func addFigures(to statistics: inout CacheStatistics)

    /// Writes queued changes to the source without waiting for more, and accepts no new ones.
    func beginDrain()
    /// Waits until all changes are written, or until a time.
    func drained(by time: Int64) async
}

/// The writer of a cache, and the order of its changes.
final class SourceAccess<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    let memory: TypedMemory<Key, Value>
    let writer: any CacheWriter<Key, Value>
    /// Allows one change of a key at a time, so that source and cache get the same last value.
    let keyLocks = KeyedLock<Key>()
    /// The queue of write-behind; `nil` for write-through.
    let behind: WriteBehind<Key, Value>?
    /// The changes that wait for their turn in write-behind without a journal; `nil` in the other modes.
    let merged: MergedWrites<Key, Value>?
    let versions: ChangeVersions
    let loadLease: Duration

    init?(
        _ configuration: CacheConfiguration<Key, Value>,
        name: String,
        memory: TypedMemory<Key, Value>,
        service: CacheService
    ) {
        guard let writing = configuration.writing else { return nil }
        self.memory = memory
        self.loadLease = configuration.loadLease
        self.writer = writing.writer
        switch writing.mode {
        case .through:
            self.behind = nil
            self.merged = nil
        case .behind(let options, var access):
            access?.cache = name
            access?.packing = ValuePacking(configuration)
            self.merged = access == nil ? MergedWrites() : nil
            self.behind = WriteBehind(
                name,
                writing: writing,
                options: options,
                journal: access.map { ChangeJournal($0, service: service) },
                memory: memory,
                service: service
            )
        }
        self.versions = self.behind?.versions ?? ChangeVersions(first: writing.firstVersion, in: service)
    }

    /// The queue whose callers do not wait for the source; `nil` without a journal.
    var journalled: WriteBehind<Key, Value>? { self.merged == nil ? self.behind : nil }
}

extension SourceAccess: CacheSource {
    func queuedWrite(of key: BoxedKey) -> BoxedContent? { self.journalled?.queuedWrite(of: key) }

    func lastJournalledChange(of key: BoxedKey, until deadline: Int64) async throws -> BoxedContent? {
        try await self.journalled?.lastChange(of: key, until: deadline)
    }

    func isTierBehindJournals() async throws -> Bool { try await self.journalled?.isTierStale() ?? false }

    var journalError: (any Error)? { self.behind?.journalError }
    var writerError: (any Error)? { self.behind?.writerError }
    var recentAttempts: [String: RecentCalls] { self.behind?.attempts.recent ?? [:] }

    var deadLetters: [(key: BoxedKey, error: (any Error)?)] {
        self.behind?.letters().map { (self.memory.box($0.change.key), $0.error) } ?? []
    }

    func addFigures(to statistics: inout CacheStatistics) {
        guard let behind = self.behind else { return }
        let (counts, pending, dead) = behind.state.withLock {
            ($0.queue.counts, $0.queue.count + $0.reserved, $0.queue.letters.count)
        }
        statistics.writes &+= counts.written
        statistics.writeFailures &+= counts.failures
        statistics.writeRetries = counts.retries
        statistics.coalescedWrites = counts.coalesced
        statistics.parkedWrites = behind.journal == nil ? 0 : counts.parked
        statistics.pendingWrites = pending
        statistics.deadLetters = dead
    }

    func beginDrain() { self.behind?.beginDrain() }

    func drained(by time: Int64) async { await self.behind?.drained(by: time) }
}
