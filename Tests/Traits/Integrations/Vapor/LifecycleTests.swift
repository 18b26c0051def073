// SPDX-License-Identifier: Apache-2.0

import Fluent
import HoldfastTestSupport
import HoldfastTesting
import HoldfastVapor
import HoldfastVaporCommands
import PostgresTestSupport
import Testing
import VaporTesting

@Suite("The start, the commands and the migrations of a Vapor application", .timeLimit(.minutes(5)))
struct LifecycleTests {
    private struct Seed: AsyncCommand {
        struct Signature: CommandSignature {}

        let help = ""

        func run(using context: CommandContext, signature: Signature) {}
    }

    private let shop: Shop

    init() async throws { self.shop = try await Shop() }

    @Test func `a refusal after a late start is waited out`() async throws {
        let server = self.shop.server
        try await server.execute("ALTER ROLE app NOLOGIN")
        try await server.shutDown()
        try await self.shop.withApp { app in
            let health = HealthCheck(locks: app.holdfast.locks, interval: .zero)
            try await server.process.start()
            try await eventually { self.shop.hasLogged("the store refuses") || app.holdfast.failure != nil }
            #expect(await health.report().status == .fail)
            try await server.execute("ALTER ROLE app LOGIN")
            try #require(app.holdfast.failure == nil)
            try await eventually { await health.report().status != .fail }
        }
    }

    @Test(arguments: [
        ([], true), (["serve", "--port", "80"], true), (["--auto-migrate"], true), (["queues"], true),
        (["seed"], false),
        (["--yes", "migrate"], false), (["sevre"], false), (["serve", "--help"], false),
    ])
    func `jobs begin only in serve and queues, or on request`(arguments: [String], begins: Bool) async throws {
        let terms = Collector<String>()
        try await self.shop.withApp(store: "memory:", arguments: arguments) { app in
            app.asyncCommands.use(Seed(), as: "seed")
            try app.holdfast.lead("indexer") { _ in terms.append("indexer") }
            try await app.asyncBoot()
            #expect(app.holdfast.holdsJobs == !begins)
            #expect(self.shop.hasLogged("startHoldfastJobs") == (arguments == ["seed"]))
            if !begins { app.startHoldfastJobs() }
            try await eventually { !terms.values.isEmpty }
        }
    }

    @Test(arguments: [["migrate", "--yes"], ["routes", "--auto-migrate"]])
    func `three processes migrate once, and run no jobs`(arguments: [String]) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for _ in 0..<3 {
                group.addTask {
                    try await self.shop.withApp(arguments: arguments) { app in
                        app.migrations.add(
                            Shop.SQLMigration(name: "product", statement: "CREATE TABLE product (n int)")
                        )
                        try app.holdfast.lead("indexer") { _ in Issue.record("a job has begun") }
                        try await app.execute()
                    }
                }
            }
        }
        #expect(try await self.shop.server.execute("SELECT name FROM _fluent_migrations") == ["product"])
    }

    @Test func `an operator's command skips a migration for which the database refuses the application`() async throws {
        try await self.shop.server.execute("ALTER ROLE app NOLOGIN")
        let app = try await Application.make(
            Environment(name: "development", arguments: ["shop", "holdfast", "doctor"])
        )
        app.useHoldfastCommands()
        await #expect(throws: Never.self) {
            try await app.useHoldfast(url: self.shop.url)
            try await app.withMigrationLock { Issue.record("the migration has begun") }
            try app.holdfast.schedule("invoices", every: .cron("0 3 * * *")) { _ in }
        }
        try await app.asyncShutdown()
    }

    @Test func `a server that migrates waits for a database that is down`() async throws {
        try await self.shop.server.shutDown()
        try await self.shop.withApp(arguments: ["serve", "--auto-migrate"]) { app in
            app.migrations.add(Shop.SQLMigration(name: "product", statement: "CREATE TABLE product (n int)"))
            async let boot: Void = app.asyncBoot()
            try await eventually { self.shop.hasLogged("lock not acquired") }
            try await self.shop.server.process.start()
            try await boot
        }
        #expect(try await self.shop.server.execute("SELECT name FROM _fluent_migrations") == ["product"])
    }

    @Test func `a replica says that it waits for a migration`() async throws {
        try await self.shop.withApp { app in
            let other = try await app.holdfast.locks.acquire("migrations")
            async let migration: Void = app.withMigrationLock {}
            try await eventually { self.shop.hasLogged("waiting for a migration by") }
            _ = await other.release()
            try await migration
        }
    }

    @Test func `a migration invalidates followed tables in other replicas, and a start without one does not`()
        async throws
    {
        let server = self.shop.server
        try await server.execute(
            "CREATE TABLE price (id int PRIMARY KEY, n int); INSERT INTO price VALUES (1, 9)",
            as: "app"
        )
        try await self.shop.withApp { app in
            let prices = try app.holdfast.caches.cache("prices", of: String?.self, keyedBy: Int.self) {
                $0.options.timeToLive = .seconds(3600)
            }
            try app.holdfast.follow(["price"], invalidating: [prices])
            @Sendable func price() async throws -> String? {
                try await prices.value(for: 1, tags: TableTags().row(1, of: "price")) {
                    try await app.loaderDB.text(of: "SELECT n FROM price")
                }
            }
            // The feed has caught up when it has reported a change.
            try await eventually {
                try await server.execute("SELECT 1 FROM pg_trigger WHERE tgrelid = 'price'::regclass").count > 3
            }
            for value in ["8", "7"] {
                _ = try await price()
                try await server.execute("UPDATE price SET n = \(value)")
                try await eventually { try await price() == value }
            }
            let statement = "ALTER TABLE price ALTER n TYPE bigint USING n * 100"
            let messages = "SELECT 1 FROM shop.cache_messages WHERE payload = 'price'"
            for expected in [1, 0] {
                let before = try await server.execute(messages).count
                try await self.shop.withApp(arguments: ["migrate", "--yes"]) { other in
                    other.migrations.add(Shop.SQLMigration(name: "cents", statement: statement))
                    try await other.execute()
                }
                #expect(try await server.execute(messages).count - before == expected)
                try await eventually { try await price() == "700" }
            }
        }
    }

    @Test func `a failing feed is a warning of the health check`() async throws {
        try await self.shop.withApp { app in
            let cache = try app.holdfast.caches.cache("c", of: Int.self, keyedBy: Int.self)
            try app.holdfast.follow(["missing"], invalidating: [cache])
            try app.grouped("health").register(collection: HealthCheck(app.holdfast))
            try await eventually { app.holdfast.caches.failures[.feed] != nil }
            let ready = try await app.testing().sendRequest(.GET, "health/ready")
            #expect(ready.status == .ok && ready.body.string.contains("a change feed fails"))
            #expect(
                try await app.testing().sendRequest(.GET, "health/live").headers["Content-Type"] == [
                    "application/health+json"
                ]
            )
        }
    }

    @Test func `a loader's NotFound is a 404`() async throws {
        try await self.shop.withApp(store: "memory:") { app in
            let cache = try app.holdfast.caches.cache("c", of: Int.self, keyedBy: Int.self)
            app.get("product") { _ in try await cache.value(for: 1) { throw NotFound() } }
            #expect(try await app.testing().sendRequest(.GET, "product").status == .notFound)
        }
    }
}
