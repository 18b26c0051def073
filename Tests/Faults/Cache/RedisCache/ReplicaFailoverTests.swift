// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import HoldfastCache
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Real failovers to replicas that lack the last changes.
@Suite("Caches and the replicas of Sentinel and Cluster", .fault, .timeLimit(.minutes(10)), .serialized)
struct ReplicaFailoverTests {
    enum Kind: CaseIterable {
        case sentinel, cluster
    }

    /// The servers of a test, and the master of one key with its replicas.
    private struct Deployment {
        let url: String
        let master: RedisServer
        let replicas: [RedisServer]
        /// Keeps the other processes alive.
        let servers: any Sendable

        init(_ kind: Kind, key: String) async throws {
            switch kind {
            case .sentinel:
                let servers = try await RedisSentinelServers()
                let master = try #require(try servers.master())
                (self.url, self.servers, self.master) = (servers.url, servers, master)
                self.replicas = servers.servers.filter { $0 !== master }
            case .cluster:
                let servers = try await RedisClusterServers(nodeTimeout: .seconds(2))
                let master = try #require(try servers.owner(of: key))
                (self.url, self.servers, self.master) = (servers.url, servers, master)
                self.replicas = [try #require(servers.replica(of: master))]
            }
        }

        /// Waits until the replicas have all that the master has.
        func catchUp() async throws {
            func offset(_ server: RedisServer) throws -> Int {
                try server.execute("INFO", "replication").firstMatch(of: /master_repl_offset:(\d+)/).flatMap {
                    Int($0.1)
                } ?? 0
            }
            let wanted = try offset(self.master)
            try await eventually { try self.replicas.allSatisfy { try offset($0) >= wanted } }
        }

        /// Returns the role of a server; `nil` if it is down, or Sentinel has just closed its connections.
        static func role(of server: RedisServer) -> Substring? { try? server.execute("ROLE").prefix { $0 != "\n" } }

        /// Kills the master, and waits until a replica has taken over.
        func failOver() async throws {
            self.master.kill()
            for replica in self.replicas { try replica.rejoin() }
            try await eventually("no failover") {
                self.replicas.contains { Self.role(of: $0) == "master" }
            }
        }

        /// Waits until the new master has a replica again; a cluster needs the old master for that.
        func recover() async throws {
            if self.replicas.count == 1 { try await self.master.start() }
            try await eventually("no replica") {
                self.replicas.contains { (try? $0.execute("INFO", "replication"))?.contains("state=online") == true }
            }
        }

        /// Returns the value of the key `k` as a new process finds it.
        func find() async throws -> String? {
            let service = try CacheService(tier: CacheEntry.tier(self.url + "?timeout=5s"))
            let cache = try service.sharedCache("faults", of: String.self, keyedBy: String.self)
            return try await withCacheService(service) { _ in
                try await eventually("the tier is down") {
                    (try? await cache.get("k").map { _ in true } ?? true) ?? false
                }
                return try await cache.reread("k")
            }
        }
    }

    @Test(.row("R9"), arguments: Kind.allCases, [0, 1])
    func `a failover to a lagging replica brings back no entry whose removal a running process knows of`(
        kind: Kind,
        replicas: Int
    ) async throws {
        let servers = try await Deployment(kind, key: "hfc:faults:k")
        try await withSharedCaches(1, url: servers.url + "?timeout=3s&replicas=\(replicas)&replica-timeout=500ms") {
            caches in
            #expect(try await caches[0].value(for: "k") { "old" } == "old")
            try await servers.catchUp()
            for replica in servers.replicas { try replica.cutOff() }
            let isDone = (try? await caches[0].remove("k")) != nil
            #expect(isDone == (replicas == 0))
            // The repetition of the removal reaches the old master too.
            try await Task.sleep(for: .seconds(1))
            try await servers.failOver()
            try await eventually("the removal is not repeated") {
                #expect((try? await caches[0].reread("k")) == nil)
                return try await servers.find() == nil
            }
            try await servers.recover()
        }
    }

    @Test(.row("R9"), arguments: Kind.allCases)
    func `a planned failover keeps the entries, also for a process that has changed some`(kind: Kind) async throws {
        let servers = try await Deployment(kind, key: "hfc:faults:k")
        try await withSharedCaches(1, url: servers.url + "?timeout=3s") { caches in
            try await caches[0].set("kept", for: "k")
            try await caches[0].invalidate(tag: "other")
            try await servers.catchUp()
            if kind == .cluster {
                try servers.replicas[0].execute("CLUSTER", "FAILOVER")
            } else {
                try await servers.failOver()
            }
            try await eventually("no failover") { servers.replicas.contains { Deployment.role(of: $0) == "master" } }
            try await eventually { (try? await caches[0].get("k", consistency: .confirmed)) == "kept" }
            #expect(try await servers.find() == "kept")
        }
    }

    @Test(.row("R9"))
    func `a confirmed read behind Sentinel needs most Sentinels, and other reads do not`() async throws {
        let servers = try await RedisSentinelServers()
        try await withSharedCaches(1, url: servers.url + "?timeout=3s") { caches in
            try await caches[0].set("1", for: "k")
            servers.killSentinel(0)
            #expect(try await caches[0].get("k", consistency: .confirmed) == "1")
            servers.killSentinel(1)
            for _ in 0..<4 {
                await #expect(throws: CacheError.self) { try await caches[0].get("k", consistency: .confirmed) }
            }
            #expect(try await caches[0].reread("k") == "1")
        }
    }

