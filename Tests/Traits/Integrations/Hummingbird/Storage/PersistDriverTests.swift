// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastCore
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import Synchronization
import Testing
import WebTestSupport

@testable import HoldfastHummingbird
@testable import HoldfastWeb

@Suite("HoldfastPersistDriver")
struct PersistDriverTests {
    private let clock = ManualClock()
    private let tier: MemoryCacheTier

    init() { self.tier = MemoryCacheTier(clock: self.clock) }

    private func driver() throws -> HoldfastPersistDriver { try HoldfastPersistDriver(self.tier, clock: self.clock) }

    @Test("The driver meets the contract of PersistDriver", arguments: PersistContract.all)
    func contract(_ rule: PersistContract) async throws {
        let (tier, clock) = (self.tier, self.clock)
        let bench = PersistContract.Bench {
            try HoldfastPersistDriver(tier, clock: clock)
        } advance: {
            clock.advance(by: $0)
        }
        try await rule.run(on: bench)
    }

    @Test("The driver meets the contract of PersistDriver on Redis", arguments: PersistContract.all)
    func redisContract(_ rule: PersistContract) async throws {
        let server = try await RedisServer(hasOwnClock: true)
        let url = server.url + "?timeout=20s"
        let ahead = Mutex(Duration.zero)
        let bench = PersistContract.Bench {
            try HoldfastPersistDriver(RedisCacheTier(try RedisCacheConnection(url: url)))
        } advance: { time in
            try server.setClock(
                ahead: ahead.withLock { ahead in
                    ahead += time
                    return ahead
                }
            )
        }
        try await rule.run(on: bench)
    }

    @Test("Only one of several concurrent calls takes a value")
    func take() async throws {
        let driver = try self.driver()
        try await driver.create(key: "code", value: 42, expires: .seconds(60))
        #expect(try await driver.take(key: "code", as: String.self) == nil)
        let (tier, clock) = (self.tier, self.clock)
        let taken = try await race(8) { _ -> Int? in
            try await HoldfastPersistDriver(tier, clock: clock).take(key: "code")
        }
        #expect(taken == [42])
        #expect(try await driver.get(key: "code", as: Int.self) == nil)
        try await driver.create(key: "code", value: 43)
        #expect(try await driver.take(key: "code") == 43)
    }

    @Test("A change does not restore a session that is removed at the same time")
    func removalDuringChange() async throws {
        let driver = try self.driver()
        let tier = InterruptedTier(self.tier) { try await driver.remove(key: "session") }
        let slow = try HoldfastPersistDriver(tier, clock: self.clock)
        try await driver.create(key: "session", value: "ada", expires: .seconds(3600))
        try await slow.set(key: "session", value: "ada, again")
        #expect(try await driver.get(key: "session", as: String.self) == nil)
    }

