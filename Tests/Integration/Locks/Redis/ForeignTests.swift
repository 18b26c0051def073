// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Waiting for holders that tell nobody when they let go: other programs on the same names.
@Suite("Foreign holders", .timeLimit(.minutes(15)))
struct ForeignTests {
    private func listening(_ store: RedisLockStore) async throws {
        // Messages are on their way once somebody has waited.
        let (held, waiter) = (Make.request("warm"), Make.request("warm"))
        _ = try await store.acquire(held)
        _ = try await store.acquire(waiter)
        _ = try await store.withdraw(waiter.key)
        _ = try await store.release(held.key)
    }

    @Test
    func `a foreign lease that ends, and a foreign holder after another, are noticed`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try await self.listening(store)
        let start = ContinuousClock.now
        try redis.execute("SET", redis.key("x"), "theirs", "NX", "PX", "300")
        try await withLockService(store: store) { locks in
            try await locks.withLock("x", waitingAtMost: .seconds(60)) { _ in
                #expect(start.duration(to: .now) >= .milliseconds(290))
            }
            try redis.execute("SET", redis.key("y"), "first", "NX")
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    try await locks.withLock("y", waitingAtMost: .seconds(60)) { _ in
                        let value = try redis.execute("GET", redis.key("y"))
                        #expect(value != "second")
                    }
                }
                try await Task.sleep(for: .milliseconds(100))
                try redis.execute("SET", redis.key("y"), "second")
                try await Task.sleep(for: .milliseconds(100))
                try redis.execute("DEL", redis.key("y"))
                try await group.waitForAll()
            }
        }
        #expect(try await store.status(of: "y").isFree)
    }

    @Test
    func `a foreign holder that lets go between the look and the watch is noticed`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try await self.listening(store)
        for round in 0..<Trials.count(quick: 20, thorough: 100) {
            try redis.execute("SET", redis.key("x"), "theirs", "NX", "PX", "60000")
            let request = Make.request("x", lease: .seconds(60), claimTimeout: .seconds(30))
            async let gone = Task.detached { try redis.execute("DEL", redis.key("x")) }.value
            var reply = try await store.acquire(request)
            _ = try await gone
            let signals = Signals(of: store)
            if let place = reply.queued, place.checkAfter > .seconds(1) {
                // Told before or after we listened here; the engine listens always.
                _ = await signals.first(within: .milliseconds(200)) { $0 == .check(request.id, after: .zero) }
            }
            try await eventually("it is not granted, round \(round)") {
                if reply.token == nil { reply = try await store.acquire(request) }
                return reply.token != nil
            }
            #expect(try await store.release(request.key) == .released)
        }
    }

    @Test(arguments: ["client|tracking", "client|id", "resetchannels &hf:c:*"])
    func `who may not be told asks ten times a second`(rule: String) async throws {
        let redis = try await RedisSandbox()
        // Redis 6.2 cannot take a subcommand back, so it is not given.
        let rules =
            RedisPermissions.rules(prefix: "").filter { $0 != "+\(rule)" }
            + (rule.contains(" ") ? rule.split(separator: " ").map(String.init) : [])
        let user = try redis.makeUser(rules)
        let store = try RedisLockStore(url: redis.url(as: "\(user):\(RedisSandbox.password)"))
        try await self.listening(store)
        try redis.execute("SET", redis.key("x"), "theirs", "NX", "PX", "60000")
        let request = Make.request("x")
        let place = try #require(try await store.acquire(request).queued)
        #expect(place.checkAfter < .milliseconds(200))
        try redis.execute("DEL", redis.key("x"))
        #expect(try await store.acquire(request).token != nil)
    }

    /// What other programs keep: structured text, numbers and words without an end, binary and empty values.
    @Test(arguments: ["{\"open\": 12}", "1042", "Hello", "<p>a page</p>", "a\nb", "é", ""])
    func `another program's data is no lock, whatever an operator wants`(value: String) async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try redis.execute("SET", redis.key("x"), value)
        for step in [{ _ = try await store.revoke("x") }, { _ = try await store.forceRelease("x") }] {
            let error = await #expect(throws: LockError.self) { try await step() }
            #expect(error?.message.contains("another program") == true, "\(error?.message ?? "")")
        }
        #expect(try redis.execute("GET", redis.key("x")) == value)
    }

    @Test(arguments: ["hello world", "https://example.com/a", "{\"open\": 12}"])
    func `another program's data is no lock either if it expires`(value: String) async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try redis.execute("SET", redis.key("x"), value, "PX", "600000")
        await #expect(throws: LockError.self) { try await store.forceRelease("x") }
        #expect(try redis.execute("GET", redis.key("x")) == value)
        // A word with an expiry is how many programs write a lock.
        try redis.execute("SET", redis.key("x"), "worker-7", "PX", "600000")
        #expect(try await store.forceRelease("x").count == 1)
    }

    @Test
    func `a request does not wait for another program's data`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try redis.execute("SET", redis.key("x"), "{\"open\": 12}")
        for contention in [LockRequest.Contention.fail, .queue] {
            let error = await #expect(throws: LockError.self) {
                try await store.acquire(Make.request("x", contention: contention))
            }
            #expect(error?.code == .storeCorrupted)
        }
        // An empty value may be a lock's.
        try redis.execute("SET", redis.key("x"), "")
        #expect(try await store.acquire(Make.request("x", contention: .fail)).isBusy)
        #expect(try redis.execute("EXISTS", redis.key("x")) == "1")
        // With an end, it is waited for.
        try redis.execute("SET", redis.key("x"), "{\"open\": 12}", "PX", "60000")
        #expect(try await store.acquire(Make.request("x")).queued != nil)
    }

    /// What other libraries put there: random tokens without an end, and any word with one.
    @Test(arguments: [
        ["5f2b7c1d9e8a4b60a3c4d5e6f7a8b9c0"], ["9Zk3mQ+/x1Y2u7vQbA4w5Q=="], ["1", "PX", "60000"],
        ["host-7:4711", "PX", "60000"],
    ])
    func `a lock of another library can be taken from it`(value: [String]) async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try redis.server.execute(["SET", redis.key("x")] + value)
        #expect(try await store.revoke("x").reached == 0)
        #expect(try await store.forceRelease("x").count == 1)
        #expect(try redis.execute("EXISTS", redis.key("x")) == "0")
    }
}
