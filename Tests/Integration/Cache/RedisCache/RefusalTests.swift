// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Synchronization
import Testing

/// What servers permit, what configurations may say, and what callers are told.
@Suite("Permissions and refusals of a cache", .timeLimit(.minutes(15)))
struct RefusalTests {
    /// A user of the shared server, whose rules are for a key prefix and a channel of its own.
    private struct User {
        let server: RedisServer
        let name: String
        let prefix: String
        let channel: String

        init(_ rules: [String] = [], prefix start: String = "cache") async throws {
            self.server = try await SharedServers.redis.value
            self.prefix = SharedServers.uniqueName(start) + ":"
            self.channel = SharedServers.uniqueName(start)
            let least = RedisCachePermissions.rules(prefix: self.prefix, channel: self.channel)
            self.name = try RedisSandbox.makeUser(least + rules, on: self.server)
        }

        var connection: RedisCacheConnection {
            get throws {
                let user = "\(self.name):\(RedisSandbox.password)"
                let url = "redis://\(user)@127.0.0.1:\(self.server.port)?timeout=60s"
                return try RedisCacheConnection(url: url, channel: self.channel)
            }
        }

        var tier: RedisCacheTier { get throws { try RedisCacheTier(self.connection, prefix: self.prefix) } }

        /// What the server would say to a command of the user.
        func tryOut(_ command: [String]) throws -> String {
            try self.server.execute(["ACL", "DRYRUN", self.name] + command)
        }
    }

    /// Redis 8 refuses `SUBSCRIBE` while it is full.
    @Test func `a full server is an outage of the bus, and no missing right`() async throws {
        let isFull = Mutex(true)
        let server = try await FakeServer { command in
            guard command.first == "SUBSCRIBE" else { return "+OK\r\n" }
            if isFull.withLock({ $0 }) { return "-OOM command not allowed when used memory > 'maxmemory'.\r\n" }
            return "*3\r\n$9\r\nsubscribe\r\n$\(command[1].utf8.count)\r\n\(command[1])\r\n:1\r\n"
        }
        let bus = RedisCacheBus(try RedisCacheConnection(url: "redis://127.0.0.1:\(server.port)?timeout=60s"))
        let error = await #expect(throws: CacheError.self) { try await bus.run() }
        #expect(error?.code == .tierUnavailable && error?.message.contains("out of memory") == true)
        isFull.withLock { $0 = false }
        try await withCacheService(bus: bus) { service in try await eventually { service.isListening } }
        withExtendedLifetime(server) {}
    }

    @Test
    func `the least permissions suffice for all that tier and bus do, and nothing else is asked for`() async throws {
        let user = try await User(prefix: "odd*[x]^-")
        try await forEach(in: TierContract.cases) { promise in
            try await promise.check(TierContract.Subject(shortLife: .seconds(12)) { try user.tier })
        }
        for promise in TierContract.busCases {
            try await promise.check { RedisCacheBus(try user.connection) }
        }
        try await user.tier.run()
        #expect(try !RedisSandbox.hasRefused(user.name, on: user.server))
        // What is not ours stays out of reach.
        for command in [
            ["GET", "other"], ["SET", "\(user.prefix.prefix(3))", "1"], ["FLUSHALL"], ["PUBLISH", "other", "1"],
        ] {
            #expect(try user.tryOut(command) != "OK", "\(command)")
        }
        #expect(try user.tryOut(["GET", "\(user.prefix)n:k"]) == "OK")
    }

    @Test(arguments: [
        ("-evalsha", "+evalsha"), ("-set", "ACL LOG"), ("-getrange", "ACL LOG"), ("resetkeys", "~cache"),
        ("-time", "+time"),
    ])
    func `a permission that lacks is named`(rule: String, advice: String) async throws {
        let user = try await User([rule])
        let error = await #expect(throws: CacheError.self) { try await user.tier.put(CacheEntry.write("k")) }
        #expect(error?.code == .tierRefused, "\(error as Any)")
        #expect(error?.message.contains(advice) == true, "\(error?.message ?? "")")
        #expect(error?.message.contains("RedisCachePermissions") == true)
        #expect(error?.message.contains(RedisSandbox.password) == false)
        #expect(try user.server.execute("EXISTS", "\(user.prefix)n:k") == "0")
    }