    @Test(.row("R9"), arguments: Kind.allCases)
    func `a confirmed removal outlasts its process and the master`(kind: Kind) async throws {
        let servers = try await Deployment(kind, key: "hfc:faults:k")
        try await withSharedCaches(1, url: servers.url + "?timeout=10s&replicas=1&replica-timeout=8s") { caches in
            try await caches[0].set("old", for: "k")
            try await servers.catchUp()
            for replica in servers.replicas { try replica.cutOff() }
            async let removal: Void = caches[0].remove("k")
            try await Task.sleep(for: .milliseconds(300))
            // Behind Sentinel, the other replica still lacks the removal at the failover.
            try servers.replicas[0].rejoin()
            try await removal
        }
        try await servers.failOver()
        #expect(try await servers.find() == nil)
    }

    @Test(.row("R9"), arguments: Kind.allCases)
    func `all replicas serve reads, and reads go on while they are cut off or promoted`(kind: Kind) async throws {
        let servers = try await Deployment(kind, key: "hfc:faults:k")
        try await withSharedCaches(1, url: servers.url + "?timeout=3s&reads=replicas&replica-timeout=500ms") { caches in
            let cache = caches[0]
            try await cache.set("1", for: "k")
            for replica in servers.replicas { try await cache.reread("k", untilOn: replica) }
            for replica in servers.replicas { try replica.cutOff() }
            try await cache.set("2", for: "k")
            for _ in 0..<20 { #expect(try await cache.reread("k") == "2") }
            for replica in servers.replicas { try replica.rejoin() }
            for replica in servers.replicas { try await cache.reread("k", untilOn: replica) }
            try await servers.failOver()
            try await servers.recover()
            try await eventually { (try? await cache.set("3", for: "k")) != nil }
            let replica = try #require(
                (servers.replicas + [servers.master]).first { Deployment.role(of: $0) == "slave" }
            )
            try await cache.reread("k", untilOn: replica)
            #expect(try await cache.reread("k") == "3")
        }
    }

    @Test(.row("C10"), arguments: Kind.allCases, [1, 0])
    func `three services keep the promise of each level through a failover if changes wait for replicas`(
        kind: Kind,
        replicas: Int
    ) async throws {
        let servers = try await Deployment(kind, key: "hfc:{rows}:m")
        let directory = FileManager.default.temporaryDirectory.appending(path: "holdfast-levels-\(UUID())")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        var plan = CacheWorkload.Plan(
            .aside,
            expires: false,
            revalidationInterval: .seconds(60),
            pause: .milliseconds(100),
            times: (lastChange: .seconds(replicas == 0 ? 8 : 20), end: .seconds(32))
        )
        plan.levels = CacheOptions.Consistency.allCases
        let order = WorkerOrder(plan, directory: directory.path)
        let url = servers.url + "?timeout=1s&replicas=\(replicas)&replica-timeout=300ms&reads=replicas"
        let tiers = try (0..<CacheWorkload.processes).map { _ in try CacheEntry.tier(url) }
        try await withThrowingDiscardingTaskGroup { group in
            for (process, tier) in tiers.enumerated() {
                let host = CacheWorkload.Host(
                    process: process,
                    clock: ContinuousClock(),
                    now: { order.now },
                    record: order.record
                )
                let workload = CacheWorkload(order.plan, host: host, storage: order, seed: .random(in: 0 ... .max))
                let service = try CacheService(
                    configuration: order.plan.service,
                    tier: tier,
                    bus: RedisCacheBus(tier.connection)
                )
                group.addTask {
                    await workload.run(service, journal: FileWriteJournal(directory: "\(order.directory)/\(process)"))
                }
            }
            try await Task.sleep(for: .seconds(6))
            for replica in servers.replicas { try replica.cutOff() }
            try await Task.sleep(for: .seconds(2))
            let start = order.now
            try await servers.failOver()
            try await servers.recover()
            order.record(CacheHistoryEvent(.fault(.tierDown), process: nil, time: start...order.now))
        }
        let replicaReads = tiers.flatMap(\.replicas).map(\.reads).reduce(0, +)
        print("cache checker | \(kind), replicas=\(replicas) | \(replicaReads) reads of replicas that are still in use")
        #expect(replicaReads > 0)
        let events = try order.history()
        // A failover takes only a part of a cluster down, so not each process has an outage to report.
        let violations = CacheHistoryChecker(delay: .seconds(3)).check(events).filter { $0.rule != .told }
        for level in plan.levels {
            let reads = events.count { if case .read = $0.kind { $0.consistency ?? .memory == level } else { false } }
            let count = violations.count { $0.consistency == level }
            print("cache checker | \(kind), replicas=\(replicas) | \(level) | \(reads) reads | \(count) violations")
            #expect(reads > 100)
        }
        // Without waiting, the failover undoes changes, which only reads from the source never show.
        let unexpected = violations.filter {
            replicas > 0 || $0.consistency == .source || $0.rule != .fresh && $0.cause != .lostUpdate
        }
        if !unexpected.isEmpty { Issue.record("\(events.story(of: unexpected))") }
        withExtendedLifetime(servers) {}
    }
}
