// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing
import WebTestSupport

@testable import HoldfastHummingbird
@testable import HoldfastWeb

@Suite("A table on a majority, after the released version", .timeLimit(.minutes(15)))
struct QuorumMigrationTests {
    private let clock = ManualClock()
    private let servers: [MemoryCacheTier]
    private let tier: ShardedTier

    init() async throws {
        self.servers = ["a", "b", "c"].map { [clock] in MemoryCacheTier(name: $0, clock: clock) }
        self.tier = try ShardedTier(self.servers.map { ShardedTier.Shard($0.name, tier: $0) })
        // No real tier has the lowest versions.
        for server in self.servers { _ = try await server.remove(["1", "2", "3"], in: "other", keepFor: .zero) }
    }

    private func driver(of service: CacheService) throws -> HoldfastPersistDriver {
        var driver = try HoldfastPersistDriver(self.tier)
        driver.values.storage.use(QuorumTable(on: self.tier, of: service))
        return driver
    }

    @Test func `its changes are taken over when it is gone, and then no shard is needed`() async throws {
        let released = ReleasedDriver(self.tier)
        for key in ["unread", "taken"] { #expect(try await released.create(key, code: 1)) }
        try await withCacheService(CacheService()) { service in
            #expect(try await self.driver(of: service).get(key: "taken", as: Int.self) == 1)
            #expect(try await released.take("taken") == 1)
            self.servers[0].fault = .fail
            await #expect(throws: CacheError.self) { try await self.driver(of: service).take("taken") }

            self.servers[0].fault = .none
            self.clock.advance(by: .seconds(660))
            let driver = try self.driver(of: service)
            try await eventually { (try? await driver.values.storage.quorum?.requireAllChanges(in: "persist")) != nil }
            self.servers[0].fault = .fail
            #expect(try await [driver.take("unread"), driver.take("taken")] == [1, nil])
            #expect(try await driver.create("new", code: 1))
        }
    }

    @Test func `two writers whose clocks are behind the row do not both win`() async throws {
        let driver = try self.driver(of: CacheService())
        #expect(try await driver.create("k", code: 1))
        let storage = driver.values.storage
        let slot = try await #require(storage.read([driver.values.read(["k"])[0][0].key]))[0]
        var entry = slot.entry.stored
        entry.version = 1 << 60
        #expect(try await storage.writeRow(entry, over: slot, keptFor: .seconds(60), in: #require(storage.quorum)))
        self.servers[0].fault = .fail
        let name = try await driver.values.read(["k"])[0][0]
        #expect(try await [name.apply(name.removal), name.apply(name.removal)] == [.won, .lost])
    }
}
#endif
