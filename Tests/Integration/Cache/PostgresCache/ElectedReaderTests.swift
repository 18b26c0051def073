// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastPostgresCache
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Synchronization
import Testing

@Suite("One process reads the feed of PostgreSQL for a shared cache", .timeLimit(.minutes(15)))
struct ElectedReaderTests {
    private final class Process: Sendable {
        let shared: SharedCache<Int, Int>
        let local: Cache<Int, Int>
        let interruptions = Atomic(0)

        init(_ service: CacheService) throws {
            self.shared = try service.sharedCache("shared", of: Int.self, keyedBy: Int.self)
            self.local = try service.cache("local", of: Int.self, keyedBy: Int.self)
        }

        /// Reads a row from the shared cache, or else takes the given value.
        func row(_ id: Int, or value: Int, of table: String = "product") async throws -> Int {
            try await self.shared.value(for: id) { context in
                context.tags = TableTags().row(id, of: table)
                return value
            }
        }
    }

    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer
    private let tier = MemoryCacheTier()
    private let bus = MemoryCacheBus()

    init() async throws {
        self.server = try await SharedServers.postgres.value
        try await self.execute(
            """
            CREATE SCHEMA \(self.schema);
            CREATE TABLE product (id integer PRIMARY KEY); INSERT INTO product SELECT generate_series(1, 100);
            CREATE TABLE log (id integer PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE log_a PARTITION OF log DEFAULT;
            """
        )
    }

    private func execute(_ statements: String) async throws {
        try await self.server.execute("SET search_path = \(self.schema); \(statements)", as: PostgresServer.role)
    }

    private func change(_ id: Int) async throws {
        try await self.execute("UPDATE product SET id = id WHERE id = \(id)")
    }

