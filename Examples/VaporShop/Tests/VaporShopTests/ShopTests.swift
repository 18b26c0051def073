// SPDX-License-Identifier: Apache-2.0

import Fluent
import HoldfastVapor
import Testing
import VaporTesting

@testable import VaporShop

/// The tests create and drop the tables of the shop in the database of `TEST_DATABASE_URL`.
@Suite(.serialized)
struct ShopTests {
    private func withShop(_ test: (Application, UUID) async throws -> Void) async throws {
        let url = try #require(Environment.get("TEST_DATABASE_URL"), "set TEST_DATABASE_URL to an empty database")
        let app = try await Application.make(.testing)
        do {
            try await configure(app, databaseURL: url)
            try await app.withMigrationLock { try await app.autoMigrate() }
            let anvil = Product()
            anvil.name = "anvil"
            anvil.cents = 900
            try await anvil.create(on: app.db)
            try await test(app, anvil.requireID())
        } catch {
            Issue.record(error)
        }
        try await app.autoRevert()
        try await app.asyncShutdown()
    }

    /// Logs in, and returns the headers of a payment.
    private func logIn(to app: Application) async throws -> HTTPHeaders {
        var headers: HTTPHeaders = ["Idempotency-Key": UUID().uuidString]
        headers.cookie = try await app.testing().sendRequest(.POST, "login/ada").headers.setCookie
        return headers
    }

    @Test func `a repeated payment is booked once, and gets the same receipt`() async throws {
        try await self.withShop { app, anvil in
            let headers = try await self.logIn(to: app)
            let first = try await app.testing().sendRequest(.POST, "products/\(anvil)/payments", headers: headers)
            let second = try await app.testing().sendRequest(.POST, "products/\(anvil)/payments", headers: headers)
            #expect(try first.content.decode(Receipt.self) == second.content.decode(Receipt.self))
            #expect(try await Payment.query(on: app.db).count() == 1)
        }
    }

    @Test func `a payment needs a login and a product`() async throws {
        try await self.withShop { app, anvil in
            #expect(try await app.testing().sendRequest(.POST, "products/\(anvil)/payments").status == .unauthorized)
            let headers = try await self.logIn(to: app)
            let unknown = try await app.testing().sendRequest(.POST, "products/\(UUID())/payments", headers: headers)
            #expect(unknown.status == .notFound)
        }
    }

    @Test func `the job bills each payment once`() async throws {
        try await self.withShop { app, anvil in
            for _ in 0..<2 {
                _ = try await app.testing().sendRequest(
                    .POST,
                    "products/\(anvil)/payments",
                    headers: self.logIn(to: app)
                )
            }
            for _ in 0..<2 { try await app.holdfast.runJob("invoices", for: .now + 60) }
            #expect(try await Invoice.query(on: app.db).all().map(\.cents) == [1800])
        }
    }
}
