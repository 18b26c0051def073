// SPDX-License-Identifier: Apache-2.0

import HoldfastFileCache
import HoldfastKit
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

@Suite("Locks in one store, and caches in another one", .timeLimit(.minutes(10)))
struct TwoStoresTests {
    /// A loader that does not return before the test says so.
    private final class HeldLoad: Sendable {
        private let begun = Atomic(false)
        private let released = Atomic(false)

        func load() async throws -> Int {
            self.begun.store(true, ordering: .relaxed)
            try await eventually { self.released.load(ordering: .relaxed) }
            return 1
        }

        func awaitBegin() async throws { try await eventually { self.begun.load(ordering: .relaxed) } }
        func release() { self.released.store(true, ordering: .relaxed) }
    }

    private var guardingWithLocks: HoldfastConfiguration {
        var configuration = HoldfastConfiguration()
        configuration.caches.guardsLoadsWithLocks = true
        return configuration
    }

    private func prices(in caches: CacheService, loadLease: Duration = .seconds(50)) throws -> SharedCache<String, Int>
    {
        try caches.sharedCache("prices") {
            $0.options.timeToLive = .seconds(600)
            $0.options.hardTimeout = .seconds(50)
            $0.options.tags = ["all"]
            $0.loadLease = loadLease
        }
    }

    @Test(arguments: ["sqlite:/tmp/locks.db", "zookeeper://z1", "memcached://m1", "redis://", " "])
    func `a second URL that keeps no caches is named as the cause`(url: String) {
        let error = #expect(throws: LockError.self) { try HoldfastService(url: "memory:", cachesURL: url) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.hasPrefix("the second URL") == true)
    }

    @Test func `a service says why it refuses the word that hides the caches from a command`() {
        let error = #expect(throws: LockError.self) { try HoldfastService(url: "memory:", cachesURL: "none") }
        #expect(error?.message.hasSuffix("only the commands take 'none'; for a service, leave this URL out") == true)
    }

    @Test func `two lock stores of one kind are told apart by their servers`() async throws {
        let servers = try await [RedisServer(), RedisServer()]
        defer { for server in servers { server.kill() } }
        let caches = try await RedisSandbox().url()
        try await withHoldfast(url: servers[0].url, cachesURL: caches) { first in
            try await withHoldfast(url: servers[1].url, cachesURL: caches) { second in
                try await eventually {
                    guard let one = await first.locks.storeIdentity() else { return false }
                    return await second.locks.storeIdentity()?.differs(from: one) == true
                }
            }
        }
    }

    @Test func `a service that takes no lock learns that its Redis has restarted`() async throws {
        let server = try await RedisServer()
        defer { server.kill() }
        try await withHoldfast(url: server.url, cachesURL: "memory:") { idle in
            try await idle.locks.withLock("connected") { _ in }
            try await server.restart()
            try await withHoldfast(url: server.url.replacing("127.0.0.1", with: "localhost")) { new in
                try await new.locks.withLock("connected") { _ in }
                let identities = await [idle.locks.storeIdentity(), new.locks.storeIdentity()].compactMap(\.self)
                #expect(identities.count == 2 && !identities[0].differs(from: identities[1]))
            }
        }
    }

    @Test(arguments: [true, false])
    func `a tier without a lock service lets one process load a key`(isRedis: Bool) async throws {
        let url = try await RedisSandbox().url()
        let directory = try TemporaryDirectory.make(prefix: "kit")
        defer { TemporaryDirectory.remove(directory) }
        func tier() throws -> any CacheTier {
            try isRedis ? RedisCacheTier(RedisCacheConnection(url: url)) : FileCacheTier(directory: directory)
        }
        try await withCacheService(tier: tier()) { first in
            try await withCacheService(tier: tier()) { second in
                let (one, other) = (try self.prices(in: first), try self.prices(in: second))
                let held = HeldLoad()
                async let mine = one.value(for: "tea") { try await held.load() }
                try await held.awaitBegin()
                #expect(await other.explain("tea").lock?.holders.count == 1)
                async let theirs = other.value(for: "tea") { 2 }
                held.release()
                #expect(try await [mine, theirs] == [1, 1])
            }
        }
    }

