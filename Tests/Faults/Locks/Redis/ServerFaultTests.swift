// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import NIOPosix
import RedisTestSupport
import Testing

/// One server that dies, hangs, forgets, refuses or is none.
@Suite("One Redis server that fails", .fault, .timeLimit(.minutes(5)), .serialized)
struct ServerFaultTests {
    private func code(_ body: () async throws -> Void) async -> LockError.Code? {
        do {
            try await body()
            return nil
        } catch {
            return (error as? LockError)?.code
        }
    }

    @Test(.row("R1"))
    func `after a crash and restart of the server, the same lock is acquired and renewed again`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        let first = Make.request("x")
        let token = try #require(try await store.acquire(first).token)
        server.kill()
        let renewal = Renewal(key: first.key, lease: .seconds(10))
        #expect(await self.code { _ = try await store.renew([renewal]) } == .storeUnavailable)
        try await server.start()
        #expect(try await store.renew([renewal]) == [.lost(.expired)])
        let again = Make.request("x")
        #expect(try #require(try await store.acquire(again).token) > token)
        for _ in 0..<3 {
            let replies = try await store.renew([Renewal(key: again.key, lease: .seconds(10))])
            #expect(replies == [.renewed(revokeRequested: false)])
        }
    }

    @Test(.row("R1"))
    func `a server that restarts within the timeout of a call causes no error`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.url + "?timeout=5s")
        #expect(try await store.acquire(Make.request("x")).token != nil)
        server.kill()
        async let reply = store.acquire(Make.request("x"))
        try await server.start()
        #expect(try await reply.token != nil)
    }

    @Test(.row("R19"))
    func `lost scripts are sent again, and lost locks are reported at the next renewal`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        let request = Make.request("x")
        #expect(try await store.acquire(request).token != nil)
        try server.execute("SCRIPT", "FLUSH")
        let renewal = Renewal(key: request.key, lease: .seconds(10))
        #expect(try await store.renew([renewal]) == [.renewed(revokeRequested: false)])
        try server.execute("FLUSHALL")
        #expect(try await store.renew([renewal]) == [.lost(.expired)])
        #expect(try await store.release(request.key) == .alreadyLost)
    }

    @Test(.row("R18"))
    func `a waiter whose subscription is disconnected takes a free lock within a second`() async throws {
        try await measure("the notification of the waiter after the disconnection", within: .seconds(1)) {
            let server = try await RedisServer()
            let store = try RedisLockStore(url: server.calm)
            let signals = Signals(of: store)
            let holder = Make.request("x")
            let waiter = Make.request("x")
            #expect(try await store.acquire(holder).token != nil)
            #expect(try await store.acquire(waiter).queued != nil)
            try server.execute("CLIENT", "KILL", "TYPE", "pubsub")
            // The hand-over finds nobody listening, and the lock stays free for whoever asks first.
            #expect(try await store.release(holder.key) == .released)
            let woken = try #require(await signals.first(within: .seconds(60)) { $0 == .interrupted })
            #expect(try await store.acquire(waiter).token != nil)
            return woken
        }
    }

    @Test
    func `commands that belong together are all accepted or all rejected`() async throws {
        let server = try await RedisServer()
        var configuration = RedisConfiguration(port: Int(server.port))
        configuration.maximumPending = 3
        let loop = MultiThreadedEventLoopGroup.singleton.any()
        let connection = CommandConnection(try Connector(configuration, loop: loop))
        defer { connection.close() }
        let deadline = NIODeadline.now() + .seconds(20)
        // Neither is answered before there was no room.
        server.pause()
        defer { server.resume() }
        let (answers, answered) = AsyncStream<Bool>.makeStream()
        for _ in 0..<2 {
            connection.submit(.strings(["ECHO", "a"]), by: deadline) { outcome in
                answered.yield((try? outcome.get()) != nil)
            }
        }
        let outcomes = await connection.send(all: [.strings(["INCR", "n"]), .strings(["INCR", "n"])], by: deadline)
        #expect(outcomes.count == 2)
        for outcome in outcomes {
            guard case .failure(let error) = outcome else {
                Issue.record("a command was taken without room for those that belong to it")
                continue
            }
            #expect(error.code == .limitReached)
        }
        server.resume()
        for await isAnswered in answers.prefix(2) { #expect(isAnswered) }
        #expect(try server.execute("EXISTS", "n") == "0")
    }

    @Test(.row("R20"))
    func `10,000 commands with random deadlines never get the reply to another command`() async throws {
        let server = try await RedisServer()
        let configuration = RedisConfiguration(port: Int(server.port))
        let loop = MultiThreadedEventLoopGroup.singleton.any()
        let connection = CommandConnection(try Connector(configuration, loop: loop))
        defer { connection.close() }
        var right = 0
        var failed = 0
        for batch in 0..<100 {
            await withTaskGroup(of: Bool?.self) { group in
                for index in 0..<100 {
                    let text = "\(batch)-\(index)"
                    // One batch in four is impatient with a server that stalls; the others must all be answered.
                    let isHasty = batch % 4 == 0
                    let patience = isHasty ? TimeAmount.microseconds(.random(in: 50...25_000)) : .seconds(20)
                    group.addTask {
                        let stall = index == 0 && isHasty
                        let command = stall ? ["DEBUG", "SLEEP", "0.03"] : ["ECHO", text]
                        switch await connection.send(.strings(command), by: .now() + patience) {
                        case .success(let reply): return reply.text == (stall ? "OK" : text)
                        case .failure: return nil
                        }
                    }
                }
                for await outcome in group {
                    if let outcome {
                        #expect(outcome)
                        right += 1
                    } else {
                        failed += 1
                    }
                }
            }
        }
        #expect(right + failed == 10_000)
        #expect(right >= 7500 && failed > 100)
    }

    @Test(.row("R16"))
    func `a call to a server that does not respond ends at its timeout, and the next call gets its own reply`()
        async throws
    {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.url + "?timeout=1s")
        let request = Make.request("x")
        #expect(try await store.acquire(request).token != nil)
        server.pause()
        try await measure("a call with a timeout of 1 s", within: .milliseconds(1100)) {
            let start = ContinuousClock.now
            #expect(await self.code { _ = try await store.status(of: "x") } == .storeUnavailable)
            return start.duration(to: .now)
        }
        server.resume()
        #expect(try await store.acquire(request).token != nil)
        #expect(try await store.status(of: "x").holders.first?.reference == request.id.reference)
    }

    @Test(.row("R16"), arguments: [true, false])
    func `a wait ends at its time limit even if the server is down or does not respond`(isGone: Bool) async throws {
        let server = try await RedisServer()
        try await withLockService(store: RedisLockStore(url: server.url)) { locks in
            await #expect(throws: Never.self) { try await locks.withLock("x") { _ in } }
            if isGone { server.kill() } else { server.pause() }
            // Longer than a server is taken to answer because it has just done so.
            try await Task.sleep(for: .milliseconds(200))
            let state = isGone ? "gone" : "silent"
            for limit in [Duration.milliseconds(300), .seconds(3)] {
                let bar = limit + .milliseconds(400)
                try await measure("a wait of at most \(limit) for a server that is \(state)", within: bar) {
                    let start = ContinuousClock.now
                    #expect(
                        await self.code { try await locks.acquire("x", waitingAtMost: limit).release() }
                            == .storeUnavailable
                    )
                    return start.duration(to: .now)
                }
            }
            if !isGone { server.resume() }
        }
    }

    @Test(.row("R15"))
    func `a server that evicts keys is rejected unless the URL allows it`() async throws {
        let server = try await RedisServer(arguments: ["--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru"])
        let store = try RedisLockStore(url: server.calm)
        #expect(await self.code { _ = try await store.acquire(Make.request("x")) } == .storeRefused)
        #expect(await self.code { try await store.run() } == .storeRefused)
        let bold = try RedisLockStore(url: server.url + "?eviction=allow")
        #expect(try await bold.acquire(Make.request("x")).token != nil)
        #expect(await bold.diagnose().contains { $0.name == "eviction" && $0.severity == .warning })
    }

    @Test(.row("R14"))
    func `a wrong password is reported after one attempt, and never shown`() async throws {
        let server = try await RedisServer()
        try server.execute("ACL", "SETUSER", "locks", "on", ">right", "~*", "&*", "+@all")
        let address = "127.0.0.1:\(server.port)"
        let wrong = try RedisLockStore(url: "redis://locks:canary@\(address)?timeout=10s")
        // One try each, which waits for nothing.
        try await measure("the error for a wrong password", within: .milliseconds(200), tries: 1) {
            var times: [Duration] = []
            for _ in 0..<50 {
                let start = ContinuousClock.now
                let error = await #expect(throws: LockError.self) { try await wrong.acquire(Make.request("x")) }
                times.append(start.duration(to: .now))
                #expect(error?.code == .storeRefused)
                #expect(error?.description.contains("canary") == false)
            }
            return times
        }
        let log = try server.execute("ACL", "LOG").split(separator: "\n")
        let tries = zip(log, log.dropFirst()).filter { $0.0 == "count" }.compactMap { Int($0.1) }
        #expect(tries.count == 1 && tries.allSatisfy { $0 <= 50 }, "\(log)")
        let right = try RedisLockStore(url: "redis://locks:right@\(address)?timeout=10s")
        #expect(try await right.acquire(Make.request("x")).token != nil)
        try server.execute("CONFIG", "SET", "requirepass", "right")
        let none = try RedisLockStore(url: "redis://\(address)")
        #expect(await self.code { _ = try await none.acquire(Make.request("x")) } == .storeRefused)
        #expect(await self.code { try await none.run() } == .storeRefused)
    }

    @Test(.row("N6"))
    func `a server that is not Redis causes a clear error within the timeout`() async throws {
        let liar = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.writeAndFlush(ByteBuffer(string: "HTTP/1.1 400 Bad Request\r\n\r\n"))
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(liar.localAddress?.port)
        let misled = try RedisLockStore(url: "redis://127.0.0.1:\(port)?timeout=200ms")
        try await measure("a call with a timeout of 200 ms", within: .milliseconds(300)) {
            let start = ContinuousClock.now
            #expect(await self.code { _ = try await misled.acquire(Make.request("x")) } == .storeUnavailable)
            return start.duration(to: .now)
        }
        try await liar.close()
    }

    @Test(arguments: [
        ("-DENIED Redis is running in protected mode because protected mode is enabled", "protected mode"),
        ("-ERR max number of clients reached", "max number of clients"),
    ])
    func `the error for a connection that the server rejects quotes its reply`(line: String, words: String) async throws
    {
        let server = try await FakeServer(refusingWith: line)
        let store = try RedisLockStore(url: "redis://127.0.0.1:\(server.port)?timeout=500ms")
        let error = await #expect(throws: LockError.self) {
            try await store.acquire(Make.request("x", contention: .fail))
        }
        #expect(error?.message.contains(words) == true, "\(error?.message ?? "")")
    }

    @Test(.row("R14"))
    func `a server without free memory lets holders renew and release their locks`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        let requests = [Make.request("a", mode: .shared), Make.request("b"), Make.request("c")]
        for request in requests { #expect(try await store.acquire(request).token != nil) }
        try server.execute("CONFIG", "SET", "maxmemory", "1")
        let replies = try await store.renew(requests.map { Renewal(key: $0.key, lease: .seconds(30)) })
        #expect(replies == Array(repeating: .renewed(revokeRequested: false), count: 3))
        #expect(try await store.withdraw(requests[1].key) == .released)
        #expect(try await store.release(requests[2].key) == .released)
        #expect(try await store.release(requests[0].key) == .released)
    }

    @Test(.row("H8"))
    func `a dead waiter whose subscription is gone does not delay the next one`() async throws {
        try await measure("the grant to the next waiter", within: .milliseconds(500)) {
            let server = try await RedisServer()
            let store = try RedisLockStore(url: server.calm)
            let signals = Signals(of: store)
            let holder = Make.request("x", lease: .seconds(60))
            #expect(try await store.acquire(holder).token != nil)
            do {
                let doomed = try RedisLockStore(url: server.calm)
                #expect(try await doomed.acquire(Make.request("x")).queued?.position == 0)
            }
            let alive = Make.request("x")
            #expect(try await store.acquire(alive).queued?.position == 1)
            try await eventually("the dead waiter listens still") {
                try server.execute("PUBSUB", "CHANNELS", "hf:c:*").split(separator: "\n").count <= 1
            }
            let start = ContinuousClock.now
            #expect(try await store.release(holder.key) == .released)
            #expect(await signals.receive(.granted(alive.id)))
            return start.duration(to: .now)
        }
    }

    @Test(.row("R14", "R19"))
    func `a server that lost its scripts gets them again, and no concurrent request fails`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.url + "?timeout=20s")
        for round in 0..<10 {
            try server.execute("SCRIPT", "FLUSH")
            let requests = (0..<20).map { Make.request(Resource("lock\(round)-\($0)")) }
            try await withThrowingTaskGroup(of: AcquireReply.self) { group in
                for request in requests { group.addTask { try await store.acquire(request) } }
                for try await reply in group { #expect(reply.token != nil) }
            }
        }
    }

    @Test(.row("R14"))
    func `a wrong password causes one login attempt per second at most`() async throws {
        let server = try await RedisServer()
        let user = try RedisSandbox.makeUser(RedisPermissions.rules(prefix: ""), on: server)
        let store = try RedisLockStore(url: "redis://\(user):wrong@127.0.0.1:\(server.port)")
        let end = ContinuousClock.now.advanced(by: .milliseconds(2500))
        while ContinuousClock.now < end {
            await #expect(throws: LockError.self) { try await store.acquire(Make.request("x", contention: .fail)) }
            try await Task.sleep(for: .milliseconds(10))
        }
        // Each connection that was refused is counted in one entry: the same reason within a minute.
        let log = try server.execute("ACL", "LOG").split(separator: "\n")
        #expect(log.contains("auth"))
        let counts = zip(log, log.dropFirst()).filter { $0.0 == "count" }.compactMap { Int($0.1) }
        #expect((1...4).contains(counts.reduce(0, +)), "\(counts)")
    }
}
