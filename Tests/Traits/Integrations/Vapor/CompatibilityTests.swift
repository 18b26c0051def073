// SPDX-License-Identifier: Apache-2.0

import Fluent
import FluentPostgresDriver
import HoldfastVapor
import Testing
import VaporTesting

/// The way out that the reference of HoldfastVapor shows for a file with both imports.
private final class Note: Model, @unchecked Sendable {
    typealias Timestamp = TimestampProperty<Note, DefaultTimestampFormat>

    static let schema = "notes"

    @ID var id: UUID?
    @Timestamp(key: "created_at", on: .create) var createdAt: Date?
}

@Suite("Holdfast changes nothing in an application without saying so", .timeLimit(.minutes(5)))
struct CompatibilityTests {
    private let shop: Shop

    init() async throws { self.shop = try await Shop() }

    @Test(arguments: [false, true], [false, true])
    func `the boot fails for a database that was used before it was guarded`(isRegisteredFirst: Bool, isUsed: Bool)
        async throws
    {
        try await self.shop.withApp(hasDatabase: isRegisteredFirst) { app in
            if !isRegisteredFirst { try app.databases.use(.postgres(url: self.shop.server.url()), as: .psql) }
            if isUsed {
                try await app.db.pay()
                try await app.loaderDB.pay()
            }
            if isUsed, !isRegisteredFirst {
                let error = await #expect(throws: LockError.self) { try await app.asyncBoot() }
                #expect(error?.message.contains("the database psql was used before Holdfast could guard it") == true)
            } else {
                try await app.asyncBoot()
                try await app.db.pay()
            }
        }
        #expect(!self.shop.hasLogged("with this version of Vapor"))
    }

    @Test func `a model has a timestamp beside the import of HoldfastVapor`() async throws {
        try await self.shop.withApp { app in
            try await app.db.schema(Note.schema).id().field("created_at", .datetime).create()
            try await Note().create(on: app.db)
            #expect(try await Note.query(on: app.db).first()?.createdAt != nil)
        }
    }

    @Test(arguments: [HTTPStatus.conflict, .ok])
    func `a handler that catches its failed commit can answer with an error, but not with success`(status: HTTPStatus)
        async throws
    {
        try await self.shop.withApp { app in
            try await app.db.run(sql: "CREATE TABLE seat (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
            try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "" }).post("book") { request async -> Response in
                let booked = try? await request.db.transaction(completing: request) { db in
                    try await db.run(sql: "INSERT INTO seat VALUES (1), (1)")
                    return "booked"
                }
                return booked ?? Response(status: status)
            }
            for _ in 0..<2 {
                let response = try await app.testing().sendRequest(.POST, "book", headers: ["Idempotency-Key": "a"])
                #expect(response.status == (status == .ok ? .internalServerError : status))
            }
        }
    }
}
