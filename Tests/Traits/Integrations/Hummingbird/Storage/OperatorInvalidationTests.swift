// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastHummingbird
import HoldfastKit
import HoldfastQuorumTable
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import PostgresTestSupport
import RedisTestSupport
import Testing

@Suite("An operator invalidates the name of a driver", .timeLimit(.minutes(15)))
struct OperatorInvalidationTests {
    enum Store: CaseIterable { case postgres, directory, redis, redlock }

    private func withService(on store: Store, _ work: @Sendable (HoldfastService) async throws -> Void) async throws {
        let directory = try TemporaryDirectory.make(prefix: "codes")
        defer { TemporaryDirectory.remove(directory) }
        var servers: [RedisServer] = []
        for _ in 0..<([.redis: 1, .redlock: 3][store] ?? 0) { servers.append(try await RedisServer()) }
        defer { for server in servers { server.kill() } }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        let url =
            switch store {
            case .postgres: try await PostgresRoute.direct.url() + "&timeout=60s"
            case .directory: "file:\(directory)"
            case .redis: "redis://\(hosts)?timeout=60s"
            case .redlock: "redis://\(hosts)?guard=off&timeout=2s"
            }
        try await withHoldfast(url: url) { try await work($0) }
    }

    @Test(arguments: Store.allCases)
    func `codes end, or the operator learns that they stay`(store: Store) async throws {
        try await self.withService(on: store) { service in
            let tier = try #require(service.caches.sharedTier)
            let codes = try service.persistDriver("codes")
            try await codes.create(key: "reset", value: 7, expires: .seconds(3600))
            if let shards = tier as? ShardedTier {
                try await eventually { await QuorumTable.diagnose(shards).map(\.value) == ["on all servers"] }
            }
            // A cache of the same name must lose its entries in either case.
            let cache = try service.caches.sharedCache("codes", of: Int.self, keyedBy: String.self)
            try await cache.set(1, for: "entry")
            var error: CacheError?
            do { _ = try await TierOperator(tier: tier).invalidate(.all, in: "codes") } catch let thrown as CacheError {
                error = thrown
            }
            let stays = try await codes.get(key: "reset", as: Int.self) != nil
            #expect(stays == (store != .redis))
            #expect(error?.code == (stays ? .tierRefused : nil))
            let confirmed = cache.options.with { $0.consistency = .confirmed }
            #expect(try await cache.value(for: "entry", options: confirmed) { 2 } == 2)
        }
    }

    @Test(arguments: Store.allCases)
    func `a cache is invalidated without an error, with or without a driver beside it`(store: Store) async throws {
        try await self.withService(on: store) { service in
            let tier = try #require(service.caches.sharedTier)
            let cache = try service.caches.sharedCache("prices", of: Int.self, keyedBy: String.self)
            try await cache.set(1, for: "entry")
            let first = try await TierOperator(tier: tier).invalidate(.all, in: "prices")
            #expect(try await tier.traits.durability?.existingDurableTable() == nil)
            try await service.persistDriver("codes").create(key: "reset", value: 7, expires: .seconds(3600))
            #expect(try await TierOperator(tier: tier).invalidate(.all, in: "prices") > first)
        }
    }
}
#endif
