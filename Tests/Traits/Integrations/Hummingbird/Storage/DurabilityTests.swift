// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HoldfastFileCache
import HoldfastKit
import HoldfastPostgresCache
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import PostgresTestSupport
import Testing
import WebTestSupport

@testable import HoldfastHummingbird
@testable import HoldfastWeb

@Suite("Sessions are as durable as their store", .timeLimit(.minutes(15)))
struct DurabilityTests {
    /// Checks a tier of which a closure loses all entries.
    private func check(_ tier: any CacheTier, losing lose: () async throws -> Void) async throws {
        let driver = try HoldfastPersistDriver(tier)
        func values(_ keys: String...) async throws -> [Int?] {
            var values: [Int?] = []
            for key in keys { values.append(try await driver.get(key: key, as: Int.self)) }
            return values
        }
        let earlier = PlainValues(tier: tier)
        try await earlier.set("earlier", json: "1")
        for key in ["", "code", "hbs.ended"] {
            try await driver.create(key: key, value: 2, expires: .seconds(90 * 86_400))
        }
        try await driver.remove(key: "hbs.ended")
        try await earlier.set("left", json: "1")
        #expect(try await values("left") == [1])
        try await earlier.remove("left")
        #expect(try await values("earlier", "left") == [1, nil])

        try await lose()
        #expect(try await values("earlier", "", "hbs.ended", "left") == [1, 2, nil, nil])
        #expect(try await driver.getWithTTL(key: "", as: Int.self)?.ttl ?? .zero > .seconds(89 * 86_400))
        await #expect(throws: PersistError.duplicate) { try await driver.create(key: "code", value: 3) }
        await #expect(throws: CacheError.self) {
            try await driver.set(key: "hbs.ended", value: 3, expires: .seconds(60))
        }
        #expect(try await race(8) { _ -> Int? in try await driver.take(key: "code") } == [2])
        let winners = try await race(8) { number -> Int? in
            (try? await driver.create(key: "new", value: number)).map { number }
        }

