// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// The keys of a lock live while it is held, and for minutes after that; its tokens increase all the same.
@Suite("Expiry of keys on Redis", .timeLimit(.minutes(15)))
struct ExpiryTests {
    private static let hour: Duration = .seconds(3600)

    /// Returns the times to live of all keys, in seconds.
    private func lives(in redis: RedisSandbox) throws -> [Int] {
        try redis.keys().compactMap { try redis.number("TTL", $0) }
    }

    @Test(arguments: [LockMode.exclusive, .shared, .update, .permit(of: 2)])
    func `keys follow the lease when it is granted, renewed, handed over and released`(mode: LockMode) async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let first = Make.request("x", mode: mode, lease: Self.hour)
        #expect(try await store.acquire(first).token != nil)
        #expect(try self.lives(in: redis).allSatisfy((3300...3660).contains))
        _ = try await store.renew([Renewal(key: first.key, lease: Self.hour * 2)])
        #expect(try self.lives(in: redis).allSatisfy((6900...7260).contains))

        let next = Make.request("x", lease: Self.hour, claimTimeout: .seconds(60))
        #expect(try await store.acquire(next).queued != nil)
        // The renewal of a request that does not hold the lock leaves the record to the holder.
        _ = try await store.renew([Renewal(key: next.key, lease: .seconds(1))])
        #expect(try (6900...7260).contains(#require(try redis.number("TTL", redis.key("x", "h")))))
        #expect(try (1...300).contains(#require(try redis.number("TTL", redis.key("x", "q")))))
        #expect(try await store.release(first.key) == .released)
        #expect(try await store.acquire(next).token != nil)
        #expect(try self.lives(in: redis).allSatisfy((3300...3660).contains))

        #expect(try await store.release(next.key) == .released)
        _ = try await store.renew([Renewal(key: next.key, lease: Self.hour)])
        #expect(try self.lives(in: redis).map((1...60).contains) == [true])
        #expect(try await store.acquire(next) == .finished)
    }

    @Test
    func `no command leaves a key for more than two minutes`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let plain = Make.request("plain", lease: Self.hour)
        _ = try await store.acquire(plain)
        _ = try await store.release(plain.key)
        _ = try await store.acquire(Make.request("forced", mode: .shared, lease: Self.hour))
        _ = try await store.forceRelease("forced")
        _ = try await store.withdraw(Make.request("withdrawn").key)
        _ = try await store.release(Make.request("unknown").key)
        _ = try await store.convert(Conversion(Make.request("lost").key, to: .shared))
        _ = try await store.revoke("revoked")
        _ = try await store.acquire(Make.request("expiring", lease: .seconds(30)))
        let lives = try self.lives(in: redis)
        #expect(lives.count >= 7 && lives.allSatisfy((1...120).contains), "\(lives)")
    }

    @Test(arguments: [LockMode.exclusive, .shared])
    func `tokens increase when the record is gone and the clock is behind them`(mode: LockMode) async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: "redis://127.0.0.1:\(server.port)?timeout=20s")
        // An earlier version wrote this record while the clock was in the year 2096.
        try server.execute("SET", "hf:{x}:h", "F4000000000000000\(String(repeating: "-", count: 32)).|")
        var last = FencingToken(rawValue: 4_000_000_000_000_000)
        for round in 0..<4 {
            let request = Make.request("x", mode: mode)
            let token = try #require(try await store.acquire(request).token)
            #expect(token > last)
            last = token
            if round < 2 { _ = try await store.release(request.key) }
            #expect(try (1...120).contains(#require(Int(try server.execute("TTL", "hf:{x}:h")))))
            try server.execute("DEL", "x", "hf:{x}:h", "hf:{x}:s", "hf:{x}:e")
            // An earlier version does not know the high-water mark.
            if round == 2 {
                try server.execute("SET", "hf:{x}:h", "F1000000000000000\(String(repeating: "-", count: 32)).|")
            }
            // This creates a record without a token.
            if round % 2 == 1 { _ = try await store.withdraw(request.key) }
        }
    }

    @Test
    func `a plain grant and its release each raise a high-water mark that is too low or no token`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: "redis://127.0.0.1:\(server.port)?timeout=20s")
        let past: UInt64 = 1_000_000_000_000_000
        let future: UInt64 = 4_000_000_000_000_000
        let cases: [(mark: String, last: UInt64, above: UInt64)] = [
            ("\(past)", past, past), ("\(past)", 0, past), ("\(past)", future, future), ("\(future)", past, future),
            ("9999999999999999", past, past), ("junk", past, past),
        ]
        for (mark, last, above) in cases {
            try server.execute("SET", "hf:{x}:h", "G\(last)||0|0|0|0|0|0|0|0|0|0|0|||0||||")
            try server.execute("SET", "hf:o:{}:token", mark)
            let request = Make.request("x", lease: Self.hour)
            let token = try #require(try await store.acquire(request).token)
            #expect(token.rawValue > above)
            #expect(try server.execute("GET", "hf:o:{}:token") == String(token.rawValue))

            try server.execute("SET", "hf:o:{}:token", mark)
            #expect(try await store.release(request.key) == .released)
            #expect(try server.execute("GET", "hf:o:{}:token") == String(token.rawValue))
            #expect(try (1...60).contains(#require(Int(try server.execute("TTL", "hf:{x}:h")))))
        }
    }

    @Test(arguments: [LockMode.exclusive, .shared, .permit(of: 2)])
    func `the lock delay of a holder that vanished is shown before anybody asks`(mode: LockMode) async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        _ = try await store.acquire(Make.request("x", mode: mode, lease: Self.hour, lockDelay: .seconds(60)))
        try redis.execute("DEL", redis.key("x"))
        #expect(try await store.status(of: "x").restingFor != nil)
    }

    @Test
    func `a record keeps its token for two days if the user may not write the high-water mark`() async throws {
        let redis = try await RedisSandbox()
        let user = try redis.makeUser(RedisPermissions.rules(prefix: redis.prefix).filter { $0 != "~hf:o:*" })
        let store = try RedisLockStore(url: redis.url(as: "\(user):\(RedisSandbox.password)"))
        let request = Make.request("x")
        #expect(try await store.acquire(request).token != nil)
        #expect(try await store.release(request.key) == .released)
        #expect(try self.lives(in: redis).map { $0 > 170_000 } == [true])
    }
}