    @Test(arguments: [("-getrange", "+getrange"), ("resetkeys", "~cache"), ("-get", "+get"), ("-time", "+time")])
    func `a reader without a permission is told, not that nothing is there`(
        rule: String,
        advice: String
    ) async throws {
        let user = try await User([rule])
        let error = await #expect(throws: CacheError.self) { try await user.tier.get("k") }
        #expect(error?.code == .tierRefused && error?.message.contains(advice) == true, "\(error as Any)")
    }

    @Test
    func `a bus whose user may not listen ends, and says what is needed`() async throws {
        for (rule, advice) in [("-subscribe", "+subscribe"), ("resetchannels", "&cache")] {
            let bus = RedisCacheBus(try await User([rule]).connection)
            let error = await #expect(throws: CacheError.self) { try await bus.run() }
            #expect(error?.code == .tierRefused && error?.message.contains(advice) == true, "\(error as Any)")
        }
        let bus = RedisCacheBus(try await User(["resetchannels"]).connection)
        let error = await #expect(throws: CacheError.self) { try await bus.publish([1]) }
        #expect(error?.code == .tierRefused && error?.message.contains("&cache") == true, "\(error as Any)")
    }

    @Test
    func `a wrong password ends both, and is not in the error`() async throws {
        let user = try await User()
        let url = "redis://\(user.name):wrong-canary@127.0.0.1:\(user.server.port)?timeout=60s"
        let connection = try RedisCacheConnection(url: url)
        let tier = try RedisCacheTier(connection)
        for call in [{ try await tier.run() }, { try await RedisCacheBus(connection).run() }] {
            let error = await #expect(throws: CacheError.self) { try await call() }
            #expect(error?.code == .tierRefused && error?.message.contains("canary") == false, "\(error as Any)")
        }
    }

    @Test
    func `what cannot be used is said before anything is sent`() async throws {
        let quorum = #expect(throws: CacheError.self) { try RedisCacheConnection(url: "redis://u:canary@a,b,c") }
        #expect(quorum?.code == .invalidArgument && quorum?.message.contains("ShardedTier") == true)
        for url in ["http://a", "redis://a:x", "redis://a?timeout=1h", "redis://a/x", "nonsense"] {
            let error = #expect(throws: CacheError.self) { try RedisCacheConnection(url: url) }
            #expect(error?.code == .invalidArgument, "\(url): \(error as Any)")
        }
        var configuration = RedisConfiguration()
        configuration.timeout = .zero
        #expect(throws: CacheError.self) { try RedisCacheTier(configuration: configuration) }
        #expect(throws: CacheError.self) { try RedisCacheBus(configuration: RedisConfiguration(), channel: "") }
        for prefix in ["{", "a}", String(repeating: "p", count: 129)] {
            let error = #expect(throws: CacheError.self) {
                try RedisCacheTier(configuration: RedisConfiguration(), prefix: prefix)
            }
            #expect(error?.code == .invalidArgument)
        }
    }

    @Test
    func `the least user of locks and caches together is enough for a shared cache`() async throws {
        let server = try await SharedServers.redis.value
        // Each begins with taking everything away.
        let locks = RedisPermissions.rules(prefix: "").filter { !$0.hasPrefix("reset") && $0 != "-@all" }
        let channel = CacheEntry.channel()
        let user = try RedisSandbox.makeUser(RedisCachePermissions.rules(channel: channel) + locks, on: server)
        let url = "redis://\(user):\(RedisSandbox.password)@127.0.0.1:\(server.port)?timeout=60s"
        let name = SharedServers.uniqueName("cache")
        try await withSharedCaches(2, named: name, url: url, fillLease: .seconds(30), channel: channel) { caches in
            #expect(try await caches[0].value(for: "k") { "1" } == "1")
            #expect(try await caches[1].value(for: "k") { "2" } == "1")
            try await caches[1].remove("k")
            try await eventually("news do not come") { caches[0].cached("k") == nil }
            try await caches[0].invalidate(tag: "t")
        }
        #expect(try !RedisSandbox.hasRefused(user, on: server))
    }

    @Test
    func `a bus ends when its task is cancelled`() async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s"
        let bus = RedisCacheBus(try RedisCacheConnection(url: url, channel: CacheEntry.channel()))
        let log = BusLog(bus)
        try await running([bus]) { try await log.wait("for messages") { $0 == [.listening] } }
    }
}
