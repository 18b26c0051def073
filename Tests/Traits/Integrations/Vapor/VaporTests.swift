// SPDX-License-Identifier: Apache-2.0

import Fluent
import FluentPostgresDriver
import HoldfastTestSupport
import HoldfastVapor
import PostgresTestSupport
import Testing
import VaporTesting

@Suite("HoldfastVapor with Vapor and Fluent", .timeLimit(.minutes(5)))
struct VaporTests {
    private struct CreateTable: AsyncMigration {
        let name: String

        func prepare(on database: any Database) async throws {
            try await database.schema(self.name).field("n", .int).create()
        }
        func revert(on database: any Database) async throws {}
    }

    private let server: PostgresServer

    init() async throws {
        self.server = try await PostgresServer(settings: ["fsync=off"])
        try await self.server.execute(
            "GRANT ALL ON SCHEMA public TO app; CREATE TABLE payment (n int); GRANT ALL ON payment TO app"
        )
    }

    private func withService(store: String? = nil, arguments: [String] = [], _ test: (Application) async throws -> Void)
        async throws
    {
        let app = try await Application.make(Environment(name: "testing", arguments: ["shop"] + arguments))
        do {
            try app.databases.use(.postgres(url: self.server.url()), as: .psql)
            try await app.useHoldfast(url: store ?? self.server.url() + "&schema=shop")
            try await test(app)
        } catch {
            Issue.record(error)
        }
        try await app.asyncShutdown()
    }

    private func pay(on database: any Database) async throws {
        try await #require(database as? any SQLDatabase).raw("INSERT INTO payment VALUES (1)").run()
    }

    private var payments: Int { get async throws { try await self.server.execute("SELECT n FROM payment").count } }

    @Test(arguments: [nil, "memory:"])
    func `fenced work can take its lock again, and a busy lock is a 503`(store: String?) async throws {
        try await self.withService(store: store) { app in
            app.post("pay") { request -> HTTPStatus in
                try await app.holdfast.locks.withLock("orders/1", waitingAtMost: .zero) { lease in
                    try await request.db.transaction(fencedBy: lease) { db in
                        try await app.holdfast.locks.withLock("orders/1") { _ in try await self.pay(on: db) }
                    }
                }
                return .noContent
            }
            #expect(try await app.testing().sendRequest(.POST, "pay").status == .noContent)
            let other = try await app.holdfast.locks.acquire("orders/1")
            let busy = try await app.testing().sendRequest(.POST, "pay")
            #expect(busy.status == .serviceUnavailable && busy.headers["Retry-After"] == ["1"])
            #expect(!busy.body.string.contains("orders"))
            _ = await other.release()
        }
        #expect(try await self.payments == 1)
    }

    @Test func `nothing commits after the time limit, or without a transaction`() async throws {
        try await self.withService { app in
            await #expect(throws: LockError.self) {
                try await app.holdfast.locks.withLock("a", options: LockOptions(atMost: .seconds(1))) { lease in
                    try await app.db.transaction(fencedBy: lease) { db in
                        try await self.pay(on: db)
                        try? await Task.sleep(for: .seconds(600))
                    }
                }
            }
            let code = await lockErrorCode {
                try await app.holdfast.locks.withLock("b") { lease in
                    try await app.db.withConnection { try await $0.transaction(fencedBy: lease, self.pay) }
                }
            }
            #expect(code == .invalidArgument)
        }
        #expect(try await self.payments == 0)
    }

    @Test func `a job that throws after its commit is not retried`() async throws {
        let times = Collector<Date>()
        try await self.withService { app in
            try app.holdfast.schedule(
                "report",
                every: .interval(.seconds(1)),
                options: .init(retries: 3, retryDelay: .zero)
            ) {
                run in
                try await app.db.transaction(fencedBy: run, self.pay)
                times.append(run.time)
                throw Abort(.conflict)
            }
            try await app.asyncBoot()
            try await eventually { times.values.count >= 2 }
        }
        #expect(Set(times.values).count == times.values.count)
    }

    @Test(arguments: [["migrate", "--yes"], ["routes", "--auto-migrate"]])
    func `three processes migrate once, and run no jobs`(arguments: [String]) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for _ in 0..<3 {
                group.addTask {
                    try await self.withService(arguments: arguments) { app in
                        app.migrations.add(CreateTable(name: "product"))
                        try app.holdfast.lead("indexer") { _ in Issue.record("a job has begun") }
                        try await app.execute()
                    }
                }
            }
        }
        #expect(try await self.server.execute("SELECT name FROM _fluent_migrations") == ["product"])
    }
}
