// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastConsole
import HoldfastFileCache
import HoldfastSystem
import HoldfastTestSupport
import Testing

@Suite(
    "A cache directory on a full disk",
    .fault,
    .enabled(if: geteuid() == 0, "only root can mount"),
    .timeLimit(.minutes(5))
)
struct FullDiskTests {
    private let directory: TestDirectory
    private var volume: String { self.directory.path + "/volume" }

    init() throws { self.directory = try TestDirectory() }

    private func withVolume(_ body: (FileCacheTier) async throws -> Void) async throws {
        let mount = "mkdir '\(self.volume)' && mount -t tmpfs -o size=3m,mode=700 tmpfs '\(self.volume)'"
        try #require(try await self.directory.shell(mount) == .exited(0))
        await #expect(throws: Never.self) { try await body(try FileCacheTier(directory: self.volume + "/cache")) }
        _ = try await self.directory.shell("umount -l '\(self.volume)'")
    }

    private func fill() async throws {
        _ = try await self.directory.shell("cat /dev/zero >>'\(self.volume)/filler' 2>/dev/null")
    }

    private func write(_ key: String, size: Int, to tier: FileCacheTier) async throws {
        let write = TierWrite(key: key, payload: Array(repeating: 1, count: size), timeToLive: .seconds(600))
        _ = try await tier.write([write], in: "n")
    }

    @Test(arguments: [100, 20_000, 100_000])
    func `a volume that is smaller than the limit keeps the newest entries`(_ size: Int) async throws {
        try await self.withVolume { tier in
            let count = 10_000_000 / (size + 200)
            for number in 1...count { try await self.write("k\(number)", size: size, to: tier) }
            await #expect(throws: CacheError.self) { try await self.write("huge", size: 4 << 20, to: tier) }
            let entries = try await tier.read((count - 5...count).map { "k\($0)" }, in: "n").entries
            #expect(entries.allSatisfy { $0.payload?.count == size })
        }
    }

    @Test(arguments: [100, 20_000, 100_000])
    func `keys are removed and messages sent when another program has filled the disk`(_ size: Int) async throws {
        try await self.withVolume { tier in
            let (idle, bus) = (
                try FileCacheTier(tier.configuration), try FileCacheBus(directory: self.volume + "/cache")
            )
            let keys = (0..<10).map { "k\($0)" }
            for key in keys { try await self.write(key, size: size, to: tier) }
            _ = try await idle.read(keys, in: "n")
            try await bus.publish([1])
            try await self.fill()
            for key in keys {
                _ = try await tier.remove([key], in: "n", keepFor: .seconds(600))
                _ = try await tier.invalidate(.tag(key), in: "n", keepFor: .seconds(600))
                try await bus.publish([1])
            }
            #expect(try await idle.read(keys, in: "n").entries.allSatisfy { $0.payload == nil })
            try await self.write("new", size: 100, to: tier)
        }
    }
}
