// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// Applications that have nothing in common but a Redis server, the names of their caches and the channel of the bus.
@Suite("Several applications on one Redis", .timeLimit(.minutes(15)))
struct ApplicationTests {
    /// What sets the second application apart in its URL.
    enum Difference: CaseIterable, Sendable {
        case prefix, database

        func url(_ server: RedisServer, isOther: Bool) -> String {
            let (database, prefix) =
                switch self {
                case .prefix: (0, isOther ? "&prefix=staging:" : "")
                case .database: (isOther ? 1 : 0, "")
                }
            return "redis://127.0.0.1:\(server.port)/\(database)?timeout=20s\(prefix)"
        }
    }

    @Test(arguments: Difference.allCases)
    func `neither entries nor news of changes cross`(difference: Difference) async throws {
        let server = try await SharedServers.redis.value
        let (name, channel) = (SharedServers.uniqueName("cache"), SharedServers.uniqueName("bus"))
        // Two processes of one application, and one of another.
        let connections = try [false, false, true].map { isOther in
            try RedisCacheConnection(url: difference.url(server, isOther: isOther), channel: channel)
        }
        let services = try connections.map { try CacheService(tier: RedisCacheTier($0), bus: RedisCacheBus($0)) }
        let caches = try services.map { try $0.sharedCache(name, of: String.self, keyedBy: String.self) }
        let invalidations = Atomic(0)
        let subscription = RedisCacheBus(connections[0]).subscribe { event in
            guard case .message(let bytes) = event else { return }
            for case .invalidated(.all, _) in BusMessage(bytes)?.changes ?? [] {
                invalidations.add(1, ordering: .relaxed)
            }
        }
        defer { subscription.cancel() }
        try await withCacheService(services[0]) { _ in
            try await withCacheService(services[1]) { _ in
                try await withCacheService(services[2]) { _ in
                    try await eventually { services.allSatisfy(\.isListening) }
                    // Again where a service has heard nothing for a while, as on a busy machine, and forgot what it knew.
                    try await eventually("another application's invalidation empties the memory") {
                        let before = invalidations.load(ordering: .relaxed)
                        try await caches[0].set("production", for: "k")
                        try await caches[0].set("old", for: "last")
                        #expect(try await caches[2].get("k") == nil)
                        try await caches[2].set("staging", for: "k")
                        try await caches[2].invalidateAll()
                        // Messages come in one order: with the last one, those of the other application have come.
                        try await eventually { invalidations.load(ordering: .relaxed) > before }
                        try await caches[1].set("new", for: "last")
                        try await eventually { caches[0].cached("last") != "old" }
                        return caches[0].cached("k") == "production"
                    }
                    #expect(try await caches[1].get("k") == "production")
                }
            }
        }
    }

    @Test
    func `keys start with the prefix of the URL, unless a program names its own`() throws {
        let redis = try RedisCacheConnection(url: "redis://127.0.0.1/3?prefix=staging:")
        #expect(try RedisCacheTier(redis).prefix == "staging:hfc:")
        #expect(try RedisCacheTier(redis).keyspace == "3/staging:hfc:")
        #expect(try RedisCacheTier(redis, prefix: RedisCacheTier.defaultPrefix).prefix == "hfc:")
        #expect(try RedisCacheTier(configuration: RedisConfiguration()).prefix == "hfc:")
        let longest = "redis://127.0.0.1?prefix=\(String(repeating: "p", count: 128))"
        #expect(try RedisCacheTier(RedisCacheConnection(url: longest)).prefix.utf8.count == 132)
    }
}
