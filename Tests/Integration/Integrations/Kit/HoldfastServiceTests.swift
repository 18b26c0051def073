// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

@Suite("Locks and caches from one URL", .timeLimit(.minutes(10)))
struct HoldfastServiceTests {
    enum Store: CaseIterable { case directory, redis, evictingRedis }

    /// Runs a test with the URL of a store that nobody else uses.
    private func with(_ store: Store, test: (String) async throws -> Void) async throws {
        switch store {
        case .directory:
            let directory = try TemporaryDirectory.make(prefix: "kit")
            defer { TemporaryDirectory.remove(directory) }
            try await test("file:\(directory)/not there yet")
        case .redis: try await test(RedisSandbox().url())
        case .evictingRedis:
            let server = try await RedisServer(arguments: ["--maxmemory-policy", "allkeys-lru"])
            defer { server.kill() }
            try await test(server.url + "?timeout=20s")
        }
    }

    private func prices(of holdfast: HoldfastService) throws -> SharedCache<String, Int> {
        try holdfast.caches.sharedCache("prices") { $0.options.timeToLive = .seconds(600) }
    }

    @Test("One of two services loads a key, and a removal reaches the other one", arguments: Store.allCases)
    func sharesCaches(store: Store) async throws {
        try await self.with(store) { url in
            try await withHoldfast(url: url) { first in
                try await withHoldfast(url: url) { second in
                    let (one, other) = (try self.prices(of: first), try self.prices(of: second))
                    try await eventually { first.caches.isListening && second.caches.isListening }
                    let loads = Loads()
                    async let mine = one.value(for: "anvil") { try await loads.next() }
                    async let theirs = other.value(for: "anvil") { try await loads.next() }
                    let values = try await [mine, theirs]
                    #expect(values == [1, 1])

                    try await one.remove("anvil")
                    try await eventually { other.cached("anvil") == nil }
                    #expect(try await other.value(for: "anvil") { try await loads.next() } == 2)
                }
            }
        }
    }

    @Test("Two services exclude each other", arguments: [Store.directory, .redis])
    func sharesLocks(store: Store) async throws {
        try await self.with(store) { url in
            try await withHoldfast(url: url) { first in
                try await withHoldfast(url: url) { second in
                    let lease = try await first.locks.acquire("nightly")
                    #expect(try await second.locks.tryWithLock("nightly") { _ in 1 } == nil)
                    _ = await lease.release()
                    #expect(try await second.locks.tryWithLock("nightly") { _ in 1 } == 1)
                }
            }
        }
    }

    @Test("A Redis that evicts gets no locks of the user, unless the URL allows it")
    func refusesLocksThatCanBeEvicted() async throws {
        try await self.with(.evictingRedis) { url in
            try await withHoldfast(url: url) { holdfast in
                let error = await #expect(throws: LockError.self) { try await holdfast.locks.withLock("x") { _ in } }
                #expect(error?.code == .storeRefused && error?.message.contains("allkeys-lru") == true)
                let prices = try self.prices(of: holdfast)
                #expect(try await prices.value(for: "anvil") { 3 } == 3)
            }
            try await withHoldfast(url: url + "&eviction=allow") { try await $0.locks.withLock("x") { _ in } }
        }
    }

    @Test("A Redis that hides its eviction policy gets no locks of the user, and keeps caches")
    func refusesLocksWithUnknownPolicy() async throws {
        let server = try await RedisServer()
        try server.execute("ACL", "SETUSER", "default", "-info", "-config")
        try await withHoldfast(url: server.url + "?timeout=60s") { holdfast in
            let error = await #expect(throws: LockError.self) { try await holdfast.locks.withLock("x") { _ in } }
            #expect(error?.code == .storeRefused && error?.message.contains("eviction=allow") == true)
            let prices = try self.prices(of: holdfast)
            #expect(try await prices.value(for: "anvil") { 3 } == 3)
        }
        try await withHoldfast(url: server.url + "?timeout=60s") { holdfast in
            let prices = try self.prices(of: holdfast)
            #expect(try await prices.value(for: "anvil") { 4 } == 3)
        }
    }