    @Test func `a wrong password in the second URL fails the start, and a server that is down does not`() async throws {
        let server = try await SharedServers.redis.value
        let error = await #expect(throws: LockError.self) {
            try await withHoldfast(url: "memory:", cachesURL: "redis://nobody:wrong@127.0.0.1:\(server.port)") { _ in }
        }
        #expect(error?.code == .storeRefused)
        let closed = try ReservedPort()
        try await withHoldfast(url: "memory:", cachesURL: "redis://127.0.0.1:\(closed.number)") { _ in }
        withExtendedLifetime(closed) {}
    }

    @Test func `an outage of the locks of loads is reported, and ends without a further load`() async throws {
        let proxy = try await FaultProxy(to: SharedServers.redis.value.port, isFramed: false)
        let locks = "redis://127.0.0.1:\(proxy.port)?prefix=\(SharedServers.uniqueName()):"
        try await withHoldfast(url: locks, cachesURL: "memory:", configuration: self.guardingWithLocks) { holdfast in
            let prices = try self.prices(in: holdfast.caches)
            proxy.refuse()
            for key in ["a", "b", "c"] { #expect(try await prices.value(for: key) { 1 } == 1) }
            try await eventually { holdfast.caches.reportForOperators().failing.contains("locks") }
            proxy.pass()
            try await eventually { holdfast.caches.report().locks == .closed }
            #expect(holdfast.caches.failures[.locks] == nil)
        }
    }

    @Test(arguments: [false, true])
    func `a full lock store fails the part locks only if it guards the loads`(guardsLoads: Bool) async throws {
        let server = try await RedisServer()
        let caches = try await RedisSandbox().url()
        let configuration = guardsLoads ? self.guardingWithLocks : HoldfastConfiguration()
        try await withHoldfast(url: server.url + "?timeout=60s", cachesURL: caches, configuration: configuration) {
            let prices = try self.prices(in: $0.caches)
            try server.execute("CONFIG", "SET", "maxmemory", "1")
            #expect(try await prices.value(for: "tea") { 1 } == 1)
            #expect(prices.statistics().unlockedFills == (guardsLoads ? 1 : 0))
            #expect(($0.caches.failures[.locks] != nil) == guardsLoads)
        }
    }

    @Test func `a cache that asks for locks is refused by a service without them`() async throws {
        let service = try CacheService(configuration: self.guardingWithLocks.caches, tier: MemoryCacheTier())
        let error = #expect(throws: CacheError.self) { try self.prices(in: service) }
        #expect(error?.message.contains("guardsLoadsWithLocks") == true)
        _ = try service.sharedCache("own", of: Int.self, keyedBy: Int.self) { $0.guardsLoadsWithLocks = false }
    }

    #if ZooKeeper && os(Linux)
    /// Returns a URL with a session that outlasts the `hardTimeout` of the cache.
    private func url(ofZooKeeperAt port: UInt16, path: String = SharedServers.uniqueName()) -> String {
        "zookeeper://127.0.0.1:\(port)/\(path)?session=60s&tick=200ms&timeout=20s&sharing=no"
    }

    /// Whether a process waits for a claim, which it marks with `!` after the token.
    private func hasAwaitedClaim(in redis: RedisSandbox) throws -> Bool {
        try redis.execute("KEYS", "*\(redis.prefix)*tea*").split(separator: "\n").contains {
            try redis.execute("GETRANGE", String($0), "16", "17") == "!{"
        }
    }

    /// The codes with which a rate limit, a latch and `once` fail.
    private func refusals(on locks: LockService) async -> [LockError.Code?] {
        [
            await lockErrorCode { _ = try await locks.rateLimiter("sms", 1, per: .seconds(600)).tryAcquire() },
            await lockErrorCode { try await CountDownLatch("import", count: 2, on: locks).countDown() },
            await lockErrorCode { try await locks.once("refund", keptFor: .seconds(600)) { _ in } },
        ]
    }

    @Test func `the second store keeps the rate limits, latches and records that ZooKeeper cannot`() async throws {
        let locks = try await self.url(ofZooKeeperAt: SharedServers.zooKeeper.value.port)
        let caches = try await RedisSandbox().url()
        try await withHoldfast(url: locks, cachesURL: caches) {
            #expect(await self.refusals(on: $0.locks) == [nil, nil, nil])
        }
        try await withHoldfast(url: locks, cachesURL: caches) { holdfast in
            let locks = holdfast.locks
            #expect(try await !locks.rateLimiter("sms", 1, per: .seconds(600)).tryAcquire().isAllowed)
            #expect(try await CountDownLatch("import", count: 2, on: locks).remaining() == 1)
            #expect(try await locks.once("refund", keptFor: .seconds(600)) { _ in true } == nil)
            let holders = try await locks.once("other", keptFor: .seconds(600)) { _ in
                try await locks.holders(of: "other")
            }
            #expect(holders?.count == 1)
        }
    }

    @Test func `a second store of one machine, or none, keeps none of them`() async throws {
        let locks = try await self.url(ofZooKeeperAt: SharedServers.zooKeeper.value.port)
        let directory = try TemporaryDirectory.make(prefix: "holdfast-second-")
        defer { TemporaryDirectory.remove(directory) }
        for caches in ["file:\(directory)", "memory:", locks] {
            try await withHoldfast(url: locks, cachesURL: caches) { holdfast in
                #expect(await self.refusals(on: holdfast.locks) == [.unsupported, .unsupported, .unsupported])
            }
        }
    }

    @Test func `a second store that evicts refuses them, and its caches go on`() async throws {
        let locks = try await self.url(ofZooKeeperAt: SharedServers.zooKeeper.value.port)
        let server = try await RedisServer()
        defer { server.kill() }
        try server.execute("CONFIG", "SET", "maxmemory", "100mb", "maxmemory-policy", "allkeys-lru")
        try await withHoldfast(url: locks, cachesURL: server.url) { holdfast in
            #expect(await self.refusals(on: holdfast.locks) == [.storeRefused, .storeRefused, .storeRefused])
            let price = try await self.prices(in: holdfast.caches).value(for: "tea") { 2 }
            #expect(price == 2)
            #expect(holdfast.failure == nil)
        }
    }

    @Test func `while ZooKeeper is silent, one process still loads a key for all`() async throws {
        let proxy = try await FaultProxy(to: SharedServers.zooKeeper.value.port, isFramed: false)
        let locks = self.url(ofZooKeeperAt: proxy.port)
        let redis = try await RedisSandbox()
        try await withHoldfast(url: locks, cachesURL: redis.url()) { first in
            try await withHoldfast(url: locks, cachesURL: redis.url()) { second in
                let (one, other) = (try self.prices(in: first.caches), try self.prices(in: second.caches))
                proxy.hold()
                defer { proxy.pass() }
                let held = HeldLoad()
                async let mine = one.value(for: "tea") { try await held.load() }
                try await held.awaitBegin()
                async let theirs = other.value(for: "tea") { 2 }
                try await eventually { try self.hasAwaitedClaim(in: redis) || other.cached("tea") != nil }
                held.release()
                #expect(try await [mine, theirs] == [1, 1])
                #expect(one.statistics().unlockedFills == 0)
            }
        }
    }

    @Test func `a load that ZooKeeper guards waits for the holder of its lock`() async throws {
        let locks = try await self.url(ofZooKeeperAt: SharedServers.zooKeeper.value.port)
        let caches = try await RedisSandbox().url()
        try await withHoldfast(url: locks, cachesURL: caches, configuration: self.guardingWithLocks) { holdfast in
            let prices = try self.prices(in: holdfast.caches)
            let lease = try await holdfast.locks.acquire("cache/prices/tea")
            async let price = prices.value(for: "tea") { 2 }
            try await eventually { prices.statistics().tierReadTimes.count > 1 }
            #expect(prices.statistics().loads == 0)
            try await withHoldfast(url: caches) { _ = try await self.prices(in: $0.caches).set(1, for: "tea") }
            await lease.release()
            #expect(try await price == 1)
            try await eventually(within: .seconds(40)) { await prices.explain("tea").lock?.holders.isEmpty == true }
        }
    }

    @Test func `ZooKeeper has the locks, and Redis has the entries and their claims`() async throws {
        let locks = try await self.url(ofZooKeeperAt: SharedServers.zooKeeper.value.port)
        let redis = try await RedisSandbox()
        let caches = redis.url()
        try await withHoldfast(url: locks, cachesURL: caches) { first in
            try await withHoldfast(url: locks, cachesURL: caches) { second in
                let (one, other) = (try self.prices(in: first.caches), try self.prices(in: second.caches))
                let held = HeldLoad()
                async let mine = one.value(for: "tea") { try await held.load() }
                try await held.awaitBegin()
                async let theirs = other.value(for: "tea") { 2 }
                #expect(try await second.locks.status(of: "cache/prices/tea").isFree)
                try await eventually { try self.hasAwaitedClaim(in: redis) }
                held.release()
                #expect(try await [mine, theirs] == [1, 1])
                try await eventually(within: .seconds(40)) { await other.explain("tea").lock?.holders.isEmpty == true }
                try await eventually { first.caches.isListening && second.caches.isListening }
                try await one.remove("tea")
                try await eventually { other.cached("tea") == nil }
            }
        }
    }

    @Test func `a loader that is cut off is replaced, while its other locks stay`() async throws {
        let server = try await SharedServers.zooKeeper.value
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let path = SharedServers.uniqueName()
        let redis = try await RedisSandbox()
        let redisProxy = try FaultProxy(to: redis.server.port, isFramed: false)
        let caches = redis.url()
        let proxied = caches.replacing(":\(redis.server.port)?", with: ":\(redisProxy.port)?")
        try await withHoldfast(url: self.url(ofZooKeeperAt: proxy.port, path: path), cachesURL: proxied) { first in
            try await withHoldfast(url: self.url(ofZooKeeperAt: server.port, path: path), cachesURL: caches) { second in
                let one = try self.prices(in: first.caches, loadLease: .seconds(5))
                let other = try self.prices(in: second.caches, loadLease: .seconds(5))
                let lease = try await first.locks.acquire("report")
                let held = HeldLoad()
                async let late = one.value(for: "tea") { try await held.load() }
                try await held.awaitBegin()
                proxy.hold()
                redisProxy.hold()
                #expect(try await other.value(for: "tea") { 2 } == 2)
                #expect(try await second.locks.status(of: "report").holders.count == 1)
                proxy.pass()
                redisProxy.pass()
                held.release()
                _ = try await late
                #expect(try await other.get("tea", consistency: .confirmed) == 2)
                await lease.release()
            }
        }
    }

    @Test(arguments: [false, true])
    func `after a move of the locks to ZooKeeper, loads replace the entries from before`(guardsLoads: Bool) async throws
    {
        let locks = try await self.url(ofZooKeeperAt: SharedServers.zooKeeper.value.port)
        let caches = try await RedisSandbox().url()
        try await withHoldfast(url: caches) { _ = try await self.prices(in: $0.caches).value(for: "tea") { 1 } }
        let configuration = guardsLoads ? self.guardingWithLocks : HoldfastConfiguration()
        try await withHoldfast(url: locks, cachesURL: caches, configuration: configuration) { holdfast in
            let prices = try self.prices(in: holdfast.caches)
            try await prices.invalidate(tag: "all")
            #expect(try await prices.value(for: "tea") { 2 } == 2)
            #expect(try await prices.get("tea", consistency: .confirmed) == 2)
        }
    }

    @Test func `what ZooKeeper alone cannot do says what to do`() async throws {
        try await withHoldfast(url: self.url(ofZooKeeperAt: SharedServers.zooKeeper.value.port)) { holdfast in
            let cache = #expect(throws: CacheError.self) { try self.prices(in: holdfast.caches) }
            #expect(cache?.message.contains("cachesURL:") == true)
            let once = await #expect(throws: LockError.self) {
                try await holdfast.locks.once("mail", keptFor: .seconds(60)) { _ in }
            }
            #expect(once?.code == .unsupported)
            #expect(once?.message.contains("`once`") == true)
        }
    }
    #endif
}