        try await lose()
        #expect(try await values("code", "new") == [nil] + winners)
        try await driver.removeAll()
        try await driver.create(key: "new", value: 9)
        try await lose()
        #expect(try await values("earlier", "", "new") == [nil, nil, 9])
        try await self.checkRaces(of: driver)
    }

    @Test func `a service reports the calls of its driver that fail, but not a duplicate key`() async throws {
        let tier = MemoryCacheTier()
        let caches = try CacheService(tier: tier, clock: ManualClock())
        let driver = try HoldfastService(locks: LockService(store: MemoryStore()), caches: caches).persistDriver()
        for _ in 0..<2 { try? await driver.create(key: "code", value: 1) }
        #expect(caches.recentStorageCalls.isEmpty)
        tier.fault = .fail
        _ = try? await driver.get(key: "code", as: Int.self)
        #expect(caches.recentStorageCalls["storage"]?.endsInFailure == true)
    }

    private func checkRaces(of driver: HoldfastPersistDriver) async throws {
        for round in 0..<10 {
            let session = "hbs.\(round)"
            try await driver.create(key: session, value: 1)
            _ = try await race(2) { number -> Int? in
                if number == 0 { try await driver.removeAll() } else { try? await driver.set(key: session, value: 2) }
                return nil
            }
            #expect(try await driver.get(key: session, as: Int.self) == nil)

            async let creation: Void = driver.create(key: "code", value: round)
            while try await driver.take(key: "code", as: Int.self) == nil { try Task.checkCancellation() }
            try await creation
            #expect(try await driver.get(key: "code", as: Int.self) == nil)
        }
    }

    @Test func `values outlive the unlogged tables of PostgreSQL`() async throws {
        let schema = SharedServers.uniqueName()
        let server = try await SharedServers.postgres.value
        try await self.check(PostgresCacheTier(PostgresPool(url: PostgresRoute.direct.url(schema: schema)))) {
            try await server.execute(#"TRUNCATE "\#(schema)".cache_entries, "\#(schema)".cache_tags"#)
        }
        #expect(
            try await server.execute(
                "SELECT relpersistence FROM pg_class WHERE oid = '\"\(schema)\".value_records'::regclass"
            ) == ["p"]
        )
    }

    @Test func `values outlive the cache of a directory`() async throws {
        let directory = FileManager.default.temporaryDirectory.appending(path: "holdfast-\(UUID())")
        defer { try? FileManager.default.removeItem(at: directory) }
        try await self.check(FileCacheTier(directory: directory.path)) {
            // Reads look for the file only at intervals, so the tier may not have created it again since the last loss.
            let file = directory.appending(path: "cache.db")
            if FileManager.default.fileExists(atPath: file.path) { try FileManager.default.removeItem(at: file) }
        }
    }

    @Test func `without the table, values are refused, and earlier ones are read and removed`() async throws {
        let schema = SharedServers.uniqueName()
        try await SharedServers.postgres.value.execute(
            PostgresCacheTier.installationSQL(schema: schema),
            as: PostgresServer.role
        )
        let tier = try await PostgresCacheTier(
            PostgresPool(url: PostgresRoute.direct.url(schema: schema) + "&install=no")
        )
        let warnings = Collector<String>()
        tier.onWarning { warnings.append($0) }
        let driver = try HoldfastPersistDriver(tier)
        let refusal = await #expect(throws: CacheError.self) { try await driver.create(key: "a", value: 1) }
        #expect(refusal?.code == .tierRefused && refusal?.message.contains("holdfast sql") == true)
        #expect(warnings.values.map { $0.contains("holdfast sql") } == [true])
        try await PlainValues(tier: tier).set("earlier", json: "1")
        #expect(try await driver.take(key: "earlier") == 1)
        #expect(try await driver.get(key: "earlier", as: Int.self) == nil)

        // It sees at once what another process has written to the new table.
        let owner = try await PostgresCacheTier(PostgresPool(url: PostgresRoute.direct.url(schema: schema)))
        try await HoldfastPersistDriver(owner).set(key: "a", value: 2)
        #expect(try await driver.get(key: "a", as: Int.self) == 2)
        try await driver.set(key: "a", value: 3)
    }

    @Test func `a tier that hides the table of another one refuses values`() async throws {
        let url = try await PostgresRoute.direct.url(schema: SharedServers.uniqueName())
        let shard = ShardedTier.Shard("one", tier: try PostgresCacheTier(PostgresPool(url: url)))
        let driver = try HoldfastPersistDriver(ShardedTier([shard]))
        let refusal = await #expect(throws: CacheError.self) { try await driver.create(key: "a", value: 1) }
        #expect(refusal?.message.contains("the tier that it wraps") == true)
    }

    @Test func `values outlive an idle month on Redis`() async throws {
        let server = try await RedisServer(hasOwnClock: true)
        let url = server.url + "?timeout=60s"
        try await HoldfastService(url: url).persistDriver().create(key: "a", value: 1)
        try server.setClock(ahead: .seconds(40 * 86_400))
        #expect(try await HoldfastService(url: url).persistDriver().get(key: "a", as: Int.self) == 1)
    }

    @Test func `the refusal of an ended session deletes its cookie`() async throws {
        let driver = try HoldfastService(url: "memory:").persistDriver()
        try await driver.remove(key: "hbs.aWQ=")
        let router = Router()
        router.post("login") { _, _ in
            try await driver.set(key: "hbs.aWQ=", value: 1, expires: .seconds(60))
            return "welcome"
        }
        try await Application(router: router).test(.router) { client in
            let response = try await client.execute(
                uri: "/login",
                method: .post,
                headers: [.cookie: "a=b; __Host-id=aWQ="]
            )
            #expect(response.headers[values: .setCookie] == ["__Host-id=; Max-Age=0; Path=/; Secure"])
        }
    }
}
#endif
