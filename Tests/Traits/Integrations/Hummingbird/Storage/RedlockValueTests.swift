// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastCore
import HoldfastHummingbird
import HoldfastKit
import HoldfastQuorumTable
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import InMemoryLogging
import Logging
import RedisTestSupport
import Testing
import WebTestSupport

@Suite("Sessions on a Redlock", .serialized, .timeLimit(.minutes(15)))
struct RedlockValueTests {
    private let servers: [RedisServer]
    private let keys = (0..<12).map(String.init)

    init() async throws {
        self.servers = try await [RedisServer(), RedisServer(), RedisServer()].sorted { $0.url < $1.url }
    }

    private func url(of servers: [RedisServer]) -> String {
        "redis://\(servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ","))?guard=off&timeout=2s"
    }

    private func service(on servers: [RedisServer]? = nil) throws -> HoldfastService {
        try HoldfastService(url: self.url(of: servers ?? self.servers))
    }

    /// A driver that keeps each value on one shard, as Holdfast 0.4 does.
    private func sharded() throws -> HoldfastPersistDriver {
        try HoldfastPersistDriver(#require(self.service().caches.sharedTier))
    }

    /// Waits until `doctor` has one line on sessions, which begins with some words.
    private func awaitFinding(_ words: String, of service: HoldfastService) async throws {
        let tier = try #require(service.caches.sharedTier as? ShardedTier)
        try await eventually { await QuorumTable.diagnose(tier).map { $0.value.hasPrefix(words) } == [true] }
    }

    @Test(arguments: [0, 2])
    func `values outlive the loss of a server, and its replacement`(lost: Int) async throws {
        let driver = try self.service().persistDriver()
        for key in self.keys { try await driver.create(key: key, value: 1) }
        self.servers[lost].kill()
        try await driver.create(key: "new", value: 1)
        try await driver.remove(key: "0")

        var servers = self.servers
        servers[lost] = try await RedisServer()
        let next = try self.service(on: servers).persistDriver()
        for key in self.keys + ["new"] { #expect(try await next.get(key: key, as: Int.self) == (key == "0" ? nil : 1)) }
        try await next.removeAll()
        #expect(try await next.take("new") == nil)

        for server in servers.prefix(2) { server.kill() }
        await #expect(throws: CacheError.self) { try await next.take("1") }
    }

    @Test func `a service warns once that its sessions are on a Redlock, and names the way out`() throws {
        let log = InMemoryLogHandler()
        let service = try HoldfastService(url: self.url(of: self.servers), logger: Logger(label: "test") { _ in log })
        for name in ["sessions", "payments"] { _ = try service.persistDriver(name) }
        #expect(log.entries.map { $0.message.description.contains("cachesURL:") } == [true])
    }

    @Test func `one of many calls wins`() async throws {
        try await withHoldfast(self.service()) { running in
            let drivers = try [running.persistDriver(), running.persistDriver(), self.service().persistDriver()]
            for key in self.keys {
                let winners = try await race(9) { try await drivers[$0 % 3].create(key, code: $0) ? $0 : nil }
                #expect(winners.count == 1)
                #expect(try await race(9) { try await drivers[$0 % 3].take(key) } == winners)
            }
        }
    }

    @Test func `a service fills servers that lose their data in turn, also for drivers of other programs`() async throws
    {
        let other = try self.service().persistDriver("other")
        for key in self.keys { try await other.create(key: key, value: 1) }
        try await withHoldfast(self.service()) { service in
            _ = try service.persistDriver()
            for server in self.servers {
                try await self.awaitFinding("on all servers", of: service)
                _ = try server.execute("FLUSHALL")
            }
            try await self.awaitFinding("on all servers", of: service)
        }
        for key in self.keys { #expect(try await other.take(key) == 1) }
    }

    @Test func `values of 0.4 are never absent because their server is down`() async throws {
        let sharded = try self.sharded()
        for key in self.keys + ["read", "removed"] { #expect(try await sharded.create(key, code: 1)) }
        let driver = try self.service().persistDriver()
        for key in ["read", "removed"] { #expect(try await driver.get(key: key, as: Int.self) == 1) }
        try await sharded.remove(key: "removed")
        #expect(try await driver.take("removed") == nil)
        self.servers[2].kill()
        for driver in [driver, sharded] {
            let absent = try await race(self.keys.count) { number -> Int? in
                do {
                    return try await driver.get(key: "\(number)", as: Int.self) == nil ? number : nil
                } catch is CacheError { return nil }
            }
            #expect(absent == [])
        }
    }

    @Test func `values of 0.4 stay on their shards while the servers lack the memory`() async throws {
        let sharded = try self.sharded()
        let value = String(repeating: "x", count: 100_000)
        for number in 0..<120 { try await sharded.create(key: "\(number)", value: value) }
        for server in self.servers { _ = try server.execute("CONFIG", "SET", "maxmemory", "13mb") }
        try await withHoldfast(self.service()) { service in
            let driver = try service.persistDriver()
            try await self.awaitFinding("not copied to all servers, because 127.0.0.1", of: service)
            try await driver.create(key: "new", value: value)
            #expect(try await driver.take(key: "0") == value)
        }
    }

    @Test func `once remembers for 30 days`() async throws {
        for service in try [
            self.service(), HoldfastService(url: self.servers[0].url + "/1"), HoldfastService(url: "memory:"),
        ] {
            try await withHoldfast(service) { service async throws in
                #expect(try await service.locks.once("a", keptFor: .seconds(30 * 86_400)) { _ in 1 } == 1)
                #expect(
                    try await service.locks.status(of: "a/done").holders.first?.remaining ?? .zero
                        > .seconds(29 * 86_400)
                )
            }
        }
    }
}
#endif
