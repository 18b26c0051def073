// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Sentinel and Cluster with their default settings.
@Suite("Locks count only on the present master", .fault, .timeLimit(.minutes(5)), .serialized)
struct PresentMasterTests {
    private static func replacements(in log: HandOverLog) -> [Int] {
        log.all.compactMap { if case .serverReplaced(let server) = $0 { server } else { nil } }
    }

    /// Returns whether a renewal counts and a new lock is granted, once the store knows of a fault.
    private static func works(_ store: RedisLockStore, holding held: LockRequest) async throws -> [Bool] {
        let renewal = try? await store.renew([Renewal(key: held.key, lease: held.lease)])
        let request = Make.request(held.resource, mode: .shared, contention: .fail)
        let isGranted = (try? await store.acquire(request))?.token != nil
        if isGranted { _ = try await store.release(request.key) }
        return [renewal == [.renewed(revokeRequested: false)], isGranted]
    }

    @Test(.row("R9"))
    func `without most Sentinels, all replicas have to confirm`() async throws {
        let servers = try await RedisSentinelServers()
        let store = try RedisLockStore(url: servers.url + "?timeout=3s&replica-timeout=500ms")
        let held = Make.request("x", mode: .shared, lease: .seconds(60))
        #expect(try await store.acquire(held).token != nil)
        let master = try #require(try servers.master())
        let replica = try #require(servers.servers.first { $0 !== master })

        servers.killSentinel(0)
        replica.pause()
        #expect(try await Self.works(store, holding: held) == [true, true])
        let unreplicated = Make.request("y")
        #expect(try await store.acquire(unreplicated).token != nil)
        servers.killSentinel(1)
        #expect(try await Self.works(store, holding: held) == [false, false])
        #expect(try await store.release(unreplicated.key) == .alreadyLost)
        #expect(try await store.status(of: "x").holders.count == 1)
        servers.killSentinel(2)
        replica.resume()
        try await eventually { try await Self.works(store, holding: held) == [true, true] }
        #expect(try await store.release(held.key) == .released)
    }

    @Test(.row("R11"))
    func `a master of a cluster that is cut off with its client renews and grants nothing`() async throws {
        let servers = try await RedisClusterServers(nodeTimeout: .seconds(15))
        let store = try RedisLockStore(url: servers.url)
        let held = Make.request("x", mode: .shared, lease: .seconds(60))
        #expect(try await store.acquire(held).token != nil)
        let owner = try servers.owner(of: "x")
        let others = try servers.servers.filter { try $0 !== owner && $0.execute("ROLE").hasPrefix("master") }

        others[0].pause()
        #expect(try await Self.works(store, holding: held) == [true, true])
        others[1].pause()
        #expect(try await Self.works(store, holding: held) == [false, false])
        for other in others { other.resume() }
        try await eventually { try await Self.works(store, holding: held) == [true, true] }
    }

    @Test(.row("R11"), arguments: [true, false])
    func `after a failover of a shard, its idle holder learns of a loss, and other shards do not wait`(loses: Bool)
        async throws
    {
        let servers = try await RedisClusterServers(nodeTimeout: .seconds(2))
        let store = try RedisLockStore(url: servers.url)
        let log = HandOverLog(of: store)
        let old = try #require(try servers.owner(of: "x"))
        let replica = try #require(servers.replica(of: old))
        try await withLockService(store: store) { locks in
            let lease = try await locks.acquire("x", lease: .seconds(3600))
            try await eventually { try replica.execute("DBSIZE") == old.execute("DBSIZE") }
            if loses {
                try replica.execute("CONFIG", "SET", "replica-read-only", "no")
                try replica.execute("FLUSHALL")
            }
            old.kill()
            try await eventually { try replica.execute("ROLE").hasPrefix("master") }
            try await eventually("it is not noticed", within: .seconds(2)) {
                !Self.replacements(in: log).isEmpty && ((try? lease.checkValid()) == nil) == loses
            }
            #expect(Self.replacements(in: log) == [store.server(of: "x")])
            #expect(await lease.release() == (loses ? .alreadyLost : .released))
        }
    }

    @Test(.row("R12"))
    func `a slot that moves replaces no server`() async throws {
        let servers = try await RedisClusterServers()
        let store = try RedisLockStore(url: servers.url)
        let log = HandOverLog(of: store)
        let held = Make.request("x", mode: .shared, lease: .seconds(60))
        #expect(try await store.acquire(held).token != nil)
        let owner = try servers.owner(of: "x")
        let target = try #require(
            try servers.servers.first { try $0 !== owner && $0.execute("ROLE").hasPrefix("master") }
        )
        try await servers.move(slotOf: "x", to: target)
        #expect(try await Self.works(store, holding: held) == [true, true])
        #expect(Self.replacements(in: log) == [])
    }
}
