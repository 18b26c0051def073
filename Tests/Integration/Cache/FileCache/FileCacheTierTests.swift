// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastFileCache
import HoldfastSQLiteLocks
import HoldfastTestSupport
import Synchronization
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

@Suite(.timeLimit(.minutes(5)))
struct FileCacheTierTests {
    private let directory: CacheDirectory

    init() throws { self.directory = try CacheDirectory() }

    @Test
    func `large values are in files, which go with their entries`() async throws {
        let (a, b) = (try self.directory.tier(), try self.directory.tier())
        let values = (0..<4).map { [UInt8](repeating: UInt8($0), count: 40_000 + $0) }
        for (number, value) in values.enumerated() { try await a.write("\(number)", value) }
        #expect(self.directory.values.count == 4)
        for (number, value) in values.enumerated() {
            #expect(try await b.entry("\(number)").payload == value)
        }
        try await b.write("0", [1])
        try await b.write("1", values[2])
        _ = try await a.remove(["2"], in: "test", keepFor: .seconds(1))
        let refused = TierWrite(key: "3", payload: values[0], timeToLive: .seconds(1), condition: .version(1))
        #expect(try await b.write([refused], in: "test").count == 1)
        try await eventually("files without an entry remain") { self.directory.values.count == 2 }
        #expect(try await a.entry("0").payload == [1])
        #expect(try await a.entry("1").payload == values[2])
        #expect(try await a.entry("3").payload == values[3])
    }

    @Test
    func `the first value of a new directory can be a large one`() async throws {
        let tier = try self.directory.tier { $0.directory += "/new/cache" }
        try await tier.write("a", [UInt8](repeating: 1, count: 50_000))
        #expect(try await tier.entry("a").payload?.count == 50_000)
    }

    @Test
    func `the entries that were not read for the longest time make room, and tombstones stay`() async throws {
        let tier = try self.directory.tier { $0.maximumSize = FileCacheConfiguration.minimumSize }
        _ = try await tier.remove(["removed"], in: "test", keepFor: .seconds(3600))
        let version = try await tier.entry("removed").version
        try await tier.write("removed", [1])
        try await tier.write("popular", [2])
        for number in 0..<600 { try await tier.write("\(number)", [UInt8](repeating: 0, count: 1000)) }
        // The use of an entry is written once a minute.
        self.directory.time.advance(by: .seconds(61))
        for number in 0..<64 { _ = try await tier.entry(number == 0 ? "popular" : "\(number)") }
        for number in 600..<1400 { try await tier.write("\(number)", [UInt8](repeating: 0, count: 1000)) }
        try await eventually("no room was made") {
            try await tier.usage().bytes <= FileCacheConfiguration.minimumSize
        }
        let usage = try await tier.usage()
        #expect(usage.evictions > 300, "\(usage)")
        #expect(try await tier.entry("popular").payload == [2])
        #expect(try await tier.entry("100") == .absent)
        // What was loaded before the removal is still refused.
        #expect(try await tier.entry("removed").payload == nil)
        let late = TierWrite(key: "removed", payload: [3], timeToLive: .seconds(60), condition: .version(version - 1))
        guard case .refused? = try await tier.write([late], in: "test").first else {
            Issue.record("a value from before the removal was written")
            return
        }
    }

    @Test
    func `a reboot empties the tier, and versions go on`() async throws {
        let before = try self.directory.tier()
        try await before.write("a", [1])
        let version = try await before.entry("a").version
        let mark = try await before.invalidate(.all, in: "test", keepFor: .seconds(60))
        try self.directory.run("UPDATE meta SET boot = 'another'")
        let after = try self.directory.tier()
        let reading = try await after.read(["a"], in: "test")
        #expect(reading.entries == [.absent] && reading.marks == TierMarks())
        try await after.write("a", [2])
        #expect(try await after.entry("a").version > version)
        #expect(try await after.invalidate(.all, in: "test", keepFor: .seconds(60)) > mark)
    }

    @Test
    func `a directory that was deleted is created anew`() async throws {
        let tier = try self.directory.tier()
        try await tier.write("a", [1])
        try FileManager.default.removeItem(atPath: self.directory.path)
        try await Task.sleep(for: .milliseconds(6))  // the interval at which the file is looked at
        #expect(try await tier.entry("a") == .absent)
        try await tier.write("a", [UInt8](repeating: 1, count: 50_000))
        #expect(try await self.directory.tier().entry("a").payload?.count == 50_000)
    }

    @Test
    func `files that a killed process left are removed, and no others`() async throws {
        let tier = try self.directory.tier()
        try await tier.write("a", [UInt8](repeating: 1, count: 50_000))
        let known = try #require(self.directory.values.first)
        let start = "\(self.directory.path)/values/\(known.prefix(2))/\(known.prefix(2))"
        for name in ["old", "new"] { try Data([1]).write(to: URL(filePath: start + name)) }
        let hours: [FileAttributeKey: Any] = [.modificationDate: Date(timeIntervalSinceNow: -7200)]
        for path in [start + "old", "\(self.directory.path)/values/\(known)"] {
            try FileManager.default.setAttributes(hours, ofItemAtPath: path)
        }
        let running = Task { try await tier.run() }
        try await eventually("the old file remains") { self.directory.values.count == 2 }
        running.cancel()
        try await running.value
        #expect(try await tier.entry("a").payload?.count == 50_000)
        #expect(self.directory.values.contains { $0.hasSuffix("new") })
    }

    @Test
    func `a file of another program is refused and not changed`() async throws {
        try self.directory.run("CREATE TABLE theirs (a)")
        let tier = try self.directory.tier()
        let error = await #expect(throws: CacheError.self) { try await tier.write("a", [1]) }
        #expect(error?.code == .tierRefused && error?.message.contains("another program") == true)
        try self.directory.run("INSERT INTO theirs VALUES (1)")
    }

    @Test
    func `two processes load a value once, and both see its removal`() async throws {
        let locks = SQLiteLockStore(path: self.directory.path + "/locks.db")
        try await withLockService(store: locks) { locks in
            var caches: [SharedCache<String, String>] = []
            var running: [Task<Void, any Error>] = []
            for _ in 0..<2 {
                let service = try CacheService(
                    tier: try self.directory.tier(),
                    bus: try FileCacheBus(directory: self.directory.path),
                    locks: locks
                )
                running.append(Task { try await service.run() })
                caches.append(try service.sharedCache("products", of: String.self, keyedBy: String.self))
            }
            let loads = LoadCount()
            try await withThrowingTaskGroup(of: String.self) { getters in
                for number in 0..<100 {
                    let cache = caches[number % 2]
                    getters.addTask {
                        try await cache.value(for: "tea") { _ in "green \(loads.next())" }
                    }
                }
                for try await value in getters { #expect(value == "green 1") }
            }
            try await caches[0].remove("tea")
            let second = caches[1]
            try await eventually("the removal did not arrive") {
                try await second.value(for: "tea") { _ in "black" } == "black"
            }
            for task in running { task.cancel() }
            for task in running { _ = await task.result }
        }
    }
}

/// Counts loads.
private final class LoadCount: Sendable {
    private let count = Atomic(0)

    func next() -> Int { self.count.add(1, ordering: .relaxed).newValue }
}
