// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Locks of one server, and what lies there.
@Suite("Locks on Redis", .timeLimit(.minutes(15)))
struct LockTests {
    @Test
    func `a lock is the plain Redlock key, held once, and its token grows`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let first = Make.request("x")
        let token = try #require(try await store.acquire(first).token)
        #expect(try redis.execute("GET", redis.key("x")) == first.id.secret)
        #expect(try #require(try redis.number("PTTL", redis.key("x"))) > 5000)
        let other = Make.request("x", contention: .fail)
        #expect(try await store.acquire(other).isBusy)
        #expect(try await store.release(first.key) == .released)
        #expect(try redis.execute("EXISTS", redis.key("x")) == "0")
        #expect(try await store.release(first.key) == .alreadyLost)
        let later = try #require(try await store.acquire(Make.request("x")).token)
        #expect(later > token)
    }

    @Test
    func `one lock that became something else does not stop the renewal of others`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let requests = ["a", "b", "c"].map { Make.request($0) }
        for request in requests { #expect(try await store.acquire(request).token != nil) }
        try redis.execute("DEL", redis.key("b"))
        try redis.execute("HSET", redis.key("b"), "field", "1")
        let replies = try await store.renew(requests.map { Renewal(key: $0.key, lease: .seconds(30)) })
        #expect(replies == [.renewed(revokeRequested: false), .lost(.expired), .renewed(revokeRequested: false)])
        #expect(try #require(try redis.number("PTTL", redis.key("c"))) > 20_000)
    }

    @Test
    func `many renewals are several commands, whose replies are in the order of the locks`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let requests = (0..<250).map { Make.request(Resource("\($0)")) }
        for request in requests { #expect(try await store.acquire(request).token != nil) }
        try redis.execute("DEL", redis.key("170"))
        let replies = try await store.renew(requests.map { Renewal(key: $0.key, lease: .seconds(30)) })
        #expect(replies.indices.filter { replies[$0] == .lost(.expired) } == [170])
        #expect(replies.count { $0 == .renewed(revokeRequested: false) } == 249)
    }

    @Test
    func `a record that became something else stops neither the renewal nor the listing of others`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let requests = [Make.request("a"), Make.request("b", mode: .shared), Make.request("c"), Make.request("d")]
        for request in requests { #expect(try await store.acquire(request).token != nil) }
        let waiter = Make.request("d", holding: ["00000000"])
        #expect(try await store.acquire(waiter).queued != nil)
        _ = try await store.waits(of: waiter.owner, for: "a")
        for name in ["a", "b"] {
            try redis.execute("DEL", redis.key(name, "h"))
            try redis.execute("LPUSH", redis.key(name, "h"), "x")
        }
        // Who is the key's holder by its value goes on being that; of several beside each other nobody can say.
        let replies = try await store.renew(requests.map { Renewal(key: $0.key, lease: .seconds(30)) })
        let renewed = RenewReply.renewed(revokeRequested: false)
        #expect(replies == [renewed, .unknown, renewed, renewed])
        #expect(try #require(try redis.number("PTTL", redis.key("a"))) > 20_000)
        let found = try await Self.survey("*", store)
        #expect(Set(found.keys) == ["a", "b", "c", "d"])
        #expect(found["c"]?.holders.first?.reference == requests[2].id.reference)
        #expect(try await store.waits(of: waiter.owner, for: "d").map(\.resource) == ["d"])
        try redis.execute("DEL", redis.key("a"))
        #expect(try await store.renew([Renewal(key: requests[0].key, lease: .seconds(30))]) == [.lost(.expired)])
    }

    @Test
    func `what an owner waited for is not remembered for long`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        #expect(try await store.acquire(Make.request("x")).token != nil)
        let waiter = Make.request("x", holding: ["00000000"])
        #expect(try await store.acquire(waiter).queued != nil)
        #expect(try await store.waits(of: waiter.owner, for: "x").count == 1)
        let life = try #require(try redis.number("PTTL", "hf:o:{\(waiter.owner.id)}"))
        #expect(life > 60_000 && life <= 600_000)
    }

    @Test
    func `the same request sent again renews its grant, and after its end it is finished`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let request = Make.request("x")
        let token = try await store.acquire(request).token
        #expect(token != nil)
        #expect(try await store.acquire(request).token == token)
        #expect(try await store.release(request.key) == .released)
        #expect(try await store.acquire(request) == .finished)
        #expect(try redis.execute("EXISTS", redis.key("x")) == "0")

        let withdrawn = Make.request("x")
        #expect(try await store.withdraw(withdrawn.key) == .notFound)
        #expect(try await store.acquire(withdrawn) == .finished)
    }

    @Test
    func `a release hands the lock to the next waiter in order of arrival and priority`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let signals = Signals(of: store)
        let holder = Make.request("x", lease: .seconds(60), label: "the holder")
        let second = Make.request("x", claimTimeout: .seconds(30))
        let third = Make.request("x", lease: .seconds(60), claimTimeout: .seconds(20), priority: 1)
        #expect(try await store.acquire(holder).token != nil)
        let place = try #require(try await store.acquire(second).queued)
        #expect(place.position == 0)
        #expect(place.blockers.first?.owner?.label == "the holder")
        #expect(place.blockers.first?.reference == holder.id.reference)
        #expect(place.checkAfter > .seconds(50))
        #expect(try await store.acquire(third).queued?.position == 0)
        #expect(try await store.acquire(second).queued?.position == 1)

        #expect(try await store.release(holder.key) == .released)
        #expect(await signals.receive(.granted(third.id)))
        #expect(await signals.receive(.check(second.id, after: .seconds(20))))
        #expect(try redis.execute("GET", redis.key("x")) == third.id.secret)
        #expect(try await store.status(of: "x").holders.first?.isAccepting == true)
        #expect(try await store.acquire(third).token != nil)
        #expect(try await store.status(of: "x").holders.first?.isAccepting == false)
        #expect(try await store.withdraw(third.key) == .released)
        #expect(await signals.receive(.granted(second.id)))
    }

    @Test
    func `a waiter that does not accept loses the lock to the next, without a rest`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let signals = Signals(of: store)
        let holder = Make.request("x")
        let silent = Make.request("x", claimTimeout: .milliseconds(300), lockDelay: .seconds(30))
        let next = Make.request("x", claimTimeout: .seconds(30))
        #expect(try await store.acquire(holder).token != nil)
        #expect(try await store.acquire(silent).queued != nil)
        #expect(try await store.acquire(next).queued != nil)
        #expect(try await store.release(holder.key) == .released)
        #expect(await signals.receive(.granted(silent.id)))
        try await Task.sleep(for: .milliseconds(310))
        #expect(try await store.acquire(next).token != nil)
    }

    @Test
    func `a hold that ends without a release lets the resource rest for its lock delay`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let holder = Make.request("x", lease: .milliseconds(100), lockDelay: .seconds(10))
        #expect(try await store.acquire(holder).token != nil)
        try await Task.sleep(for: .milliseconds(150))
        #expect(try await store.status(of: "x").restingFor != nil)
        let place = try #require(try await store.acquire(Make.request("x", claimTimeout: .seconds(30))).queued)
        #expect(place.blockers.isEmpty)
        #expect(place.checkAfter > .zero && place.checkAfter <= .seconds(10))
        #expect(try await store.renew([Renewal(key: holder.key, lease: .seconds(1))]) == [.lost(.expired)])
        try await Task.sleep(for: place.checkAfter)
        #expect(try await store.acquire(Make.request("x", contention: .fail)).isBusy)
    }

    @Test
    func `force takes the lock from its holder, tells it, and hands it on`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let signals = Signals(of: store)
        let holder = Make.request("x")
        let next = Make.request("x", claimTimeout: .seconds(30))
        let token = try #require(try await store.acquire(holder).token)
        #expect(try await store.acquire(next).queued != nil)
        #expect(try await store.forceRelease("x").first?.fencingToken == token)
        #expect(await signals.receive(.lost(holder.id, .forced)))
        #expect(await signals.receive(.granted(next.id)))
        #expect(try #require(try await store.acquire(next).token) > token)
        #expect(try await store.acquire(holder) == .finished)
    }

    @Test
    func `a survey lists what is held or waited for, and nothing else`() async throws {
        let (redis, other) = (try await RedisSandbox("odd["), try await RedisSandbox())
        let store = try redis.store()
        for index in 0..<50 {
            let request = Make.request(Resource("job/\(index)"))
            #expect(try await store.acquire(request).token != nil)
            if index % 2 == 1 { #expect(try await store.release(request.key) == .released) }
        }
        let waiter = Make.request("job/0", label: "waits")
        #expect(try await store.acquire(waiter).queued != nil)
        for index in 0..<300 { try other.execute("SET", other.key("job/\(index)"), "1", "PX", "60000") }
        let found = try await Self.survey("job/*", store)
        #expect(found.count == 25)
        #expect(found["job/0"]?.waiters.first?.owner?.label == "waits")
        #expect(try await Self.survey("nothing", store).isEmpty)
    }

    private static func survey(
        _ pattern: ResourcePattern,
        _ store: some LockStore
    ) async throws -> [Resource: ResourceStatus] {
        var found: [Resource: ResourceStatus] = [:]
        var cursor: SurveyPage.Cursor?
        repeat {
            let page = try await store.survey(pattern, after: cursor)
            for status in page.resources { found[status.resource] = status }
            cursor = page.next
        } while cursor != nil
        return found
    }
}
