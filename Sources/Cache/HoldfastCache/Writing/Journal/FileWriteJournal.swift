// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import Synchronization

/// A journal in a file.
///
/// Records are appended, and the file is compacted when most of it is obsolete.
///
/// The directory has mode 0700 and its files 0600; symbolic links are not followed. It is locked with `flock(2)` while
/// it is open, so that no other process writes to it. Do not use a network file system, whose locks and writes are less
/// reliable. Opening the journal cuts off a last record that is incomplete after a crash or power failure. Any other
/// damage is an error with its position, and the file is not changed.
///
/// File operations run on a dispatch queue of the journal and never block the cooperative thread pool. Records that are
/// added during a write go to the disk together.
///
/// Other users must not be able to write to the directory. The journal holds at most 4 GiB of changes, with keys of
/// 1,024 bytes and values of 8 MiB. Values are encrypted as in the tier and never compressed. The cache can be renamed.
///
/// While an open journal fails, writes throw `storage`. The failure is reported as `journalFailed`, and the journal is
/// tried again every second.
public final class FileWriteJournal: WriteJournal {
    /// The failures that a record survives.
    public enum Durability: Sendable, Hashable {
        /// The end of the process, but not of the machine.
        case processEnd
        /// A power failure too: each call waits for the disk (`fsync(2)`, or `F_FULLFSYNC` on macOS).
        case powerCut
    }

    /// A step of a write or compaction, where tests simulate crashes and full disks.
    package enum Step: String, Sendable, CaseIterable {
        /// Half of the new records are written.
        case torn
        /// The new records are written.
        case written
        /// The new records are flushed.
        case synced
        /// Half of the compacted file is written.
        case drafted
        /// The compacted file is written and flushed.
        case flushed
        /// The compacted file has replaced the old one.
        case renamed
    }

    private struct Addition: Sendable {
        let records: [JournalRecord]
        let continuation: CheckedContinuation<Void, any Error>
    }

    /// The directory.
    public let directory: String
    private let durability: Durability
    private let interrupt: @Sendable (Step) throws -> Void
    private let limit: Int
    private let queue = DispatchQueue(label: "holdfast.write-journal")
    private let additions = Mutex<[Addition]>([])
    private let listeners = Mutex<[@Sendable (CacheError) -> Void]>([])
    /// Used on the dispatch queue only, so that no thread waits for it.
    private let disk = Mutex<JournalDisk?>(nil)

    /// Creates a journal without accessing the disk.
    ///
    /// - Parameters:
    ///   - directory: The directory. It is created if it does not exist; its parent must exist.
    ///   - durability: The failures that a record survives.
    public convenience init(directory: String, durability: Durability = .powerCut) {
        self.init(directory: directory, durability: durability, interrupt: { _ in })
    }

    /// Creates a journal that calls `interrupt` at each step, and has a maximum length.
    package init(
        directory: String,
        durability: Durability = .powerCut,
        limit: Int? = nil,
        interrupt: @escaping @Sendable (Step) throws -> Void
    ) {
        self.directory = directory
        self.durability = durability
        self.interrupt = interrupt
        self.limit = limit ?? JournalDisk.maximumSize
    }

    /// Locks the directory and reads the journal.
    ///
    /// - Returns: The changes that are not settled.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/storage`` when another process uses the journal, a system
    ///   call fails, or the file is damaged. The file has not changed then.
    @concurrent
    public func open() async throws -> JournalContents {
        try await withCheckedThrowingContinuation { continuation in
            self.queue.async {
                continuation.resume(
                    with: Result {
                        try self.disk.withLock { disk in
                            guard disk == nil else {
                                throw CacheError(.storage, "the journal \(self.directory) is open already")
                            }
                            let opened = try JournalDisk(
                                self.directory,
                                durability: self.durability,
                                limit: self.limit,
                                interrupt: self.interrupt
                            )
                            let contents = opened.contents
                            disk = opened
                            return contents
                        }
                    }
                )
            }
        }
    }

    /// Appends records.
    ///
    /// Cancellation of the caller does not interrupt it.
    ///
    /// - Parameter records: The records.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/storage`` when the disk is full or fails, or the file has 4
    ///   GiB of changes that are not settled. None of the records counts then.
    @concurrent
    public func append(_ records: [JournalRecord]) async throws {
        try await withCheckedThrowingContinuation { continuation in
            self.additions.withLock { $0.append(Addition(records: records, continuation: continuation)) }
            self.queue.async { self.addNow() }
        }
    }

    /// Reports failed compactions, after which the file keeps growing.
    ///
    /// - Parameter listener: Called on the queue of the journal; must return soon.
    public func watch(_ listener: @escaping @Sendable (CacheError) -> Void) {
        self.listeners.withLock { $0.append(listener) }
    }

    /// Closes and unlocks the journal.
    @concurrent
    public func close() async {
        await withCheckedContinuation { continuation in
            self.queue.async {
                self.disk.withLock { $0 = nil }
                continuation.resume()
            }
        }
    }

    /// Appends all records that wait.
    private func addNow() {
        let additions = self.additions.withLock { additions in
            defer { additions = [] }
            return additions
        }
        // An earlier call may have appended them.
        guard !additions.isEmpty else { return }
        let together = self.add(additions.flatMap(\.records))
        for addition in additions {
            // Records that do not fit together may fit one by one.
            let isAlone = additions.count == 1
            let result = (try? together.get()) != nil || isAlone ? together : self.add(addition.records)
            addition.continuation.resume(with: result)
        }
        guard let failure = self.disk.withLock({ $0?.compactIfNeeded() }) else { return }
        for listener in self.listeners.withLock({ $0 }) { listener(failure) }
    }

    private func add(_ records: [JournalRecord]) -> Result<Void, any Error> {
        Result {
            try self.disk.withLock { disk in
                guard let disk else { throw CacheError(.storage, "the journal \(self.directory) is not open") }
                try disk.add(records)
            }
        }
    }
}
