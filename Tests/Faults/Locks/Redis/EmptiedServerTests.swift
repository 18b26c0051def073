// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Servers that have been up for longer than the restart guard, and lose their data without a restart.
@Suite("Servers of a majority that are emptied", .fault, .timeLimit(.minutes(5)))
struct EmptiedServerTests {
    private static let restartGuard: Duration = .seconds(4)

    private let servers: [RedisServer]

    init() async throws {
        self.servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        // Servers round their uptime.
        try await Task.sleep(for: Self.restartGuard + .seconds(2))
    }

    private func store() throws -> RedisQuorumLockStore {
        let hosts = self.servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        var configuration = try RedisQuorumConfiguration(url: "redis://\(hosts)?timeout=10s")
        configuration.restartGuard = Self.restartGuard
        configuration.waitsForAll = true
        return try RedisQuorumLockStore(configuration: configuration)
    }

    private func isGranted(_ name: Resource, by store: RedisQuorumLockStore) async -> Bool {
        (try? await store.acquire(Make.request(name, lease: Self.restartGuard, contention: .fail)).token) != nil
    }

    @Test(.row("R3"), arguments: [["FLUSHALL"], ["FLUSHDB", "ASYNC"], ["SWAPDB", "0", "1"]], [1, 3])
    func `emptied servers have no vote for the time of the guard`(command: [String], count: Int) async throws {
        let (first, running) = try (self.store(), self.store())
        try #require(await self.isGranted("earlier", by: running))
        try self.servers[2].execute("SET", "x", "rival", "PX", "60000")
        try #require(await self.isGranted("x", by: first))
        try self.servers[2].execute("DEL", "x")

        for server in self.servers.prefix(count) { try server.execute(command) }
        #expect(await self.isGranted("other", by: running) == (count == 1))
        #expect(await !self.isGranted("x", by: running))
        #expect(try await !self.isGranted("x", by: self.store()))
        #expect(try await self.store().diagnose().first { $0.name == "restart guard" }?.severity != .ok)

        try await Task.sleep(for: Self.restartGuard + .milliseconds(100))
        self.servers[1].kill()
        #expect(await self.isGranted("x", by: running))
        #expect(try await self.isGranted("later", by: self.store()))
    }

    @Test(.row("R3"))
    func `a running store begins the guard without a request`() async throws {
        let store = try self.store()
        async let _ = store.run()
        try #require(await self.isGranted("earlier", by: store))
        for server in self.servers { try server.execute("FLUSHALL") }
        try await Task.sleep(for: Self.restartGuard + .seconds(3))
        #expect(try await self.isGranted("x", by: self.store()))
    }

    @Test(.row("R3"))
    func `servers that are new or have restarted do not wait again at their first request`() async throws {
        #expect(try await self.isGranted("x", by: self.store()))
        try self.servers[0].execute("FLUSHALL")
        try await self.servers[0].restart()
        self.servers[1].kill()
        try await Task.sleep(for: Self.restartGuard + .seconds(2))
        #expect(try await self.isGranted("y", by: self.store()))
    }

    @Test(.row("R3"))
    func `servers that an earlier version has used since their last flush vote at once`() async throws {
        for server in self.servers {
            try server.execute("FLUSHALL")
            try server.execute("SET", "hf:o:{}:token", "1700000000000000")
        }
        #expect(try await self.isGranted("x", by: self.store()))
    }
}
