// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import RedisTestSupport
import Testing

/// What a user of the server must be allowed, and what callers are told when it is not.
@Suite("Permissions on Redis", .timeLimit(.minutes(15)))
struct PermissionTests {
    private func store(_ redis: RedisSandbox, _ user: String, _ settings: String = "") throws -> RedisLockStore {
        try RedisLockStore(url: redis.url(as: "\(user):\(RedisSandbox.password)", settings))
    }

    @Test(arguments: Trials.count(quick: ["odd*[x]"], thorough: ["lk", "", "odd*[x]"]))
    func `the least permissions suffice for all that a store does, and nothing else is asked for`(
        prefix: String
    ) async throws {
        let redis = try await RedisSandbox(prefix)
        let user = try redis.makeUser(RedisPermissions.rules(prefix: prefix.isEmpty ? "" : redis.prefix))
        // Those that let time pass need no command that others do not.
        let cases = StoreContract.cases.filter { prefix == "lk" || !$0.description.contains("lease") }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (number, promise) in cases.enumerated() {
                if number >= 8 { try await group.next() }
                group.addTask {
                    let subject = StoreContract.Subject(namePrefix: "\(number)/", shortLease: .seconds(5)) {
                        try self.store(redis, user)
                    }
                    try await promise.check(subject)
                }
            }
            try await group.waitForAll()
        }
        #expect(try !RedisSandbox.hasRefused(user, on: redis.server))
        if !prefix.isEmpty { #expect(try redis.execute("ACL", "DRYRUN", user, "GET", "other") != "OK") }
    }

    @Test(arguments: [0, 2])
    func `the least permissions suffice for a service whose tasks contend, and for many locks at once`(
        database: Int
    ) async throws {
        let redis = try await RedisSandbox()
        let user = try redis.makeUser(RedisPermissions.rules(prefix: redis.prefix, database: database))
        let rounds = Trials.count(quick: 1, thorough: 5)
        try await withLockService(store: try self.store(redis, user, "db=\(database)")) { locks in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for task in 0..<6 {
                    group.addTask { for _ in 0..<4 * rounds { try await locks.withLock("contended") { _ in } } }
                    group.addTask {
                        try await withThrowingTaskGroup(of: Void.self) { group in
                            for number in 0..<32 {
                                let name = Resource("own\(task)-\(number)")
                                group.addTask { for _ in 0..<rounds { try await locks.withLock(name) { _ in } } }
                            }
                            try await group.waitForAll()
                        }
                    }
                }
                try await group.waitForAll()
            }
        }
        #expect(try !RedisSandbox.hasRefused(user, on: redis.server))
    }

    @Test(arguments: [("-evalsha", "+evalsha"), ("resetkeys", "~NAME")])
    func `a permission that lacks is named`(rule: String, advice: String) async throws {
        let redis = try await RedisSandbox()
        let store = try self.store(redis, try redis.makeUser(RedisPermissions.rules(prefix: redis.prefix) + [rule]))
        let error = await #expect(throws: LockError.self) { try await store.acquire(Make.request("x")) }
        #expect(error?.code == .storeRefused)
        #expect(error?.message.contains(advice) == true, "\(error?.message ?? "")")
        #expect(error?.message.contains(RedisSandbox.password) == false)
    }

    @Test
    func `a connection needs no name`() async throws {
        let redis = try await RedisSandbox()
        let rules = RedisPermissions.rules(prefix: redis.prefix).filter { $0 != "+client|setname" }
        #expect(try await self.store(redis, try redis.makeUser(rules)).acquire(Make.request("x")).token != nil)
    }

    @Test
    func `a user with the least rights can do everything, and the server logs no refusal`() async throws {
        let redis = try await RedisSandbox()
        let user = try redis.makeUser(RedisPermissions.rules(prefix: redis.prefix))
        let store = try self.store(redis, user)
        let signals = Signals(of: store)
        let holder = Make.request("1", lease: .seconds(60))
        let waiter = Make.request("1", waitLimit: .seconds(3))
        let next = Make.request("1", claimTimeout: .seconds(30))
        #expect(try await store.acquire(holder).token != nil)
        #expect(try await store.acquire(waiter).queued != nil)
        #expect(try await store.acquire(next).queued != nil)
        #expect(try await store.renew([Renewal(key: holder.key, lease: .seconds(60))]) != [.lost(.expired)])
        #expect(try await store.revoke("1").reached == 1)
        _ = try await store.survey("*", after: nil)
        try await eventually("it waits on") { try await store.acquire(next).queued?.position == 0 }
        #expect(try await store.release(holder.key) == .released)
        #expect(await signals.receive(.granted(next.id)))
        #expect(try await store.forceRelease("1").count == 1)
        #expect(try await store.withdraw(waiter.key) == .notFound)
        try await self.shareAndUpgrade(store)
        let limit = try RateLimit(1, per: .seconds(60), burst: 0)
        #expect(try await store.takePermits(1, of: "1", within: limit).isAllowed)
        #expect(try !RedisSandbox.hasRefused(user, on: redis.server))
        let other = try RedisLockStore(
            url: "redis://\(user):\(RedisSandbox.password)@127.0.0.1:\(redis.server.port)?timeout=60s"
        )
        let error = await #expect(throws: LockError.self) { try await other.acquire(Make.request("other")) }
        #expect(error?.code == .storeRefused)
        #expect(try RedisSandbox.hasRefused(user, on: redis.server))
    }

    private func shareAndUpgrade(_ store: RedisLockStore) async throws {
        let reader = Make.request("2", mode: .shared, lease: .seconds(60))
        let updater = Make.request("2", mode: .update, lease: .seconds(60))
        #expect(try await store.acquire(reader).token != nil)
        #expect(try await store.acquire(updater).token != nil)
        let upgrade = Conversion(updater.key, to: .exclusive, contention: .queue)
        guard case .waiting = try await store.convert(upgrade) else {
            Issue.record("an upgrade beside a reader does not wait")
            return
        }
        #expect(try await store.waits(of: updater.owner, for: "2").map(\.resource) == ["2"])
        #expect(try await store.revoke("2").asked.count == 2)
        #expect(try await store.release(reader.key) == .released)
        #expect(try await store.status(of: "2").holders.map(\.mode) == [.exclusive])
        #expect(try await store.waits(of: updater.owner, for: "2").isEmpty)
        #expect(try await store.convert(Conversion(updater.key, to: .shared)) != .lost)
        #expect(try await store.forceRelease("2").count == 1)
    }

    @Test
    func `where messages are not permitted a waiter asks often and is served`() async throws {
        let redis = try await RedisSandbox()
        let store = try self.store(redis, try redis.makeUser(RedisPermissions.rules(prefix: "") + ["-subscribe"]))
        let holder = Make.request("x", lease: .seconds(60))
        let waiter = Make.request("x", claimTimeout: .seconds(30))
        #expect(try await store.acquire(holder).token != nil)
        for _ in 0..<2 { #expect(try #require(try await store.acquire(waiter).queued).checkAfter < .milliseconds(200)) }
        #expect(try await store.release(holder.key) == .released)
        #expect(try redis.execute("GET", redis.key("x")) == waiter.id.secret)
        #expect(try await store.acquire(waiter).token != nil)
        #expect(await store.diagnose().contains { $0.name == "messages" && $0.severity == .warning })
    }
}
