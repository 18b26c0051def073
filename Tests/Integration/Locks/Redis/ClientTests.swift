// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Ways to a server, and what a client says of one that is odd.
@Suite("Redis clients", .timeLimit(.minutes(15)))
struct ClientTests {
    private static let compareAndDelete =
        "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end"

    private func refusal(by store: RedisLockStore) async -> LockError? {
        await #expect(throws: LockError.self) { try await store.acquire(Make.request("x")) }
    }

    private func refusal(_ url: String) async throws -> LockError? {
        await self.refusal(by: try RedisLockStore(url: url))
    }

    /// A port that closes every connection at once.
    private static func closedPort() async throws -> FaultProxy {
        let proxy = try FaultProxy(to: try await SharedServers.redis.value.port, isFramed: false)
        proxy.refuse()
        return proxy
    }

    private func works(_ store: any LockStore) async throws {
        let request = Make.request("x")
        #expect(try await store.acquire(request).token != nil)
        let waiter = Make.request("x", claimTimeout: .seconds(30))
        #expect(try await store.acquire(waiter).queued != nil)
        #expect(try await store.release(request.key) == .released)
        #expect(try await store.acquire(waiter).token != nil)
        #expect(try await store.release(waiter.key) == .released)
    }

    @Test
    func `a Unix socket is a way to a server`() async throws {
        let redis = try await RedisSandbox()
        let directory = redis.server.directory
        let url = "redis+unix://\(directory)/redis.sock?db=2&timeout=20s&prefix=\(SharedServers.uniqueName())"
        let configuration = try RedisConfiguration(url: url)
        #expect(configuration.database == 2)
        #expect(configuration.description == "redis+unix://\(directory)/redis.sock")
        try await self.works(try RedisLockStore(configuration: configuration))
        let gone = try await self.refusal("redis+unix://\(directory)/other.sock?timeout=300ms")
        #expect(gone?.code == .storeUnavailable && gone?.message.contains("other.sock") == true)
    }