    @Test("memory: has locks and shared caches, for each service apart")
    func memory() async throws {
        for price in [1, 2] {
            try await withHoldfast(url: " \"memory:\"\r\n") { holdfast in
                let prices = try self.prices(of: holdfast)
                let found = try await holdfast.locks.withLock("x") { _ in try await prices.value(for: "a") { price } }
                #expect(found == price)
                try await prices.invalidateAll()
                #expect(try await prices.get("a") == nil)
            }
        }
    }

    @Test("A wrong password fails the start, and the closure does not run")
    func wrongPassword() async throws {
        let url = try await RedisSandbox().url(as: "nobody:canary")
        let error = await #expect(throws: LockError.self) {
            try await withHoldfast(url: url) { _ in _ = Issue.record("the closure ran") }
        }
        #expect(error?.code == .storeRefused && error?.message.contains("canary") == false)
        await #expect(throws: LockError.self) { try await HoldfastService(url: url).run() }
    }

    @Test("A service starts while its store is down, and uses it when it is back")
    func startsDuringOutage() async throws {
        let server = try await RedisServer()
        defer { server.kill() }
        server.kill()
        try await withHoldfast(url: server.url) { holdfast in
            let prices = try self.prices(of: holdfast)
            #expect(try await prices.value(for: "anvil") { 3 } == 3)
            try await server.start()
            try await eventually { (try? await holdfast.locks.withLock("x") { _ in true }) ?? false }
        }
    }

    @Test("A cancelled scope still releases its lock")
    func releasesWhenCancelled() async throws {
        try await self.with(.redis) { url in
            try await withHoldfast(url: url) { other in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask {
                        try await withHoldfast(url: url) { holdfast in
                            try await holdfast.locks.withLock("x") { _ in try await Task.sleep(for: .seconds(600)) }
                        }
                    }
                    try await eventually { try await !other.locks.holders(of: "x").isEmpty }
                    group.cancelAll()
                }
                #expect(try await other.locks.holders(of: "x").isEmpty)
            }
        }
    }

    @Test("The handle starts once, writes what is queued when it shuts down, and does not start again")
    func handle() async throws {
        let holdfast = try HoldfastService(url: "memory:")
        let source = Source(locks: holdfast.locks)
        let orders = try holdfast.caches.sharedCache("orders", of: Int.self, keyedBy: Int.self) {
            $0.writing = .behind(source, journal: SimulatedJournal()) { $0.maximumDelay = .seconds(3600) }
        }
        try await holdfast.start()
        try await holdfast.start()
        await #expect(throws: LockError.self) { try await holdfast.run() }
        try await orders.writeToSource(70, for: 7)
        await holdfast.shutDown()
        await holdfast.shutDown()
        #expect(source.keys.withLock { $0 } == [7])
        #expect(holdfast.failure == nil)
        #expect(await #expect(throws: LockError.self) { try await holdfast.start() }?.code == .notRunning)
    }

    @Test("A shutdown does not wait for a loader that ignores cancellation, such as one that shuts down itself")
    func stuckLoader() async throws {
        var configuration = HoldfastConfiguration()
        configuration.caches.drainTimeout = .milliseconds(10)
        let holdfast = try HoldfastService(url: "memory:", configuration: configuration)
        let prices = try self.prices(of: holdfast)
        try await holdfast.start()
        _ = try? await prices.value(for: "anvil") {
            await holdfast.shutDown()
            return 1
        }
        await holdfast.shutDown()
        #expect(await #expect(throws: LockError.self) { try await holdfast.locks.acquire("x") }?.code == .notRunning)
    }

    @Test("A shutdown cancels a holder, which releases its lock in the store")
    func cancelsHolders() async throws {
        let sandbox = try await RedisSandbox()
        let holdfast = try HoldfastService(url: sandbox.url())
        try await holdfast.start()
        let holder = Task { try await holdfast.locks.withLock("x") { _ in try await Task.sleep(for: .seconds(600)) } }
        try await eventually { try await !holdfast.locks.holders(of: "x").isEmpty }
        await holdfast.shutDown()
        await #expect(throws: LockError.self) { try await holder.value }
        try await eventually { try sandbox.number("EXISTS", sandbox.key("x")) == 0 }
    }

    @Test("On three new servers, a lock that seems held is an outage, so that a load does not wait for it")
    func youngMajority() async throws {
        let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        defer { for server in servers { server.kill() } }
        let url = "redis://" + servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",") + "?timeout=20s"
        try await withHoldfast(url: url + "&guard=off") { unguarded in
            let lease = try await unguarded.locks.acquire("cache/prices/anvil")
            try await withHoldfast(url: url + "&guard=1h") { holdfast in
                let price = try await self.prices(of: holdfast).value(for: "anvil") { 3 }
                #expect(price == 3)
            }
            _ = await lease.release()
        }
    }

    @Test("A service that never ran can be shut down")
    func shutDownFirst() async throws {
        let holdfast = try HoldfastService(url: "memory:")
        await holdfast.shutDown()
        #expect(await #expect(throws: LockError.self) { try await holdfast.locks.acquire("x") }?.code == .notRunning)
    }

    private func cacheWithBrokenJournal(in holdfast: HoldfastService) throws -> Cache<Int, Int> {
        try holdfast.caches.cache("orders") {
            $0.writing = .behind(Source(locks: holdfast.locks), journal: FileWriteJournal(directory: "/dev/null/x"))
        }
    }

    @Test("An error that ends the service is told to later callers")
    func failure() async throws {
        let holdfast = try HoldfastService(url: "memory:")
        try await holdfast.start()
        let orders = try self.cacheWithBrokenJournal(in: holdfast)
        try await eventually { holdfast.failure != nil }
        let late = await #expect(throws: CacheError.self) { try await orders.value(for: 1) { 1 } }
        #expect(late?.message.contains("/dev/null/x") == true)
        await holdfast.shutDown()
    }

    @Test("An error that ends the service cancels the closure of its scope")
    func failureInScope() async throws {
        func serve(_ holdfast: HoldfastService) async throws {
            _ = try self.cacheWithBrokenJournal(in: holdfast)
            try await Task.sleep(for: .seconds(3600))
        }
        let error = await #expect(throws: CacheError.self) { try await withHoldfast(url: "memory:", serve) }
        #expect(error?.code == .storage)
    }

    @Test("The closure runs in the caller's isolation and returns anything")
    @MainActor
    func isolation() async throws {
        final class Plain { var count = 0 }
        let plain = Plain()
        let result = try await withHoldfast(url: "memory:") { _ in
            MainActor.assertIsolated()
            plain.count += 1
            return plain
        }
        #expect(result === plain && plain.count == 1)
    }

    @Test(arguments: [
        ("", "is empty"), ("localhost:6379", "put redis:// before it"), ("file:cache", "is relative"),
        ("memcached://user:canary@host", "HoldfastService(locks:caches:)"), ("redis://", "has no host"),
        ("redis://:canary@host/x", "database"),
    ])
    func badURL(url: String, cause: String) {
        let error = #expect(throws: LockError.self) { try HoldfastService(url: url) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.contains(cause) == true && error?.message.contains("canary") == false, "\(error as Any)")
    }

    @Test("Only a missing variable is replaced by the default")
    func environment() throws {
        #expect(try HoldfastService.url(from: "redis://a", default: "memory:") == "redis://a")
        #expect(try HoldfastService.url(from: nil, default: "memory:") == "memory:")
        #expect(throws: LockError.self) { try HoldfastService.url(from: " ", default: "memory:") }
        #expect(throws: LockError.self) { try HoldfastService.url(from: nil, default: nil) }
    }
}

/// A source that needs a lock for each write.
private final class Source: CacheWriter {
    let locks: LockService
    let keys = Mutex<[Int]>([])

    init(locks: LockService) { self.locks = locks }

    func write(_ changes: [CacheChange<Int, Int>]) async throws {
        try await self.locks.withLock("source") { _ in self.keys.withLock { $0 += changes.map(\.key) } }
    }
}

/// A slow loader that returns the number of its calls.
private final class Loads: Sendable {
    private let count = Atomic(0)

    func next() async throws -> Int {
        let number = self.count.add(1, ordering: .relaxed).newValue
        try await Task.sleep(for: .milliseconds(200))
        return number
    }
}
