// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem

/// The open and locked file of a journal.
///
/// Its functions block. Call them on one thread at a time, and not in the cooperative thread pool.
final class JournalDisk {
    typealias Step = FileWriteJournal.Step

    /// The maximum size of the file, because opening reads all of it into memory.
    static let maximumSize = 4 << 30
    /// The permissions that would allow other users to replace files in the directory.
    private static let foreignRights = S_IWGRP | S_IWOTH

    private let directory: String
    private let durability: FileWriteJournal.Durability
    private let interrupt: (Step) throws -> Void
    private let limit: Int
    private let lock: FileDescriptor
    private var file: FileDescriptor
    private var id: UInt64
    private var end: Int
    private var index: JournalIndex
    /// The size at which a failed compaction is tried again.
    private var nextCompaction = 0
    /// Whether an error has left the end of the file unknown, so that it has to be replaced before the next record.
    private var isInDoubt = false
    /// The contents when the file was opened.
    private(set) var contents: JournalContents

    private var path: String { self.directory + "/journal" }

    /// Opens a journal, or creates one.
    init(
        _ directory: String,
        durability: FileWriteJournal.Durability,
        limit: Int,
        interrupt: @escaping (Step) throws -> Void
    ) throws {
        do {
            try Self.makeDirectory(directory)
            let lock = try FileDescriptor(opening: directory + "/lock", flags: O_RDWR | O_CREAT)
            guard try lock.tryLock() else {
                throw CacheError(
                    .storage,
                    "another process, or another cache of this one, uses the journal \(directory)"
                )
            }
            // An unfinished compaction.
            unlink(directory + "/journal.new")
            if try FileDescriptor(ifExists: directory + "/journal", flags: O_RDONLY | O_NONBLOCK) == nil {
                let id = UInt64.random(in: .min ... .max)
                _ = try Self.replace(
                    directory,
                    bytes: JournalFormat.head(id: id, highestVersion: 0),
                    interrupt: interrupt
                )
            }
            let path = directory + "/journal"
            let file = try FileDescriptor(opening: path, flags: O_RDWR | O_APPEND)
            let bytes = try file.readAll(limit: limit)
            guard bytes.count <= limit else {
                throw CacheError(.storage, "\(path) exceeds the limit of \(limit) bytes")
            }
            let found = try JournalFormat.contents(bytes)
            if found.end < bytes.count {
                do throws(FileError) {
                    try file.truncate(to: found.end)
                    try file.flush()
                } catch {
                    throw error.reworded(to: "repair the end of")
                }
            }
            var index = JournalIndex(highestVersion: found.highestVersion)
            var changes: [UInt64: JournalRecord] = [:]
            for line in found.lines {
                index.add(line.record, offset: line.offset, length: line.length)
                if line.record.kind == .set || line.record.kind == .remove {
                    changes[line.record.version] = line.record
                }
            }
            (self.directory, self.durability, self.interrupt) = (directory, durability, interrupt)
            self.limit = limit
            self.lock = lock
            self.file = file
            (self.id, self.end, self.index) = (found.id, found.end, index)
            self.contents = JournalContents(
                changes: index.entries.keys.sorted().compactMap { changes[$0] },
                parked: Set(index.entries.filter(\.value.isParked).keys),
                highestVersion: index.highestVersion,
                tornBytes: bytes.count - found.end
            )
        } catch let fault as JournalFormat.Fault {
            throw Self.error(fault, path: directory + "/journal")
        } catch let error as FileError {
            throw Self.storage(error, what: "open \(directory)")
        }
    }

    private static func error(_ fault: JournalFormat.Fault, path: String) -> CacheError {
        switch fault {
        case .foreign: CacheError(.storage, "\(path) is not a journal that this program can read; it was not changed")
        case .damaged(let offset):
            CacheError(
                .storage,
                "\(path) is damaged at byte \(offset), before complete records; it was not changed. Restore it, or "
                    + "move it away and lose its changes"
            )
        }
    }

