// SPDX-License-Identifier: Apache-2.0

import Fluent
import FluentPostgresDriver
import HoldfastTestSupport
import HoldfastTesting
import HoldfastVapor
import PostgresTestSupport
import Testing
import VaporTesting

@Suite("Nothing is lost or repeated with the default settings of Vapor", .timeLimit(.minutes(5)))
struct SafeDefaultTests {
    private let shop: Shop
    private let steps = Collector<String>()

    init() async throws { self.shop = try await Shop() }

    /// Waits for a step, also in a task that is cancelled.
    private func awaitStep(_ step: String) async throws {
        try await Task { try await eventually(within: .seconds(120)) { self.steps.values.contains(step) } }.value
    }

    private func forceRelease(_ pattern: ResourcePattern, in app: Application) async throws {
        for try await status in app.holdfast.locks.survey(pattern) {
            _ = try await app.holdfast.locks.forceRelease(status.resource)
        }
    }

    @Test(arguments: [false, true], [false, true])
    func `a transaction that has caught an SQL error throws, unless a savepoint has undone it`(
        isFenced: Bool,
        hasSavepoint: Bool
    ) async throws {
        @Sendable func work(on db: any Database) async throws {
            try await db.pay()
            if hasSavepoint { try await db.run(sql: "SAVEPOINT trial") }
            try? await db.run(sql: "INSERT INTO payment VALUES (1000)")
            if hasSavepoint { try await db.run(sql: "ROLLBACK TO trial") }
        }
        try await self.shop.withApp { app in
            let result: Void? = try? await app.holdfast.locks.withLock("account") { lease in
                if isFenced { return try await app.db.transaction(fencedBy: lease, work) }
                try await app.db.transaction(work)
            }
            #expect((result != nil) == hasSavepoint)
            try await app.db.pay()
        }
        #expect(try await self.shop.payments == (hasSavepoint ? 2 : 1))
    }

    @Test(arguments: [false, true])
    func `a URL that requires TLS verifies the server`(isTrusted: Bool) async throws {
        let certificates = try await TestCertificates()
        try await ChildProcess.shell(
            "cd \(self.shop.server.process.directory)/data; cp \(certificates.path("server")).* .; chmod 600 server.key; "
                + "chown $(ls -nd . | awk '{ print $3 }') server.*"
        )
        try await self.shop.server.set("ssl", to: "on")
        let url = self.shop.url + "&sslmode=require" + (isTrusted ? "&sslrootcert=\(certificates.path("ca.crt"))" : "")
        try await withApp { app in
            do {
                try await app.useHoldfast(url: url)
                try await app.holdfast.locks.withLock("account") { _ in }
                #expect(isTrusted)
            } catch {
                #expect(!isTrusted && "\(error)".contains("certificate"), "\(error)")
            }
        }
    }

    @Test func `a replica waits for a migration that has lost its lock, and delays none of its indexes`() async throws {
        try await self.shop.server.execute("ALTER ROLE app SET idle_in_transaction_session_timeout = '300ms'")
        try await self.shop.withApp { first in
            try await self.shop.withApp { second in
                async let lost: Void? = try? first.withMigrationLock {
                    self.steps.append("first begins")
                    try await self.awaitStep("go on")
                    try await first.db.run(sql: "CREATE INDEX CONCURRENTLY ON payment (n)")
                    self.steps.append("first ends")
                }
                try await self.awaitStep("first begins")
                try await self.forceRelease("migrations", in: second)
                async let next: Void = second.withMigrationLock { self.steps.append("second begins") }
                try await eventually {
                    self.shop.hasLogged("a process that has lost the lock")
                        || self.steps.values.contains("second begins")
                }
                try await Task.sleep(for: .seconds(1))
                self.steps.append("go on")
                try await next
                await lost
            }
        }
        #expect(self.steps.values == ["first begins", "go on", "first ends", "second begins"])
    }

    @Test(arguments: [false, true])
    func `a request that never ended runs again only if its effect was in its transaction`(isInTransaction: Bool)
        async throws
    {
        @Sendable func pay(in app: Application, hangs: Bool) async throws -> HTTPStatus {
            try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "ada" }).post("pay") { request async throws in
                @Sendable func work(on db: any Database) async throws -> Response {
                    try await db.pay()
                    guard hangs else { return Response(status: .created) }
                    self.steps.append("paid")
                    try await self.awaitStep("repeated")
                    throw CancellationError()
                }
                guard isInTransaction else { return try await work(on: request.db) }
                return try await request.db.transaction(completing: request, work)
            }
            return try await app.testing().sendRequest(.POST, "pay", headers: ["Idempotency-Key": "a"]).status
        }
        try await self.shop.withApp { first in
            try await self.shop.withApp { second in
                async let hanging = pay(in: first, hangs: true)
                try await self.awaitStep("paid")
                try await self.forceRelease("idempotency/*", in: second)
                #expect(try await pay(in: second, hangs: false) == (isInTransaction ? .created : .conflict))
                self.steps.append("repeated")
                _ = try await hanging
            }
        }
        #expect(try await self.shop.payments == 1)
    }

    @Test(arguments: [false, true])
    func `a handler that has paid is not run again because a removal from a cache fails`(hasOwnTask: Bool) async throws
    {
        let tier = MemoryCacheTier()
        tier.fault = .fail
        let balances = try CacheService(tier: tier).sharedCache("balances", of: Int.self, keyedBy: Int.self)
        try await self.shop.withApp { app in
            try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "ada" }).post("pay") { request async throws in
                try await request.db.pay()
                if hasOwnTask {
                    try await Task.detached { try await balances.remove(1) }.value
                } else {
                    try await balances.remove(1)
                }
                return HTTPStatus.created
            }
            for _ in 0..<2 { _ = try await app.testing().sendRequest(.POST, "pay", headers: ["Idempotency-Key": "a"]) }
        }
        #expect(try await self.shop.payments == 1)
    }
}
