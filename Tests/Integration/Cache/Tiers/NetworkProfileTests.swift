// SPDX-License-Identifier: Apache-2.0

// Before Swift 6.3, a test cannot pass values to a process of its own.
#if compiler(>=6.3)
import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastNATS
import HoldfastPrometheus
import HoldfastRedis
import HoldfastRedisCache
import HoldfastRedisClient
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import Testing
import TierTestSupport

/// Compares what the clients count with what passes a proxy.
///
/// Each test has a process of its own, because traffic is counted for the whole process.
@Suite("Network profiles and metrics", .timeLimit(.minutes(15)))
struct NetworkProfileTests {
    private static let rounds = 100

    @Test(arguments: TierKind.allCases)
    func `the bytes of a tier are exact`(_ kind: TierKind) async throws {
        let (port, name) = (try await kind.shared.port, kind.rawValue)
        await #expect(processExitsWith: .success) { [port = port as UInt16, name = name as String] in
            try await Self.compare(name, at: port) { address, check in
                let url = "\(name)://\(address)?timeout=60s"
                let bus = name == "nats" ? try NATSCacheBus(url: url) : nil
                try await Self.load(tier: try #require(TierKind(rawValue: name)).tier(url), bus: bus, then: check)
            }
        }
    }

    @Test func `the bytes of Redis are exact, with its subscriptions and replies that callers poll for`() async throws {
        let port = try await SharedServers.redis.value.port
        await #expect(processExitsWith: .success) { [port = port as UInt16] in
            try await Self.compare("redis", at: port) { address, check in
                let url = "redis://\(address)?timeout=60s"
                try await Self.lock(in: RedisLockStore(url: url)) {
                    let connection = try RedisCacheConnection(url: url)
                    try await Self.load(tier: RedisCacheTier(connection), bus: RedisCacheBus(connection), then: check)
                }
            }
        }
    }

    @Test func `the bytes of ZooKeeper are within a tenth`() async throws {
        let port = try await SharedServers.zooKeeper.value.port
        await #expect(processExitsWith: .success) { [port = port as UInt16] in
            try await Self.compare("zookeeper", at: port) { address, check in
                let url = "zookeeper://\(address)/\(SharedServers.uniqueName())?session=60s&timeout=60s"
                try await Self.lock(in: ZooKeeperLockStore(url: url), then: check)
            }
        }
    }

    private typealias Check = @Sendable () async throws -> Void

    private static func lock(in store: any LockStore, then check: @escaping Check) async throws {
        let name = SharedServers.uniqueName()
        try await withLockService(store: store) { locks in
            for _ in 0..<Self.rounds { try await locks.withLock("\(name)") { _ in } }
            try await check()
        }
    }

    private static func load(tier: any CacheTier, bus: (any CacheBus)?, then check: Check) async throws {
        let service = try CacheService(configuration: .quiet, tier: tier, bus: bus)
        let cache = try service.sharedCache(SharedServers.uniqueName(), of: String.self, keyedBy: Int.self) {
            $0.options.hardTimeout = .seconds(600)
        }
        try await withCacheService(service) { _ in
            for key in 0..<Self.rounds {
                _ = try await cache.value(for: key) { String(repeating: "x", count: key * 300) }
            }
            // Some of these replies need several reads.
            for key in 0..<Self.rounds { _ = try await tier.read(["\(key)"], in: cache.name) }
            try await check()
        }
    }

    /// Runs work that gets the address of a proxy, and a check to call while its clients are still connected.
    private static func compare(_ client: String, at port: UInt16, work: (String, @escaping Check) async throws -> Void)
        async throws
    {
        let proxy = try FaultProxy(to: port, isFramed: false)
        let (metrics, second, clock) = (PrometheusMetrics(), PrometheusMetrics(), ManualClock())
        // One factory has lost an observer and has two others; the second factory has one.
        _ = MetricsObserver(store: "gone", factory: metrics)
        let observers: [any Sendable] = [
            MetricsObserver(store: client, factory: metrics), CacheMetricsObserver(factory: metrics),
            CacheMetricsObserver(factory: second),
        ]
        defer { withExtendedLifetime(observers) {} }
        let recording = Task { try await LockService(store: MemoryStore(), clock: clock).profile(for: .seconds(1)) }
        try await eventually { clock.nextDeadline != nil }
        @Sendable func counts(in metrics: PrometheusMetrics) -> [Int] {
            let lines = metrics.text().split(separator: "\n")
            return ["sent_bytes", "received_bytes", "commands", "round_trips"].map { name in
                lines.first { $0.hasPrefix("holdfast_network_\(name)_total{client=\"\(client)\"} ") }
                    .flatMap { Int($0.split(separator: " ")[1]) } ?? 0
            }
        }
        try await work("127.0.0.1:\(proxy.port)") {
            let tolerance = client == "zookeeper" ? 10 : 0
            try await eventually(within: .seconds(60)) {
                let counted = counts(in: metrics)
                return counted == counts(in: second)
                    && zip(counted, [proxy.requestBytes, proxy.replyBytes]).allSatisfy {
                        abs($0 - $1) * 100 <= $1 * tolerance
                    }
            }
            let before = counts(in: metrics)
            clock.advance(by: .seconds(1))
            let rows = try await recording.value.network.rows
            let row = try #require(rows.first)
            #expect(rows.map(\.client) == [client] && row.isEstimated == (tolerance > 0))
            // A heartbeat can pass meanwhile.
            let profiled = [row.sentBytes, row.receivedBytes, row.commands, row.roundTrips]
            try await eventually { zip(profiled, counts(in: metrics)).allSatisfy { $0 <= $1 } }
            #expect(zip(before, profiled).allSatisfy { $0 <= $1 })
            #expect(row.commands >= 2 * Self.rounds && row.roundTrips >= 2 * Self.rounds)
            if client == "zookeeper" { #expect(row.commands >= 3 * Self.rounds && row.roundTrips < row.commands) }
        }
    }
}
#endif
