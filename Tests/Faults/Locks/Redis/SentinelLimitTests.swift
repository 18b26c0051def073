// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// Behind Sentinel: what is confirmed, what is tried again, and who the master has to be.
@Suite("Limits of Sentinel", .fault, .timeLimit(.minutes(5)), .serialized)
struct SentinelLimitTests {
    @Test(.row("R14"))
    func `a master that is a replica for a moment is found again, and no request fails`() async throws {
        let servers = try await RedisSentinelServers()
        let store = try RedisLockStore(url: servers.url + "?timeout=5s")
        let request = Make.request("x")
        #expect(try await store.acquire(request).token != nil)
        let master = try #require(try servers.master())
        #expect(try master.execute("REPLICAOF", "127.0.0.1", "1") == "OK")
        async let reply = store.acquire(Make.request("y"))
        try await Task.sleep(for: .milliseconds(500))
        #expect(try master.execute("REPLICAOF", "NO", "ONE") == "OK")
        #expect(try await reply.token != nil)
        #expect(try await store.release(request.key) == .released)
    }

    @Test(.row("R14"))
    func `while the only server is a replica, the error is that the store is unavailable`() async throws {
        let servers = try await RedisSentinelServers()
        let store = try RedisLockStore(url: servers.url + "?timeout=500ms")
        #expect(try await store.acquire(Make.request("x")).token != nil)
        let master = try #require(try servers.master())
        #expect(try master.execute("REPLICAOF", "127.0.0.1", "1") == "OK")
        let error = await #expect(throws: LockError.self) { try await store.acquire(Make.request("y")) }
        #expect(error?.code == .storeUnavailable, "\(error?.message ?? "")")
    }

    @Test(.row("R9"))
    func `an upgrade that too few replicas confirm fails, and the lock keeps its mode`() async throws {
        let servers = try await RedisSentinelServers()
        let store = try RedisLockStore(url: servers.url + "?replicas=2&replica-timeout=200ms&timeout=3s")
        let request = Make.request("x", mode: .update, lease: .seconds(60))
        #expect(try await store.acquire(request).token != nil)
        let master = try #require(try servers.master())
        let replica = try #require(servers.servers.first { $0.port != master.port })
        replica.pause()
        defer { replica.resume() }
        let upgrade = Conversion(request.key, to: .exclusive)
        let error = await #expect(throws: LockError.self) { try await store.convert(upgrade) }
        #expect(error?.code == .storeUnavailable && error?.message.contains("1 of 2 replicas") == true)
        #expect(try await store.status(of: "x").holders.map(\.mode) == [.update])
        replica.resume()
        try await eventually("it does not go on") {
            if case .converted = try? await store.convert(upgrade) { true } else { false }
        }
        #expect(try await store.release(request.key) == .released)
    }
}