    private static func makeDirectory(_ directory: String) throws {
        let isNew = mkdir(directory, 0o700) == 0
        guard isNew || errno == EEXIST else { throw FileError(to: "make", path: directory) }
        var info = stat()
        guard lstat(directory, &info) == 0 else { throw FileError(to: "look at", path: directory) }
        guard info.st_mode & S_IFMT == S_IFDIR else { throw CacheError(.storage, "\(directory) is not a directory") }
        guard info.st_uid == geteuid(), info.st_mode & Self.foreignRights == 0 else {
            throw CacheError(
                .storage,
                "\(directory) can be changed by other users; make this user its owner, and set mode 0700"
            )
        }
    }

    // MARK: - Adding

    /// Appends all records or none.
    ///
    /// If the file would become too long to be read again, it is compacted first.
    func add(_ records: [JournalRecord]) throws {
        let length = records.reduce(0) { $0 + JournalFormat.length(of: $1) }
        // Records that settle changes need room even when there is none for new changes.
        let isChange = records.contains { $0.kind == .set || $0.kind == .remove }
        let limit = isChange ? self.limit - self.limit / 16 : self.limit
        if self.isInDoubt || self.end + length > limit && self.index.liveBytes + length <= limit {
            do {
                try self.compact()
            } catch {
                throw Self.storage(error, what: "compact \(self.path)")
            }
        }
        guard self.end + length <= limit else {
            throw CacheError(.storage, "\(self.path) is full; the limit is \(limit) bytes of changes")
        }
        var bytes: [UInt8] = []
        var lines: [(offset: Int, length: Int)] = []
        for record in records {
            let one = JournalFormat.bytes(of: record, id: self.id, offset: self.end + bytes.count)
            lines.append((self.end + bytes.count, one.count))
            bytes.append(contentsOf: one)
        }
        do {
            try self.file.write(bytes.prefix(bytes.count / 2))
            try self.interrupt(.torn)
            try self.file.write(bytes.dropFirst(bytes.count / 2))
            try self.interrupt(.written)
        } catch {
            let failure = Self.storage(error, what: "add to \(self.path)")
            // Later records must not follow an incomplete one.
            if (try? self.file.truncate(to: self.end)) == nil { self.replaceFileInDoubt() }
            throw failure
        }
        do {
            if self.durability == .powerCut { try self.file.flush() }
            try self.interrupt(.synced)
        } catch {
            // After a failed flush it is unknown which bytes are on the disk, and a later flush would not report it.
            try? self.file.truncate(to: self.end)
            self.replaceFileInDoubt()
            throw Self.storage(error, what: "flush \(self.path)")
        }
        self.end += bytes.count
        for (record, line) in zip(records, lines) { self.index.add(record, offset: line.offset, length: line.length) }
    }

    /// Replaces a file that may have records that were refused; ``add(_:)`` tries again if that fails.
    private func replaceFileInDoubt() {
        self.isInDoubt = true
        try? self.compact()
    }

    private static func storage(_ error: any Error, what: String) -> CacheError {
        if let error = error as? CacheError { return error }
        let cause = (error as? FileError).map { LockError($0) } ?? error as? LockError
        return CacheError(.storage, cause?.message ?? "cannot \(what)", underlying: cause ?? error)
    }

    // MARK: - Compaction

    /// Removes obsolete records when they are most of the file.
    ///
    /// After a failure the old file stays in use, and the next attempt is made when its size has doubled.
    ///
    /// - Returns: The error of a failed compaction.
    func compactIfNeeded() -> CacheError? {
        let isDue = self.end >= self.nextCompaction && self.index.wantsCompaction(self.end)
        guard !self.isInDoubt, isDue else { return nil }
        do {
            try self.compact()
            self.nextCompaction = 0
            return nil
        } catch {
            self.nextCompaction = 2 * self.end
            return Self.storage(error, what: "compact \(self.path)")
        }
    }

