// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("What a web service needs of Holdfast in any framework", .timeLimit(.minutes(15)))
struct WebServiceTests {
    private struct Old: Codable { var name: String }
    private struct New: Codable, Equatable {
        var name: String
        var price: Int?
    }

    @Test func `a full Redis is temporary, and only what comes before an effect invites a retry`() async throws {
        let server = try await RedisServer()
        try await withHoldfast(url: server.url + "?timeout=60s") { holdfast in
            let cache = try holdfast.caches.sharedCache("prices", of: Int.self, keyedBy: Int.self)
            try await cache.set(1, for: 1)
            _ = try server.execute("CONFIG", "SET", "maxmemory", "1")
            let lock = await #expect(throws: LockError.self) {
                try await holdfast.locks.withLock("a", waitingAtMost: .zero) { _ in }
            }
            #expect(lock?.isTemporary == true && lock?.httpStatus == 503 && lock?.httpRetryAfter == 1)
            let change = await #expect(throws: CacheError.self) { try await cache.set(2, for: 2) }
            #expect(change?.isTemporary == true && change?.httpStatus == 500 && change?.httpRetryAfter == nil)
            _ = try server.execute("CONFIG", "SET", "maxmemory", "0")
        }
        #expect(LockError(.storeRefused, "wrong password").httpStatus == 500)
        #expect(LockError(.lost, "lost").httpRetryAfter == nil)
    }

    @Test func `an optional id names the same lock`() throws {
        let id: Int? = 7
        #expect(Resource("orders/\(id)") == "orders/7")
    }

    @Test func `an older release renews and expires an entry without changing its value`() async throws {
        let tier = MemoryCacheTier()
        try await withCacheService(CacheService(tier: tier)) { caches in
            let options = CacheOptions().with {
                $0.timeToLive = .seconds(600)
                $0.staleIfError = .seconds(600)
            }
            func newRelease() throws -> SharedCache<Int, New> {
                try CacheService(tier: tier).sharedCache("products") { configuration in
                    configuration.schemaVersion = 1
                    configuration.readableSchemaVersions = [0]
                }
            }
            try await newRelease().set(New(name: "anvil", price: 9), for: 1, options: options)
            let old = try caches.sharedCache("products", of: Old.self, keyedBy: Int.self) { configuration in
                configuration.options = options
                configuration.readableSchemaVersions = [1]
            }
            try await old.expire(1)
            _ = try await old.value(for: 1) { try $0.notModified() }
            #expect(try await newRelease().get(1) == New(name: "anvil", price: 9))
        }
    }

    @Test func `held jobs begin with their release`() async throws {
        let runs = Collector<String>()
        try await withHoldfast(url: "memory:") { holdfast in
            try holdfast.schedule("free", every: .interval(.seconds(1))) { _ in runs.append("free") }
            holdfast.holdJobs()
            try holdfast.schedule("held", every: .interval(.seconds(1))) { _ in runs.append("held") }
            try await eventually { runs.values.count >= 2 }
            #expect(!runs.values.contains("held"))
            holdfast.releaseJobs()
            try await eventually { runs.values.contains("held") }
        }
    }
}
