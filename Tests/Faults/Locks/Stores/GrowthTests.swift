// SPDX-License-Identifier: Apache-2.0

import Foundation
import GRDB
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import PostgresTestSupport
import RedisTestSupport
import Synchronization
import Testing

/// Uses many names once each, and prints what the store contains meanwhile and afterwards, for Benchmarks/README.md.
///
/// `HOLDFAST_NAMES` is the number of names.
@Suite("Names that are used once", .fault, .timeLimit(.minutes(60)))
struct GrowthTests {
    /// The keys, rows or nodes of a store, and its size in bytes.
    private typealias Usage = (entries: Int, bytes: Int)
    private typealias Work = @Sendable (Int) async throws -> Void

    private static let names = ProcessInfo.processInfo.environment["HOLDFAST_NAMES"].flatMap { Int($0) } ?? 20_000

    @Test(arguments: [false, true]) func sqlite(usesOnce: Bool) async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-growth-")
        defer { TemporaryDirectory.remove(directory) }
        let store = SQLiteLockStore(path: directory + "/locks.db")
        _ = try await store.status(of: "open")
        let file = try DatabaseQueue(path: directory + "/locks.db")
        try await Self.lock("SQLite", on: store, usesOnce: usesOnce, leaving: 0) {
            try await file.read { file in
                let size = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
                let rows = try Int.fetchOne(file, sql: "SELECT count(*) FROM grants")
                return (try #require(rows), try #require(try Int.fetchOne(file, sql: size)))
            }
        }
    }

    @Test(arguments: [false, true]) func redis(usesOnce: Bool) async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: "redis://127.0.0.1:\(server.port)?timeout=20s")
        try await Self.lock("Redis", on: store, usesOnce: usesOnce) { try Self.usage(of: [server]) }
    }

    @Test func redisMajority() async throws {
        let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        let store = try RedisQuorumLockStore(url: "redis://\(hosts)?guard=off&timeout=5s")
        try await Self.lock("each server of a majority", on: store) { try Self.usage(of: [servers[0]]) }
    }

    @Test func redisSentinel() async throws {
        let servers = try await RedisSentinelServers()
        let store = try RedisLockStore(url: "\(servers.url)?timeout=20s")
        try await Self.lock("Sentinel", on: store) { try Self.usage(of: [servers.servers[0]]) }
    }

    @Test func redisCluster() async throws {
        let servers = try await RedisClusterServers(nodeTimeout: .seconds(30))
        let store = try RedisLockStore(url: "\(servers.url)?timeout=20s")
        try await Self.lock("Cluster", on: store, leaving: 16_384) { try Self.usage(of: servers.servers.prefix(3)) }
    }

    @Test(arguments: [false, true]) func postgres(usesOnce: Bool) async throws {
        let server = try await PostgresServer()
        let store = try PostgresLockStore(url: server.url())
        try await server.execute(PostgresLockStore.installationSQL(), as: PostgresServer.role)
        let tables = ["resources", "requests", "ended", "signals"].map { "holdfast.lock_\($0)" }
        let sums = [tables.map { "(SELECT count(*) FROM \($0))" }, tables.map { "pg_total_relation_size('\($0)')" }]
        let query = "SELECT unnest(ARRAY[\(sums.map { $0.joined(separator: " + ") }.joined(separator: ", "))])"
        try await Self.lock("PostgreSQL", on: store, usesOnce: usesOnce, leaving: 0) {
            let numbers = try await server.execute(query).compactMap { Int($0) }
            return (numbers[0], numbers[1])
        }
    }

    @Test func zookeeper() async throws {
        let server = try await ZooKeeperServer()
        try await Self.lock("ZooKeeper", on: try ZooKeeperLockStore(url: server.url), leaving: 10) {
            let report = try server.command("mntr")
            return (Self.number("zk_znode_count", in: report), Self.number("zk_approximate_data_size", in: report))
        }
    }

    @Test func redisCacheMisses() async throws {
        let server = try await RedisServer()
        let url = "redis://127.0.0.1:\(server.port)?timeout=20s"
        try await withSharedCaches(1, url: url) { caches in
            var short = CacheOptions()
            short.timeToLive = .seconds(1)
            let options = short
            try await Self.measure("Redis, cache misses", on: try RedisLockStore(url: url), leaving: 10) {
                try Self.usage(of: [server])
            } work: { number in
                _ = try await caches[0].value(for: "\(number)", options: options) { "value" }
            }
        }
    }

    private static func lock(
        _ title: String,
        on store: any LockStore,
        usesOnce: Bool = false,
        leaving limit: Int = 1,
        usage: @escaping @Sendable () async throws -> Usage
    ) async throws {
        try await withLockService(store: store) { locks in
            try await Self.measure(title + (usesOnce ? ", `once`" : ""), on: store, leaving: limit, usage: usage) {
                let name = Resource("orders/\($0)")
                if usesOnce {
                    try await locks.once(name, keptFor: .seconds(1)) { _ in }
                } else {
                    try await locks.withLock(name) { _ in }
                }
            }
        }
    }

    private static func measure(
        _ title: String,
        on store: any LockStore,
        leaving limit: Int,
        usage: () async throws -> Usage,
        work: @escaping Work
    ) async throws {
        let clock = ContinuousClock()
        let running = Atomic(64)
        let start = clock.now
        var peak = try await usage()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for worker in 0..<64 {
                group.addTask { @Sendable in
                    defer { running.subtract(1, ordering: .relaxed) }
                    for number in stride(from: worker, to: Self.names, by: 64) { try await work(number) }
                }
            }
            while running.load(ordering: .relaxed) > 0 {
                try await Task.sleep(for: .seconds(1))
                let now = try await usage()
                peak = (max(peak.entries, now.entries), max(peak.bytes, now.bytes))
            }
            try await group.waitForAll()
        }
        let end = clock.now
        let listing = try await Self.timeOfListing(store)
        while try await usage().entries > limit {
            try #require(clock.now < end + .seconds(600), "\(title): entries are left after ten minutes")
            try await Task.sleep(for: .seconds(1))
        }
        let (left, waited) = (try await usage(), end.duration(to: clock.now))
        let columns = [
            title, "\(Int(Double(Self.names) / (start.duration(to: end) / .seconds(1))))",
            "\(peak.entries), \(peak.bytes / 1000) kB", "\(left.entries), \(left.bytes / 1000) kB", waited.brief,
            "\(listing.brief), \(try await Self.timeOfListing(store).brief)",
        ]
        print("| \(columns.joined(separator: " | ")) |")
    }

    /// Returns how long it takes to list all locks, as `holdfast ls` does.
    private static func timeOfListing(_ store: any LockStore) async throws -> Duration {
        try await ContinuousClock().measure {
            var cursor: SurveyPage.Cursor?
            repeat { cursor = try await store.survey(.all, after: cursor).next } while cursor != nil
        }
    }

    private static func usage(of servers: some Sequence<RedisServer>) throws -> Usage {
        try servers.reduce((0, 0)) { sum, server in
            let (keys, memory) = (try server.execute("DBSIZE"), try server.execute("INFO", "memory"))
            return (sum.0 + (try #require(Int(keys))), sum.1 + Self.number("used_memory:", in: memory))
        }
    }

    /// Returns the number that follows a word in the report of a server.
    private static func number(_ word: String, in report: String) -> Int {
        let line = report.split(whereSeparator: \.isNewline).first { $0.hasPrefix(word) }
        return line.flatMap { Int($0.filter(\.isNumber)) } ?? .max
    }
}
