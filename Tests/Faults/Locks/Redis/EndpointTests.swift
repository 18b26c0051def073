// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// An address that comes to lead to another server, while the former one stays up.
@Suite("A Redis endpoint that moves", .fault, .timeLimit(.minutes(5)))
struct EndpointTests {
    private let old: RedisServer
    private let new: RedisServer
    private let endpoint: FaultProxy

    init() async throws {
        self.old = try await RedisServer()
        self.new = try await RedisServer()
        self.endpoint = try FaultProxy(to: self.old.port, isFramed: false)
    }

    /// Runs a service whose two connections are at the old server, and then moves the endpoint.
    private func afterMove(_ work: @escaping @Sendable (LockService) async throws -> Void) async throws {
        try await withLockService(store: try RedisLockStore(url: "redis://127.0.0.1:\(self.endpoint.port)")) { locks in
            try await locks.withLock("orders") { _ in }
            try await eventually("no subscription") { try Self.listeners(at: self.old).count == 1 }
            self.endpoint.leadNewConnections(to: self.new.port)
            try await work(locks)
        }
    }

    /// Makes the new server a replica of the old one.
    private func replicate() async throws {
        try self.old.execute("CONFIG", "SET", "repl-diskless-sync-delay", "0")
        try self.new.execute("REPLICAOF", "127.0.0.1", "\(self.old.port)")
        try await eventually { try self.new.execute("INFO", "replication").contains("master_link_status:up") }
    }

    /// The client ids of the subscriptions.
    private static func listeners(at server: RedisServer) throws -> [Substring] {
        try server.execute("CLIENT", "LIST", "TYPE", "pubsub").matches(of: /\bid=(\d+)/).map(\.output.1)
    }

    @Test(.row("R21"), arguments: [true, false])
    func `the subscription leaves a demoted master together with the commands`(allowsInfo: Bool) async throws {
        for server in [self.old, self.new] where !allowsInfo {
            try server.execute("ACL", "SETUSER", "default", "-info")
        }
        try await self.afterMove { locks in
            try self.old.execute("REPLICAOF", "127.0.0.1", "\(self.new.port)")
            try await locks.withLock("orders") { _ in }
            try await eventually("the subscription stays", within: .seconds(2)) {
                try Self.listeners(at: self.new).count == 1 && Self.listeners(at: self.old).isEmpty
            }
        }
    }

    @Test(.row("R21"))
    func `a request is refused while the address still leads to the demoted master`() async throws {
        try await self.afterMove { locks in
            self.endpoint.leadNewConnections(to: self.old.port)
            try self.old.execute("REPLICAOF", "127.0.0.1", "\(self.new.port)")
            let error = await #expect(throws: LockError.self) { try await locks.withLock("orders") { _ in } }
            #expect(error?.code == .storeRefused)
        }
    }

    @Test(.row("R21"))
    func `both connections leave a former master that still accepts writes`() async throws {
        try await self.afterMove { locks in
            try await self.replicate()
            try self.new.execute("REPLICAOF", "NO", "ONE")
            try await eventually("the subscription stays", within: .seconds(15)) {
                try Self.listeners(at: self.new).count == 1
            }
            #expect(try await locks.withLock("orders") { _ in try self.new.execute("EXISTS", "orders") } == "1")
        }
    }

    @Test(.row("R21"), arguments: ["dead", "a replica", "the same", "another master", "restarted as a master"])
    func `the connections stay unless the address leads to the successor of their master`(server: String) async throws {
        if server == "dead" { self.new.kill() }
        if server == "a replica" { try self.new.execute("REPLICAOF", "127.0.0.1", "\(self.old.port)") }
        if server == "restarted as a master" {
            try await self.replicate()
            try self.new.execute("SAVE")
            try await self.new.restart()
        }
        try await self.afterMove { locks in
            if server == "the same" { self.endpoint.leadNewConnections(to: self.old.port) }
            let listeners = try Self.listeners(at: self.old)
            try await Task.sleep(for: .seconds(12))
            #expect(try Self.listeners(at: self.old) == listeners)
            #expect(try await locks.withLock("orders") { _ in try self.old.execute("EXISTS", "orders") } == "1")
        }
    }

    @Test(.row("R21"))
    func `a refused login ends the probes, and the open connections go on`() async throws {
        try self.old.execute("ACL", "SETUSER", "app", "on", ">first", "allkeys", "allchannels", "+@all")
        try await withLockService(store: RedisLockStore(url: "redis://app:first@127.0.0.1:\(self.old.port)")) { locks in
            try await locks.withLock("orders") { _ in }
            try await eventually("no subscription") { try Self.listeners(at: self.old).count == 1 }
            try self.old.execute("ACL", "SETUSER", "app", "resetpass", ">second")
            try await Task.sleep(for: .seconds(25))
            #expect(try self.old.execute("INFO", "errorstats").contains(/WRONGPASS:count=1\b/))
            try await locks.withLock("orders") { _ in }
        }
    }
}
