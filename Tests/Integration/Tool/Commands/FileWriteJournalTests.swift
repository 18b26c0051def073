// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastCache

private let records = [
    JournalRecord(.set, version: 1, key: "a", payload: [1, 2, 3]),
    JournalRecord(.set, version: 2, key: "b", payload: []),
    JournalRecord(.remove, version: 3, key: "ä/c"),
    JournalRecord(.settled, version: 1),
    JournalRecord(.set, version: 4, key: "b", payload: Array(repeating: 0xA7, count: 40)),
    JournalRecord(.parked, version: 3),
]

private struct NoRoom: Error {}

extension FileWriteJournal {
    /// Opens a journal that was perhaps closed just before.
    ///
    /// Processes that other tests start inherit all descriptors until they execute their program, and with them the
    /// lock of the file.
    fileprivate func openWhenFree() async throws -> JournalContents {
        while true {
            do {
                return try await self.open()
            } catch let error as CacheError where error.message.contains("uses the journal") {
                try await Task.sleep(for: .milliseconds(5))
            }
        }
    }
}

/// A directory that is removed after the test.
private func withDirectory(_ body: (String) async throws -> Void) async throws {
    let base = try TemporaryDirectory.make(prefix: "hf-journal-")
    defer { TemporaryDirectory.remove(base) }
    try await body(base + "/journal")
}

private func mode(_ path: String) -> mode_t {
    var info = stat()
    lstat(path, &info)
    return info.st_mode & 0o777
}

@Suite("A journal on disk", .timeLimit(.minutes(15)))
struct FileWriteJournalTests {
    @Test("pending writes are kept after a restart, and the numbers continue")
    func replay() async throws {
        try await withDirectory { path in
            let first = FileWriteJournal(directory: path)
            #expect(try await first.openWhenFree() == JournalContents())
            try await first.append(Array(records.prefix(4)))
            try await first.append(Array(records.dropFirst(4)))
            await first.close()
            let second = FileWriteJournal(directory: path)
            let contents = try await second.openWhenFree()
            #expect(contents.changes == [records[2], records[4]])
            #expect(contents.parked == [3])
            #expect(contents.highestVersion == 4)
            try await second.append([JournalRecord(.settled, version: 3), JournalRecord(.settled, version: 4)])
            await second.close()
            let third = FileWriteJournal(directory: path)
            #expect(try await third.openWhenFree() == JournalContents(highestVersion: 4))
            await third.close()
        }
    }

    @Test("an incomplete record after a crash is removed, and later records are read")
    func kill() async throws {
        try await withDirectory { path in
            let first = FileWriteJournal(directory: path)
            _ = try await first.openWhenFree()
            try await first.append([records[0]])
            await first.close()
            let whole = try Data(contentsOf: URL(fileURLWithPath: path + "/journal"))
            let next = Data(JournalFormat.bytes(of: records[1], id: Self.id(whole), offset: whole.count))
            for cut in 1..<next.count {
                try (whole + next.prefix(cut)).write(to: URL(fileURLWithPath: path + "/journal"))
                let journal = FileWriteJournal(directory: path)
                #expect(try await journal.openWhenFree().tornBytes == cut)
                try await journal.append([records[2]])
                await journal.close()
                let again = FileWriteJournal(directory: path)
                #expect(try await again.openWhenFree().changes == [records[0], records[2]])
                await again.close()
            }
        }
    }

    private static func id(_ bytes: Data) -> UInt64 { bytes[5..<13].reduce(0) { $0 << 8 | UInt64($1) } }

    @Test("damage in the middle is an error with the file and the position, and the file is not changed")
    func damage() async throws {
        try await withDirectory { path in
            let journal = FileWriteJournal(directory: path)
            _ = try await journal.openWhenFree()
            try await journal.append(records)
            await journal.close()
            let url = URL(fileURLWithPath: path + "/journal")
            var bytes = try Data(contentsOf: url)
            bytes[JournalFormat.fileHead + 25] ^= 1
            try bytes.write(to: url)
            let error = await #expect(throws: CacheError.self) { _ = try await journal.openWhenFree() }
            #expect(error?.code == .storage)
            #expect(error?.message.contains("\(path)/journal is damaged at byte \(JournalFormat.fileHead)") == true)
            #expect(try Data(contentsOf: url) == bytes)
        }
    }

    @Test("a second process or cache cannot use the journal")
    func locked() async throws {
        try await withDirectory { path in
            let first = FileWriteJournal(directory: path)
            _ = try await first.open()
            let second = FileWriteJournal(directory: path)
            let error = await #expect(throws: CacheError.self) { _ = try await second.open() }
            #expect(error?.code == .storage)
            await first.close()
            _ = try await second.openWhenFree()
            await second.close()
        }
    }

