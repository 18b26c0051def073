// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import HoldfastZooKeeper
import PostgresTestSupport
import Testing

/// `StoreContract` does not have these cases, because stores of other authors that keep it may ignore the statements.
@Suite("What renewals and waiters state, on real stores", .timeLimit(.minutes(15)))
struct StatementsOnStoresTests {
    enum Kind: CaseIterable {
        case memory, sqlite, redis, postgres, zookeeper

        func withStore(_ work: (any LockStore) async throws -> Void) async throws {
            let name = SharedServers.uniqueName("statements")
            switch self {
            case .memory: try await work(MemoryStore())
            case .sqlite:
                let directory = try TemporaryDirectory.make(prefix: "holdfast-statements-")
                defer { TemporaryDirectory.remove(directory) }
                try await work(SQLiteLockStore(path: "\(directory)/locks.db"))
            case .redis:
                try await work(RedisLockStore(url: SharedServers.redis.value.url + "?timeout=60s&prefix=\(name)"))
            case .postgres: try await work(PostgresLockStore(url: PostgresRoute.direct.url()))
            case .zookeeper:
                let settings = "session=60s&tick=200ms&timeout=60s&sharing=no"
                try await work(ZooKeeperLockStore(url: SharedServers.zooKeeper.value.url + "/\(name)?\(settings)"))
            }
        }
    }

    private static let lease = Duration.seconds(600)
    private let name = Resource(escaping: SharedServers.uniqueName("lock"))

    @Test(arguments: Kind.allCases, [LockMode.shared, .update, .exclusive])
    func `a renewal needs its mode and its token`(kind: Kind, held: LockMode) async throws {
        try await kind.withStore { store in
            let request = Make.request(self.name, mode: held, lease: Self.lease)
            let token = try #require(try await store.acquire(request).token)
            for stated in [token, FencingToken(rawValue: token.rawValue + 1), .zero] {
                for mode in [LockMode.exclusive, .update, .shared] {
                    let renewal = Renewal(key: request.key, lease: Self.lease, mode: mode, fencingToken: stated)
                    let isTrue = held.covers(mode) && stated <= token
                    #expect(
                        try await store.renew([renewal]) == [
                            isTrue ? .renewed(revokeRequested: false) : .lost(.expired)
                        ]
                    )
                }
            }
            #expect(try await store.release(request.key) == .released)
        }
    }

    @Test(arguments: Kind.allCases)
    func `a waiter brings its age and the number of those behind it`(kind: Kind) async throws {
        try await kind.withStore { store in
            try await withLockService(store: store) { _ in
                _ = try await store.acquire(Make.request(self.name, lease: Self.lease))
                _ = try await store.acquire(Make.request(self.name))
                var request = Make.request(self.name, holding: ["0123abcd"])
                request.waited = .seconds(900)
                for count in [1000, 17, nil] {
                    request.waitersInProcess = count
                    let position = try #require(try await store.acquire(request).queued?.position)
                    let status = try await store.status(of: self.name)
                    #expect(position == (kind == .zookeeper ? 1 : 0))
                    #expect(status.waiters[position].holding == request.holding)
                    #expect(status.waiterCount == count ?? 2)
                    #expect(try #require(status.longestWait) >= request.waited)
                }
            }
        }
    }

    @Test func `operators see the waiters of the holder's own process`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let holder = try await locks.acquire("a")
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<50 { group.addTask { try await locks.withLock("a") { _ in } } }
                try await eventually { try await locks.status(of: "a").waiterCount == 50 }
                let status = try await locks.status(of: "a")
                #expect(status.waiters.count == 1)
                #expect(LockOverview([status]).blockers.map(\.blocked) == [50])
                #expect(
                    WhyView("a", statuses: [status]).lines[1].hasPrefix("50 requests wait for 'a'; the longest wait is")
                )
                await holder.release()
            }
        }
    }

    @Test(arguments: [LockMode.exclusive, nil])
    func `a server of a majority that has lost an upgrade does not count`(stated: LockMode?) async throws {
        let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        var configuration = try RedisQuorumConfiguration(url: "redis://\(hosts)?guard=off&timeout=60s")
        configuration.waitsForAll = true
        let store = try RedisQuorumLockStore(configuration: configuration)
        let third = try RedisLockStore(url: servers[2].url + "?timeout=60s")
        let request = Make.request("a", mode: .update, lease: Self.lease)
        let renewal = Renewal(key: request.key, lease: Self.lease, mode: stated, fencingToken: nil)
        try #require(try await store.acquire(request).token != nil)
        _ = try await store.convert(Conversion(request.key, to: .exclusive))
        // This read waits for all servers, and so for the renewal that belongs to the upgrade.
        try #require(try await store.status(of: "a").holders.map(\.mode) == [.exclusive])

        _ = try await third.convert(Conversion(request.key, to: .update))
        if stated == nil {
            try servers[0].execute("FLUSHALL")
            #expect(try await store.renew([renewal]) == [.unknown])
        } else {
            try await eventually("the server is not repaired") {
                #expect(try await store.renew([renewal]) == [.renewed(revokeRequested: false)])
                return try await third.status(of: "a").holders.map(\.mode) == [.exclusive]
            }
        }
        for server in servers { server.kill() }
    }
}