    /// Runs a process, and the body once a position is stored.
    private func withProcess(
        tier: (any CacheTier)? = nil,
        bus: MemoryCacheBus? = nil,
        _ body: @Sendable (Process) async throws -> Void
    ) async throws {
        let tier = tier ?? self.tier
        let service = try CacheService(tier: tier, bus: bus ?? self.bus)
        let process = try Process(service)
        let pool = try PostgresPool(url: await PostgresRoute.pooled.url(schema: self.schema))
        let feed = PostgresChangeFeed(pool, watching: ["\(self.schema).product", "\(self.schema).log"])
        let invalidator = ChangeFeedInvalidator(feed, invalidating: [process.shared, process.local]) { _ in
            process.interruptions.add(1, ordering: .relaxed)
        }
        try await withCacheService(service) { _ in
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                // The subscription begins by invalidating the local cache.
                try await self.untilInvalidated(row: 0, in: process.local) { group.addTask { await invalidator.run() } }
                try await eventually {
                    let keys = try await tier.keys(in: ClaimRecords.namespace, prefix: "feed/", after: nil).keys
                    let records = try await tier.read(keys, in: ClaimRecords.namespace).entries
                    return records.contains { String(decoding: $0.payload ?? [], as: UTF8.self).contains("cursor") }
                }
                try await body(process)
            }
        }
    }

    private func untilInvalidated(row: Int, in cache: Cache<Int, Int>, by work: () async throws -> Void) async throws {
        _ = try await cache.value(for: row) { context in
            context.tags = TableTags().row(row, of: "product")
            return 0
        }
        try await work()
        try await eventually { cache.cached(row) == nil }
    }

    @Test func `a row is invalidated once in the tier, and in the local cache of each process`() async throws {
        try await self.withProcess { first in
            try await self.withProcess { second in
                // On a busy machine the lease can end, and two processes read for a moment.
                try await eventually {
                    let before = self.tier.counts.invalidations
                    let old = try await second.row(1, or: 0)
                    try await self.untilInvalidated(row: 1, in: first.local) {
                        try await self.untilInvalidated(row: 1, in: second.local) { try await self.change(1) }
                    }
                    try await eventually { try await second.row(1, or: old + 1) != old }
                    try await Task.sleep(for: .milliseconds(200))
                    // The tags of the row and of the table.
                    return self.tier.counts.invalidations == before + 2
                }
            }
        }
    }

    @Test func `the rows of a statement share a call of the tier`() async throws {
        let pool = try PostgresPool(url: await PostgresRoute.direct.url(schema: self.schema) + "&timeout=60s")
        let tier = PostgresCacheTier(pool)
        try await self.withProcess(tier: tier) { process in
            let calls = process.shared.statistics().tierWriteTimes.count
            let before = try await tier.read([], in: "shared").marks.current
            try await self.execute("UPDATE product SET id = id WHERE id <= 60")
            let tags = (1...60).map { "table/product/\($0)" }
            try await eventually { try await tier.marks(of: tags, in: "shared").allSatisfy { $0 > before } }
            // The reader takes the next change when it has counted its calls.
            try await self.change(61)
            try await eventually { try await tier.marks(of: ["table/product/61"], in: "shared")[0] > before }
            #expect(process.shared.statistics().tierWriteTimes.count - calls < 10)
            #expect(try await tier.marks(of: ["table/product/62"], in: "shared")[0] <= before)
        }
    }

    @Test func `a reader keeps its name after an interruption, and so does not wait for its own lease`() async throws {
        @Sendable func reader() async throws -> Substring? {
            let keys = try await self.tier.keys(in: ClaimRecords.namespace, prefix: "feed/", after: nil).keys
            let record = try await self.tier.read(keys, in: ClaimRecords.namespace).entries.first?.payload
            return String(decoding: record ?? [], as: UTF8.self).firstMatch(of: /"reader":"(\w+)"/)?.1
        }
        try await self.withProcess { process in
            let before = try #require(await reader())
            try await self.execute("ALTER TABLE cache_topics RENAME topic TO other")
            try await eventually { process.interruptions.load(ordering: .relaxed) > 0 }
            try await self.execute("ALTER TABLE cache_topics RENAME other TO topic")
            try await eventually { try await reader() != nil }
            #expect(try await reader() == before)
        }
    }

    @Test func `a change does not wait for a renewal of the lease`() async throws {
        let renewals = Mutex((areHeld: false, waiting: 0))
        var tier = ForwardingTier(inner: self.tier)
        tier.beforeWrite = { namespace in
            guard namespace == ClaimRecords.namespace, renewals.withLock({ $0.areHeld }) else { return }
            renewals.withLock { $0.waiting += 1 }
            try await eventually { renewals.withLock { !$0.areHeld } }
        }
        try await self.withProcess(tier: tier) { _ in
            renewals.withLock { $0.areHeld = true }
            defer { renewals.withLock { $0.areHeld = false } }
            try await eventually { renewals.withLock { $0.waiting > 0 } }
            let before = self.tier.counts.invalidations
            try await self.change(1)
            try await eventually { self.tier.counts.invalidations > before }
        }
    }

    @Test func `a later reader invalidates what has changed since the last one, and nothing else`() async throws {
        let open = try await self.server.session()
        defer { open.close() }
        try await self.withProcess { first in
            _ = try await open.send("BEGIN; DELETE FROM \(self.schema).product WHERE id = 1")
            for id in 1...3 { _ = try await first.row(id, or: 0) }
            _ = try await first.row(4, or: 0, of: "log")
        }
        _ = try await open.send("COMMIT")
        try await self.change(2)
        try await self.execute("DROP TABLE log_a")
        try await self.withProcess { second in
            for id in [1, 2, 4] { try await eventually { try await second.row(id, or: 1) == 1 } }
            #expect(try await second.row(3, or: 1) == 0)
            #expect(second.interruptions.load(ordering: .relaxed) == 0)
        }
    }

    @Test(arguments: [
        "SELECT setval('cache_change_limit', 1); DELETE FROM product WHERE id = 2",
        "UPDATE cache_topics SET sweeps = sweeps + 2",
    ])
    func `a loss since the stored position is an interruption`(loss: String) async throws {
        try await self.withProcess { _ = try await $0.row(1, or: 0) }
        try await self.execute(loss)
        try await self.withProcess { second in
            try await eventually { try await second.row(1, or: 1) == 1 }
            #expect(second.interruptions.load(ordering: .relaxed) > 0)
        }
    }

    @Test func `another process repeats what the reader could not send`() async throws {
        let broken = MemoryCacheBus()
        try await self.withProcess(bus: broken) { _ in
            try await self.withProcess { second in
                _ = try await second.row(1, or: 0)
                broken.fault = .fail
                defer { broken.fault = .none }
                try await self.change(1)
                try await eventually { try await second.row(1, or: 1) == 1 }
            }
        }
    }

    @Test func `another process takes over from a reader whose invalidation hangs`() async throws {
        let hangs = Atomic(false)
        var tier = ForwardingTier(inner: self.tier)
        tier.beforeInvalidation = {
            while hangs.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(10)) }
        }
        try await self.withProcess(tier: tier) { _ in
            try await self.withProcess { second in
                _ = try await second.row(1, or: 0)
                hangs.store(true, ordering: .relaxed)
                defer { hangs.store(false, ordering: .relaxed) }
                try await self.change(1)
                try await eventually { try await second.row(1, or: 1) == 1 }
            }
        }
    }

    @Test func `all processes follow a change while the tier is down, and the tier does afterwards`() async throws {
        try await self.withProcess { first in
            try await self.withProcess { second in
                for process in [first, second] { _ = try await process.row(1, or: 0) }
                (self.tier.fault, self.bus.fault) = (.fail, .fail)
                try await self.change(1)
                for process in [first, second] { try await eventually { try await process.row(1, or: 1) == 1 } }
                (self.tier.fault, self.bus.fault) = (.none, .none)
                try await self.withProcess { third in try await eventually { try await third.row(1, or: 1) == 1 } }
            }
        }
    }

    @Test func `caches of one name in two tiers each have a reader`() async throws {
        try await self.withProcess { first in
            try await self.withProcess(tier: MemoryCacheTier(), bus: MemoryCacheBus()) { second in
                for process in [first, second] { _ = try await process.row(1, or: 0) }
                try await self.change(1)
                for process in [first, second] { try await eventually { try await process.row(1, or: 1) == 1 } }
            }
        }
    }
}