    private func compact() throws {
        let id = UInt64.random(in: .min ... .max)
        var index = JournalIndex(highestVersion: self.index.highestVersion)
        var bytes = JournalFormat.head(id: id, highestVersion: self.index.highestVersion)
        for (version, entry) in self.index.entries.sorted(by: { $0.key < $1.key }) {
            var records = [try self.record(version, entry: entry)]
            if entry.isParked { records.append(JournalRecord(.parked, version: version)) }
            for record in records {
                let one = JournalFormat.bytes(of: record, id: id, offset: bytes.count)
                index.add(record, offset: bytes.count, length: one.count)
                bytes += one
            }
        }
        // The new file is opened before it replaces the old one, which must not be written after that.
        self.file = try Self.replace(self.directory, bytes: bytes, interrupt: self.interrupt)
        (self.id, self.end, self.index) = (id, bytes.count, index)
        self.isInDoubt = false
    }

    /// Reads a record that is not obsolete.
    private func record(_ version: UInt64, entry: JournalIndex.Entry) throws -> JournalRecord {
        let bytes = try self.file.read(count: entry.length, at: entry.offset)
        guard let record = JournalFormat.record(bytes, id: self.id, offset: entry.offset), record.version == version
        else {
            throw CacheError(.storage, "\(self.path) is damaged at byte \(entry.offset)")
        }
        return record
    }

    /// Replaces the file of the journal by a new one.
    private static func replace(
        _ directory: String,
        bytes: [UInt8],
        interrupt: (Step) throws -> Void
    ) throws -> FileDescriptor {
        let (path, draft) = (directory + "/journal", directory + "/journal.new")
        // The lock of the directory is held, so no other process is writing a draft.
        unlink(draft)
        let replacement = try FileReplacement(of: path, draft: draft)
        FileOwnership(for: path)?.give(to: replacement.file.rawValue)
        try replacement.file.write(bytes.prefix(bytes.count / 2))
        try interrupt(.drafted)
        try replacement.file.write(bytes.dropFirst(bytes.count / 2))
        try replacement.file.flush()
        try interrupt(.flushed)
        let file = try replacement.commit()
        // The new file is the journal now, even if the directory entry is not flushed.
        try? interrupt(.renamed)
        try? FileReplacement.flushDirectory(of: path)
        return file
    }
}

/// The records of a journal that are not obsolete, and their positions.
struct JournalIndex: Sendable {
    /// A change that is not settled.
    struct Entry: Sendable {
        let key: String
        let offset: Int
        let length: Int
        var isParked = false
    }

    /// The minimum size of a file that is compacted, in bytes.
    static let smallestCompaction = 1 << 20

    /// The changes that are not settled, by version.
    private(set) var entries: [UInt64: Entry] = [:]
    /// The last version of each key.
    ///
    /// Keys are compared by bytes.
    private var versions: [[UInt8]: UInt64] = [:]
    /// The highest version that the journal ever had.
    private(set) var highestVersion: UInt64
    /// The total length of the records that are not obsolete, in bytes.
    private(set) var liveBytes = 0

    /// Creates an empty index.
    init(highestVersion: UInt64 = 0) { self.highestVersion = highestVersion }

    /// Adds a record.
    mutating func add(_ record: JournalRecord, offset: Int, length: Int) {
        switch record.kind {
        case .set, .remove:
            self.highestVersion = max(self.highestVersion, record.version)
            // The change with the highest version counts, whatever its position.
            let key = Array(record.key.utf8)
            if let old = self.versions[key] {
                guard old <= record.version else { return }
                self.drop(old)
            }
            self.entries[record.version] = Entry(key: record.key, offset: offset, length: length)
            self.versions[key] = record.version
            self.liveBytes += length
        case .settled: self.drop(record.version)
        case .parked: self.entries[record.version]?.isParked = true
        }
    }

    private mutating func drop(_ version: UInt64) {
        guard let entry = self.entries.removeValue(forKey: version) else { return }
        self.liveBytes -= entry.length
        let key = Array(entry.key.utf8)
        if self.versions[key] == version { self.versions[key] = nil }
    }

    /// Whether a file of a size should be compacted.
    func wantsCompaction(_ size: Int) -> Bool {
        size >= Self.smallestCompaction && self.liveBytes < size / 2
    }
}
