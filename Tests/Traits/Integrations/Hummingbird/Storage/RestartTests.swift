// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastHummingbird
import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import Testing

@Suite("A restart of Redis undoes no removal", .timeLimit(.minutes(15)))
struct RestartTests {
    enum Removal: CaseIterable { case logout, code, all, overwrite }

    private let server: RedisServer

    init() async throws { self.server = try await RedisServer() }

    /// Runs a replica that has used the sessions, and listens to the others.
    private func withReplica(_ work: (HoldfastPersistDriver) async throws -> Void) async throws {
        let listeners = try self.listeners
        try await withHoldfast(url: self.server.url + "?timeout=60s") { service in
            let driver = try service.persistDriver()
            try await eventually { try !self.listeners.isSubset(of: listeners) }
            // The reply to the subscription has arrived once a later message has.
            try await driver.remove(key: "first use")
            try await driver.remove(key: "first use")
            try await work(driver)
        }
    }

    /// The ids of the connections that have a subscription.
    private var listeners: Set<Substring> {
        get throws {
            let fields = try self.server.execute("CLIENT", "LIST", "TYPE", "pubsub").split(
                whereSeparator: \.isWhitespace
            )
            return Set(fields.filter { $0.hasPrefix("id=") })
        }
    }

    private func remove(_ removal: Removal, with driver: HoldfastPersistDriver) async throws {
        switch removal {
        case .logout: try await driver.remove(key: "hbs.ada")
        case .code: #expect(try await driver.take(key: "hbs.ada") == 1)
        case .all: try await driver.removeAll()
        case .overwrite: try await driver.set(key: "hbs.ada", value: 0)
        }
    }

    @Test(arguments: Removal.allCases)
    func `the replica that has made it knows that the snapshot lacks it`(removal: Removal) async throws {
        try await self.withReplica { driver in
            try await driver.create(key: "hbs.ada", value: 1, expires: .seconds(3600))
            try self.server.execute("SAVE")
            try await self.remove(removal, with: driver)
            // The second start finds the same snapshot.
            for _ in 0..<2 {
                try await self.server.restart()
                #expect(try await driver.get(key: "hbs.ada", as: Int.self) == nil)
                try await driver.set(key: "hbs.bob", value: 2, expires: .seconds(3600))
                #expect(try await driver.get(key: "hbs.bob", as: Int.self) == 2)
            }
        }
    }

    @Test func `so does another replica, after the first one has gone`() async throws {
        try await self.withReplica { survivor in
            try await survivor.create(key: "hbs.ada", value: 1, expires: .seconds(3600))
            try self.server.execute("SAVE")
            try await self.withReplica { try await $0.remove(key: "hbs.ada") }
            try await self.server.restart()
            #expect(try await survivor.get(key: "hbs.ada", as: Int.self) == nil)
        }
    }

    @Test func `a new replica cannot know, and ends the sessions for good`() async throws {
        try await self.withReplica { driver in
            try await driver.create(key: "hbs.ada", value: 1, expires: .seconds(3600))
            try self.server.execute("SAVE")
            try await driver.remove(key: "hbs.ada")
        }
        try await self.server.restart()
        try await self.withReplica { driver in
            #expect(try await driver.get(key: "hbs.other", as: Int.self) == nil)
            try self.server.execute("SAVE")
            try await self.server.restart()
            #expect(try await driver.get(key: "hbs.ada", as: Int.self) == nil)
        }
    }

    @Test func `a snapshot that has the last removal keeps the sessions, for new replicas too`() async throws {
        try await self.withReplica { driver in
            for key in ["hbs.ada", "hbs.bob"] { try await driver.create(key: key, value: 1, expires: .seconds(3600)) }
            try await driver.remove(key: "hbs.bob")
            try self.server.execute("SAVE")
            try await self.server.restart()
            #expect(try await driver.get(key: "hbs.ada", as: Int.self) == 1)
            #expect(try await driver.get(key: "hbs.bob", as: Int.self) == nil)
        }
        try await self.withReplica { driver async throws in
            #expect(try await driver.get(key: "hbs.ada", as: Int.self) == 1)
        }
    }

    @Test func `a replica that cannot know waits for one that can`() async throws {
        let url = self.server.url + "?timeout=60s"
        try await self.withReplica { driver in
            try await driver.create(key: "hbs.ada", value: 1, expires: .seconds(3600))
            try self.server.execute("SAVE")
            self.server.kill()
            // The pauses of the running replica between its attempts to connect grow meanwhile.
            try await Task.sleep(for: .seconds(1))
            try await self.server.start()
            #expect(try await HoldfastService(url: url).persistDriver().get(key: "hbs.ada", as: Int.self) == 1)
        }
    }

    @Test func `a replica notices that a failover has lost the logout of one that has gone`() async throws {
        let successor = try await RedisServer()
        try await self.withReplica { survivor in
            try await survivor.create(key: "hbs.ada", value: 1, expires: .seconds(3600))
            try await self.replicate(self.server, on: successor)
            try await self.withReplica { try await $0.remove(key: "hbs.ada") }
            // The address then has the data of the successor, from before the logout.
            try await self.replicate(successor, on: self.server)
            try self.server.execute("CLIENT", "KILL", "TYPE", "pubsub")
            try await eventually { try await survivor.get(key: "hbs.ada", as: Int.self) == nil }
        }
    }

    /// Gives a server the data of another one, and makes it a master.
    private func replicate(_ source: RedisServer, on target: RedisServer) async throws {
        try source.execute("CONFIG", "SET", "repl-diskless-sync-delay", "0")
        try target.execute("REPLICAOF", "127.0.0.1", "\(source.port)")
        try await eventually { try target.execute("INFO", "replication").contains("master_link_status:up") }
        try target.execute("REPLICAOF", "NO", "ONE")
    }

    @Test func `an append-only file keeps the sessions without any replica`() async throws {
        let server = try await RedisServer(arguments: ["--appendonly", "yes"])
        let url = server.url + "?timeout=60s"
        try await HoldfastService(url: url).persistDriver().create(key: "hbs.ada", value: 1, expires: .seconds(3600))
        try await server.restart()
        #expect(try await HoldfastService(url: url).persistDriver().get(key: "hbs.ada", as: Int.self) == 1)
    }

    @Test func `an upgrade keeps the sessions on a server that once started from a snapshot`() async throws {
        let url = self.server.url + "?timeout=60s"
        try await PlainValues(tier: #require(HoldfastService(url: url).caches.sharedTier)).set("hbs.ada", json: "1")
        try self.server.execute("SAVE")
        try await self.server.restart()
        #expect(try await HoldfastService(url: url).persistDriver().get(key: "hbs.ada", as: Int.self) == 1)
    }
}
#endif