    @Test
    func `tasks on the thread of the connections lock and wait as anywhere`() async throws {
        let redis = try await RedisSandbox()
        let store = try RedisLockStore(url: redis.url("executor=loop"))
        try await withLockService(store: store) { locks in
            try await withTaskExecutorPreference(store.executor) {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for _ in 0..<8 {
                        group.addTask { for _ in 0..<50 { try await locks.withLock("x") { _ in } } }
                    }
                    try await group.waitForAll()
                }
            }
        }
    }

    @Test
    func `plain Redlock clients and ours exclude each other, with or without a lease`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        #expect(try redis.execute("SET", redis.key("x"), "theirs", "NX", "PX", "90000") == "OK")
        let place = try #require(try await store.acquire(Make.request("x")).queued)
        #expect(place.blockers.first?.owner == nil && place.blockers.first?.reference == nil)
        #expect(try #require(place.blockers.first?.remaining) > .seconds(50))
        #expect(place.checkAfter > .seconds(50))
        #expect(try redis.execute("EVAL", Self.compareAndDelete, "1", redis.key("x"), "ours") == "0")
        #expect(try redis.execute("EVAL", Self.compareAndDelete, "1", redis.key("x"), "theirs") == "1")
        let mine = Make.request("y")
        #expect(try await store.acquire(mine).token != nil)
        #expect(try redis.execute("SET", redis.key("y"), "theirs", "NX", "PX", "60000") == "(nil)")
        #expect(try await store.release(mine.key) == .released)

        #expect(try redis.execute("SET", redis.key("z"), "2f6c1e9a07d84b53a1c0", "NX") == "OK")
        guard case .busy(let blockers) = try await store.acquire(Make.request("z", contention: .fail)) else {
            Issue.record("a foreign lock without a lease was not respected")
            return
        }
        #expect(blockers.first?.remaining == nil)
        #expect(try await store.status(of: "z").holders.count == 1)
        #expect(try await store.revoke("z").reached == 0)
        #expect(try await store.forceRelease("z").count == 1)
        #expect(try await store.acquire(Make.request("z")).token != nil)
    }

    @Test
    func `a key of another type is a clear error`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try redis.execute("HSET", redis.key("x"), "a", "1")
        #expect(await self.refusal(by: store)?.code == .storeCorrupted)
        try redis.execute("SET", redis.key("y", "h"), "G what|is this|")
        #expect(try await store.acquire(Make.request("y")).token != nil)
    }

    @Test
    func `a number of a change of mode that another program wrote is an error, and does not trap`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let request = Make.request("x", mode: .update)
        #expect(try await store.acquire(request).token != nil)
        let id = try redis.execute("HKEYS", redis.key("x", "s"))
        try redis.execute("SET", redis.key("x", "t:\(id):c"), "9223372036854775807")
        let error = await #expect(throws: LockError.self) {
            try await store.convert(Conversion(request.key, to: .exclusive))
        }
        #expect(error?.code == .storeUnavailable)
        try redis.execute("DEL", redis.key("x", "t:\(id):c"))
        guard case .converted = try await store.convert(Conversion(request.key, to: .exclusive)) else {
            Issue.record("the mode changes no more")
            return
        }
    }

    #if os(Linux)
    @Test
    func `a silent connection is asked for long before its server is given up`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        #expect(try await store.acquire(Make.request("x")).token != nil)
        // Of each socket: number, local and remote address, state (01 connected), queues, kind of timer (02 keep-alive)
        // and how long it still runs, in hundredths of a second.
        let remote = ":" + String(redis.server.port, radix: 16, uppercase: true)
        let sockets = try self.lines(of: "/proc/net/tcp").map { $0.split(separator: " ") }
        let ours = sockets.filter { $0.count > 5 && $0[2].hasSuffix(remote) && $0[3] == "01" }
        let timers = ours.map { $0[5].split(separator: ":") }
        let pauses = timers.compactMap { $0[0] == "02" ? Int($0[1], radix: 16) : nil }
        #expect(!pauses.isEmpty && pauses.allSatisfy { $0 <= 60 * 100 }, "\(pauses)")
        #expect(try await store.acquire(Make.request("y")).token != nil)
    }

    private func lines(of path: String) throws -> [Substring] {
        let file = try #require(fopen(path, "r"))
        defer { fclose(file) }
        var bytes: [UInt8] = []
        while case let byte = fgetc(file), byte != EOF { bytes.append(UInt8(byte)) }
        return String(decoding: bytes, as: UTF8.self).split(separator: "\n")
    }
    #endif

    @Test
    func `a look at a healthy server finds no problem, and nothing secret`() async throws {
        let redis = try await RedisSandbox()
        let user = try redis.makeUser(["~*", "&*", "+@all"])
        let store = try RedisLockStore(url: redis.url(as: "\(user):\(RedisSandbox.password)"))
        let findings = await store.diagnose()
        #expect(findings.count == 11)
        #expect(findings.allSatisfy { $0.severity != .problem })
        #expect(!"\(findings)".contains(RedisSandbox.password))
    }

    @Test
    func `no Sentinel is an error that says so`() async throws {
        let nobody = try await Self.closedPort()
        let error = try await self.refusal("redis+sentinel://127.0.0.1:\(nobody.port)/main?timeout=300ms")
        #expect(error?.code == .storeUnavailable)
    }

    @Test
    func `a port where nobody answers is an error, and a problem for who looks`() async throws {
        let nobody = try await Self.closedPort()
        let store = try RedisLockStore(url: "redis://127.0.0.1:\(nobody.port)?timeout=300ms")
        #expect(await self.refusal(by: store)?.code == .storeUnavailable)
        #expect(await store.diagnose().first?.severity == .problem)
    }

    @Test
    func `semaphores and leases beyond the guard are refused before anything is sent`() async throws {
        let nobody = [try await Self.closedPort(), try await Self.closedPort(), try await Self.closedPort()]
        defer { withExtendedLifetime(nobody) {} }
        let hosts = nobody.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        let store = try RedisQuorumLockStore(url: "redis://\(hosts)?guard=5s")
        let permits = await #expect(throws: LockError.self) {
            try await store.acquire(Make.request("x", mode: .permit(of: 2), lease: .seconds(1)))
        }
        #expect(permits?.code == .unsupported && permits?.message.contains("semaphores") == true)
        let long = await #expect(throws: LockError.self) {
            try await store.acquire(Make.request("x", lease: .seconds(6)))
        }
        #expect(long?.code == .invalidArgument && long?.message.contains("guard=") == true)
        #expect(store.capabilities.maximumLease == .seconds(5))
    }

    @Test
    func `a majority of three names for one server is refused`() async throws {
        let port = try await SharedServers.redis.value.port
        let hosts = ["127.0.0.1", "localhost", "127.1"].map { "\($0):\(port)" }.joined(separator: ",")
        let store = try RedisQuorumLockStore(url: "redis://\(hosts)?timeout=60s")
        let refusal = await #expect(throws: LockError.self) {
            try await store.acquire(Make.request(try Resource(SharedServers.uniqueName("twins"))))
        }
        #expect(refusal?.message.contains("are one server") == true)
    }
}
