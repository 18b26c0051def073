// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastFileCache
import HoldfastTestSupport
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

@Suite("A cleaner deletes files of a cache directory", .timeLimit(.minutes(15)))
struct CleanerTests {
    private static let victims = [
        ["/cache.db"], ["/cache.db-wal"], ["/cache.db-shm"], ["/cache.db-wal", "/cache.db-shm"], [""],
    ]

    private let directory: CacheDirectory

    init() throws { self.directory = try CacheDirectory() }

    private func delete(_ names: [String]) async throws {
        for name in names { try FileManager.default.removeItem(atPath: self.directory.path + name) }
        try await Task.sleep(for: .milliseconds(6))  // the interval at which reads look at the files
    }

    @Test(arguments: Self.victims)
    func `a removed value stays out, also one that was being loaded`(_ names: [String]) async throws {
        // The first tier closes the database, which copies the entry from the log into the file.
        do { try await self.directory.tier().write("k", [1]) }
        let (loader, other) = (try self.directory.tier(), try self.directory.tier())
        let before = try await loader.read(["k"], in: "test")
        _ = try await other.remove(["k"], in: "test", keepFor: .seconds(600))
        try await self.delete(names)
        let new = try self.directory.tier()
        #expect(try await new.entry("k").payload == nil)
        let late = TierWrite(key: "k", payload: [1], timeToLive: .seconds(600), condition: .version(0))
        _ = try await loader.write([late], in: "test")
        #expect(try await !new.read(["k"], in: "test").marks.admits("k", since: before.marks.current))
        try await other.write("k", [2])
        for tier in [loader, new] { #expect(try await tier.entry("k").payload == [2]) }
    }

    @Test func `the log is missed also when no process has it open`() async throws {
        do { try await self.directory.tier().write("k", [1]) }
        let tier = try self.directory.tier()
        _ = try await tier.remove(["k"], in: "test", keepFor: .seconds(600))
        let left = try CacheDirectory()
        for name in ["/cache.db", "/cache.db-shm"] {
            try FileManager.default.copyItem(atPath: self.directory.path + name, toPath: left.path + name)
        }
        #expect(try await left.tier().entry("k").payload == nil)
        withExtendedLifetime(tier) {}
    }

    @Test(arguments: Self.victims)
    func `the bus reports the loss, and delivers again`(_ names: [String]) async throws {
        let (bus, sender) = (
            try FileCacheBus(directory: self.directory.path), try FileCacheBus(directory: self.directory.path)
        )
        let log = BusLog(bus)
        let running = Task { while !Task.isCancelled { try? await bus.run() } }
        defer { running.cancel() }
        try await eventually { log.events == [.listening] }
        // Moved, because the bus would create files in a directory that is being emptied. It may discard the second file.
        let trash = try CacheDirectory()
        for name in names {
            try? FileManager.default.moveItem(
                atPath: self.directory.path + name,
                toPath: trash.path + "/old\(name.dropFirst())"
            )
        }
        try await eventually { log.events.contains(.interrupted) }
        try await eventually {
            try? await sender.publish([1])
            return log.events.contains(.message([1]))
        }
    }

    @Test func `an entry without its file is a miss, and can be replaced`() async throws {
        let (tier, value) = (try self.directory.tier(), [UInt8](repeating: 1, count: 50_000))
        try await tier.write("k", value)
        try await self.delete(["/values"])
        let entry = try await tier.entry("k")
        #expect(entry.payload == nil)
        let write = TierWrite(key: "k", payload: value, timeToLive: .seconds(60), condition: .version(entry.version))
        _ = try await tier.write([write], in: "test")
        #expect(try await tier.entry("k").payload == value)
    }
}
