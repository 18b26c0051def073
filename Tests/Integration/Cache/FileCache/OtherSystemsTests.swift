// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastFileCache
import HoldfastSQLiteClient
import Testing

@Suite("The file cache on other systems", .timeLimit(.minutes(15)))
struct OtherSystemsTests {
    private let directory: CacheDirectory
    /// Too long for the address of a socket.
    private let path: String
    private let withoutProc: HostSystem

    init() throws {
        self.directory = try CacheDirectory()
        self.path = "\(self.directory.path)/\(String(repeating: "d", count: 150))"
        var host = HostSystem.current
        (host.usesProc, host.bootID) = (false, { "5C0E7F0A-52F1-4C0B-9E55-0123456789AB" })
        self.withoutProc = host
    }

    private func tier(on host: HostSystem) throws -> FileCacheTier {
        try FileCacheTier(FileCacheConfiguration(directory: self.path), time: self.directory.time, host: host)
    }

    @Test func `without proc, tiers share small and large values`() async throws {
        let (writer, reader) = (try self.tier(on: self.withoutProc), try self.tier(on: self.withoutProc))
        for payload in [[1], [UInt8](repeating: 2, count: 1 << 20)] {
            try await writer.write("a", payload)
            #expect(try await reader.entry("a").payload == payload)
        }
    }

    @Test(arguments: TierContract.busCases)
    func `without proc, the bus keeps the contract`(promise: TierContract.BusCase) async throws {
        try await promise.check {
            try FileCacheBus(directory: self.path, time: self.directory.time, host: self.withoutProc)
        }
    }

    @Test func `an old SQLite is named`() async throws {
        var host = HostSystem.current
        host.sqlite = SQLiteVersion(number: 3_034_001)
        let failure = await #expect(throws: CacheError.self) { try await self.tier(on: host).write("a", [1]) }
        #expect(failure?.code == .tierRefused)
        #expect(failure?.message.contains("SQLite 3.34.1, but Holdfast needs 3.37.0") == true)
    }
}