    @Test("other users cannot read the journal, and a symbolic link is not followed")
    func rights() async throws {
        try await withDirectory { path in
            let journal = FileWriteJournal(directory: path)
            _ = try await journal.openWhenFree()
            #expect(mode(path) == 0o700)
            #expect(mode(path + "/journal") == 0o600)
            #expect(mode(path + "/lock") == 0o600)
            await journal.close()
            rename(path + "/journal", path + "/elsewhere")
            symlink(path + "/elsewhere", path + "/journal")
            await #expect(throws: CacheError.self) { _ = try await journal.openWhenFree() }
            unlink(path + "/journal")
            chmod(path, 0o777)
            await #expect(throws: CacheError.self) { _ = try await journal.openWhenFree() }
        }
    }

    @Test("with a full disk, new writes fail and old ones are kept, until there is space again")
    func fullDisk() async throws {
        try await withDirectory { path in
            let isFull = Mutex(false)
            let journal = FileWriteJournal(directory: path) { step in
                if step == .torn, isFull.withLock({ $0 }) { throw NoRoom() }
            }
            _ = try await journal.openWhenFree()
            try await journal.append([records[0]])
            isFull.withLock { $0 = true }
            let error = await #expect(throws: CacheError.self) { try await journal.append([records[1]]) }
            #expect(error?.code == .storage)
            isFull.withLock { $0 = false }
            try await journal.append([records[2]])
            await journal.close()
            let contents = try await journal.openWhenFree()
            #expect(contents.changes == [records[0], records[2]])
            #expect(contents.tornBytes == 0)
            await journal.close()
        }
    }

    @Test("after a failed flush the journal works again, and the refused record is gone", arguments: [true, false])
    func failedFlush(canReplaceFile: Bool) async throws {
        try await withDirectory { path in
            let isBroken = Mutex(false)
            let journal = FileWriteJournal(directory: path) { step in
                guard isBroken.withLock({ $0 }) else { return }
                if step == .synced || step == .drafted && !canReplaceFile { throw NoRoom() }
            }
            _ = try await journal.openWhenFree()
            try await journal.append([records[0]])
            isBroken.withLock { $0 = true }
            for _ in 0..<2 { await #expect(throws: CacheError.self) { try await journal.append([records[1]]) } }
            isBroken.withLock { $0 = false }
            try await journal.append([records[2]])
            await journal.close()
            #expect(try await journal.openWhenFree().changes == [records[0], records[2]])
            await journal.close()
        }
    }

    @Test("a change that is appended again in another form replaces its record")
    func rewritten() async throws {
        try await withDirectory { path in
            let journal = FileWriteJournal(directory: path)
            _ = try await journal.openWhenFree()
            let (again, parked) = (
                JournalRecord(.set, version: 1, key: "a", payload: [9]), JournalRecord(.parked, version: 1)
            )
            try await journal.append([records[0], parked, again, parked])
            await journal.close()
            #expect(
                try await journal.openWhenFree() == JournalContents(changes: [again], parked: [1], highestVersion: 1)
            )
            await journal.close()
        }
    }

    @Test(
        "a journal is rewritten before it grows too large, and a crash during that loses nothing (bentocache 74)",
        arguments: [nil, "drafted", "flushed", "renamed"]
    )
    func compaction(crash: String?) async throws {
        try await withDirectory { path in
            let snapshots = Mutex<[Data: Data?]>([:])
            let journal = FileWriteJournal(directory: path, durability: .processEnd) { step in
                guard step.rawValue == crash else { return }
                // The files after a crash at this point.
                guard let old = try? Data(contentsOf: URL(fileURLWithPath: path + "/journal")) else { return }
                let new = try? Data(contentsOf: URL(fileURLWithPath: path + "/journal.new"))
                snapshots.withLock { $0[old] = .some(new) }
            }
            _ = try await journal.openWhenFree()
            snapshots.withLock { $0 = [:] }
            chmod(path + "/journal", 0o640)
            try await journal.append([
                JournalRecord(.set, version: 1, key: "kept", payload: [1]),
                JournalRecord(.set, version: 2, key: "dead", payload: [2]), JournalRecord(.parked, version: 2),
            ])
            let payload = [UInt8](repeating: 5, count: 100_000)
            for version in 3..<60 as Range<UInt64> {
                try await journal.append([JournalRecord(.set, version: version, key: "often", payload: payload)])
            }
            try await journal.append([JournalRecord(.settled, version: 59)])
            let size = try Data(contentsOf: URL(fileURLWithPath: path + "/journal")).count
            #expect(size < 2 * JournalIndex.smallestCompaction)
            #expect(mode(path + "/journal") == 0o640)
            await journal.close()
            #expect(snapshots.withLock { $0.isEmpty } == (crash == nil))
            let contents = try await journal.openWhenFree()
            #expect(contents.changes.map(\.key) == ["kept", "dead"])
            #expect(contents.parked == [2])
            #expect(contents.highestVersion == 59)
            await journal.close()
            for (old, new) in snapshots.withLock({ $0 }) {
                try old.write(to: URL(fileURLWithPath: path + "/journal"))
                if let new { try new.write(to: URL(fileURLWithPath: path + "/journal.new")) }
                let left = try await journal.openWhenFree()
                #expect(left.changes.map(\.key).prefix(2) == ["kept", "dead"])
                #expect(left.parked == [2])
                await journal.close()
            }
        }
    }