    @Test("set does not restore a value, however it was removed", arguments: 0..<3, [nil, Duration.seconds(60)])
    func setAfterRemoval(way: Int, expires: Duration?) async throws {
        var driver = try self.driver()
        if expires != nil { driver.sessionPrefix = "sess" }
        try await driver.create(key: "session", value: "ada", expires: .seconds(3600))
        switch way {
        case 0: try await driver.remove(key: "session")
        case 1: _ = try await driver.take(key: "session", as: String.self)
        default: try await driver.removeAll()
        }
        for pause in [0, way == 2 ? 500 : 3000] {
            self.clock.advance(by: .seconds(pause))
            await #expect(throws: CacheError.self) {
                try await driver.set(key: "session", value: "a", expires: expires)
            }
            #expect(try await driver.get(key: "session", as: String.self) == nil)
        }
        self.clock.advance(by: .seconds(601))
        try await driver.set(key: "session", value: "bob", expires: expires)
        #expect(try await driver.get(key: "session", as: String.self) == "bob")
    }

    @Test("set with an expiration time stores a value for a removed key, unless it is a session of Hummingbird")
    func allowedSet() async throws {
        let driver = try self.driver()
        for key in ["counter", "hbs.7"] {
            try await driver.remove(key: key)
            try? await driver.set(key: key, value: 1, expires: .seconds(60))
        }
        #expect(try await driver.get(key: "counter", as: Int.self) == 1)
        #expect(try await driver.get(key: "hbs.7", as: Int.self) == nil)
    }

    @Test func `saving a session that has expired does not bring it back`() async throws {
        let driver = try self.driver()
        try await driver.set(key: "hbs.short", value: "ada", expires: .seconds(60))
        try await driver.set(key: "hbs.long", value: "ada", expires: .seconds(3600))
        self.clock.advance(by: .seconds(61))
        let error = await #expect(throws: CacheError.self) { try await driver.set(key: "hbs.short", value: "cart") }
        #expect(error?.code == .conflict && error?.underlying is EndedSession)
        #expect(try await driver.get(key: "hbs.short", as: String.self) == nil)

        for key in ["hbs.long", "setting"] { try await driver.set(key: key, value: "cart") }
        #expect(try await driver.getWithTTL(key: "hbs.long", as: String.self)?.ttl == .seconds(3539))
        #expect(try await driver.get(key: "setting", as: String.self) == "cart")
        try await driver.set(key: "hbs.short", value: "bob", expires: .seconds(60))
    }

    @Test("The tier has no keys as text, and its names do not work as keys")
    func hashedNames() async throws {
        let driver = try self.driver()
        try await driver.create(key: "secret", value: "ada")
        try await driver.remove(key: "other secret")
        let names = try await self.tier.keys(in: "persist", prefix: "", after: nil).keys
        #expect(!names.isEmpty && !names.joined().contains("secret"))
        for name in names {
            #expect(try await driver.get(key: name, as: String.self) == nil)
            #expect(try await PlainValues(tier: self.tier).get(name) == nil)
            try await driver.remove(key: name)
        }
        #expect(try await driver.get(key: "secret", as: String.self) == "ada")
    }

    @Test("A value under its plain key stays valid, and a new one gets a hashed name")
    func plainKeys() async throws {
        let driver = try self.driver()
        let earlier = PlainValues(tier: self.tier)
        try await earlier.set("old", json: "1")
        await #expect(throws: PersistError.duplicate) { try await driver.create(key: "old", value: 2) }
        #expect(try await driver.get(key: "old", as: Int.self) == 1)
        try await driver.set(key: "old", value: 2)
        #expect(try await earlier.get("old") == "2")
        try await driver.remove(key: "old")
        #expect(try await earlier.get("old") == nil)

        try await driver.create(key: "new", value: 3)
        #expect(try await earlier.get("new") == nil)
    }

    @Test("removeAll removes all values, but no later ones")
    func removeAll() async throws {
        let driver = try self.driver()
        let other = try HoldfastPersistDriver(self.tier, name: "other", clock: self.clock)
        try await driver.create(key: "old", value: 1)
        try await other.create(key: "old", value: 2)
        try await driver.removeAll()
        #expect(try await driver.get(key: "old", as: Int.self) == nil)
        #expect(try await other.get(key: "old", as: Int.self) == 2)
        try await driver.create(key: "old", value: 3)
        self.clock.advance(by: .seconds(365 * 24 * 60 * 60))
        #expect(try await driver.get(key: "old", as: Int.self) == 3)
    }

    @Test("Changing a value does not extend its time to live")
    func ttlIsExact() async throws {
        let clock = self.clock
        let slow = try HoldfastPersistDriver(
            InterruptedTier(self.tier) { clock.advance(by: .seconds(10)) },
            clock: clock
        )
        let driver = try self.driver()
        try await driver.create(key: "session", value: 0, expires: .seconds(3600))
        for number in 1...10 {
            try await slow.set(key: "session", value: number)
            clock.advance(by: .seconds(10))
        }
        let left = try #require(try await driver.getWithTTL(key: "session", as: Int.self))
        #expect(left.object == 10)
        #expect(left.ttl == .seconds(3600 - 200))
    }

    @Test("While the tier is down, calls fail without an effect")
    func outage() async throws {
        let driver = try self.driver()
        try await driver.create(key: "key", value: 1)
        self.tier.fault = .fail
        await #expect(throws: CacheError.self) { try await driver.get(key: "key", as: Int.self) }
        await #expect(throws: CacheError.self) { try await driver.create(key: "other", value: 1) }
        await #expect(throws: CacheError.self) { try await driver.remove(key: "key") }
        self.tier.fault = .none
        #expect(try await driver.get(key: "key", as: Int.self) == 1)
        #expect(try await driver.get(key: "other", as: Int.self) == nil)
    }

    @Test("Keys, values, names and tiers that cannot be used are rejected")
    func refusals() async throws {
        let driver = try self.driver()
        func code(_ work: () async throws -> Void) async -> CacheError.Code? {
            do {
                try await work()
                return nil
            } catch {
                return (error as? CacheError)?.code
            }
        }
        let long = String(repeating: "k", count: CacheLimits.maximumKey + 1)
        #expect(await code { try await driver.create(key: long, value: 1) } == .invalidArgument)
        let large = String(repeating: "v", count: CacheLimits.largestValue)
        #expect(await code { try await driver.create(key: "key", value: large) } == .invalidArgument)
        #expect(await code { _ = try HoldfastPersistDriver(self.tier, name: "") } == .invalidArgument)
    }
}

/// A tier that calls a function after each read, before it returns the result.
private final class InterruptedTier: CacheTier {
    private let base: MemoryCacheTier
    private let interruption: @Sendable () async throws -> Void

    init(_ base: MemoryCacheTier, interruption: @escaping @Sendable () async throws -> Void) {
        self.base = base
        self.interruption = interruption
    }

    var name: String { self.base.name }

    func run() async throws {}

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        let reading = try await self.base.read(keys, in: namespace)
        try await self.interruption()
        return reading
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.base.write(writes, in: namespace)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.base.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.base.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.base.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.base.keys(in: namespace, prefix: prefix, after: cursor)
    }
}
#endif