    @Test("the writes of concurrent callers are all on the disk")
    func together() async throws {
        try await withDirectory { path in
            let journal = FileWriteJournal(directory: path)
            _ = try await journal.openWhenFree()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for version in 1...200 as ClosedRange<UInt64> {
                    group.addTask {
                        try await journal.append([
                            JournalRecord(.set, version: version, key: "k\(version)", payload: [1])
                        ])
                    }
                }
                try await group.waitForAll()
            }
            await journal.close()
            #expect(try await journal.openWhenFree().changes.count == 200)
            await journal.close()
        }
    }

    @Test("a journal never accepts more than it can read again, and always has space to complete writes")
    func full() async throws {
        let base = try TemporaryDirectory.make(prefix: "hf-journal-")
        defer { TemporaryDirectory.remove(base) }
        let journal = FileWriteJournal(directory: base + "/j", durability: .processEnd, limit: 20_000) { _ in }
        _ = try await journal.openWhenFree()
        let payload = [UInt8](repeating: 7, count: 1000)
        var count: UInt64 = 0
        let error = await #expect(throws: CacheError.self) {
            while count < 100 {
                try await journal.append([JournalRecord(.set, version: count + 1, key: "k\(count)", payload: payload)])
                count += 1
            }
        }
        #expect(error?.code == .storage)
        #expect((15..<20).contains(count))
        try await journal.append([JournalRecord(.settled, version: 1)])
        // Completed writes free space.
        try await journal.append([JournalRecord(.set, version: 100, key: "again", payload: payload)])
        await journal.close()
        let found = try await FileWriteJournal(directory: base + "/j", durability: .processEnd, limit: 20_000) { _ in }
            .openWhenFree()
        #expect(found.changes.count == Int(count))
        #expect(found.highestVersion == 100)
    }

    /// Stores the last value of each key.
    private final class Source: CacheWriter {
        let rows = Mutex<[String: String]>([:])

        func write(_ changes: [CacheChange<String, String>]) async throws {
            self.rows.withLock { rows in
                for change in changes {
                    switch change.action {
                    case .set(let value): rows[change.key] = value
                    case .remove: rows[change.key] = nil
                    }
                }
            }
        }
    }

    private final class Log: CacheObserver {
        let events = Mutex<[CacheEvent]>([])

        func observe(_ event: CacheEvent) { self.events.withLock { $0.append(event) } }
    }

    @Test func `the changes in a journal of 0.7 are written, and later ones have higher versions`() async throws {
        struct Writer: CacheWriter {
            let changes = Collector<CacheChange<String, Int>>()

            func write(_ changes: [CacheChange<String, Int>]) async throws { changes.forEach(self.changes.append) }
        }
        try await withDirectory { path in
            try FileManager.default.createDirectory(
                atPath: path,
                withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o700]
            )
            let bytes = try #require(Hex.bytes(of: StoredByVersion07.journal))
            #expect(
                FileManager.default.createFile(
                    atPath: path + "/journal",
                    contents: Data(bytes),
                    attributes: [.posixPermissions: 0o600]
                )
            )
            let writer = Writer()
            try await withCacheService(tier: MemoryCacheTier()) { service in
                let cache = try service.sharedCache("orders", of: Int.self, keyedBy: String.self) {
                    $0.writing = .behind(writer, journal: FileWriteJournal(directory: path))
                }
                try await cache.writeToSource(4, for: "new")
                #expect(cache.deadLetters().map(\.change.key) == ["refused"])
            }
            let changes = writer.changes.values.sorted { $0.version < $1.version }
            #expect(changes.map(\.key) == ["a", "ä", "gone", "new"] && changes.map(\.value) == [2, 3, nil, 4])
        }
    }

    @Test("a journal that cannot be rewritten works, and its cache reports that it grows")
    func notShortened() async throws {
        try await withDirectory { path in
            let isFull = Mutex(false)
            let journal = FileWriteJournal(directory: path, durability: .processEnd) { step in
                if step == .drafted, isFull.withLock({ $0 }) { throw NoRoom() }
            }
            let (source, log) = (Source(), Log())
            let service = try CacheService(observer: log)
            let cache = try service.cache("test", of: String.self, keyedBy: String.self) {
                $0.writing = .behind(source, journal: journal) { $0.maximumDelay = .zero }
            }
            let value = String(repeating: "v", count: 100_000)
            try await withCacheService(service) { _ in
                // Its journal is open at this point.
                try await cache.writeToSource("first", for: "a")
                isFull.withLock { $0 = true }
                for number in 0..<30 {
                    try await cache.writeToSource("\(number)\(value)", for: "a")
                    try await eventually { cache.statistics().pendingWrites == 0 }
                }
            }
            let failures = log.events.withLock { $0 }
                .count { if case .journalNotShortened = $0 { true } else { false } }
            // The journal is only rewritten when it is twice as long.
            #expect((1...2).contains(failures))
            #expect(source.rows.withLock { $0["a"]?.hasPrefix("29v") } == true)
        }
    }
}
