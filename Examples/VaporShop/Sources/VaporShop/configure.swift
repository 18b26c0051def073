// SPDX-License-Identifier: Apache-2.0

import Fluent
import FluentPostgresDriver
import HoldfastPrometheus
import HoldfastVapor
import HoldfastVaporCommands
import Vapor

func configure(_ app: Application, databaseURL url: String) async throws {
    let metrics = PrometheusMetrics()
    try app.databases.use(postgres(at: url), as: .psql)
    app.useHoldfastCommands()
    try await app.useHoldfast(url: url, metrics: metrics)
    app.migrations.add(CreateShop())

    app.get("metrics") { metrics.response(to: $0) }
    try app.grouped("health").register(collection: HealthCheck(app.holdfast))
    app.sessions.use(.holdfast)
    let visitors = app.grouped(app.sessions.middleware)
    try visitors.register(collection: LoginRoutes())

    // Each replica keeps products in its memory, until a commit changes their row.
    let products = try app.holdfast.caches.cache("products", of: ProductDTO.self, keyedBy: UUID.self) {
        $0.options.timeToLive = .seconds(300)
    }.withLoader { id in
        guard let found = try await findProduct(id, on: app.loaderDB) else { throw NotFound() }
        return found
    }
    try app.holdfast.follow(table: "products", byPrimaryKeyIn: products)
    app.get("products", ":id") { try await products.value(for: $0.parameters.require("id", as: UUID.self)) }

    // A payment and its response commit together, so a client can repeat it with the same Idempotency-Key.
    let limit = try RateLimit(60, per: .seconds(60), burst: 99)
    let limiter = try RateLimiter("payments", limit: limit, on: app.holdfast.locks)
    try visitors.grouped(RateLimitMiddleware(limiter) { try $0.account() })
        .grouped(IdempotencyMiddleware(app.holdfast) { try $0.account() })
        .post("products", ":id", "payments") { request in
            let id = try request.parameters.require("id", as: UUID.self)
            return try await request.db.transaction(completing: request) { db in
                try await pay(for: products.value(for: id), by: request.account(), on: db)
            }
        }

    // One replica writes the invoices of a night, and they commit exactly once.
    try app.holdfast.schedule("invoices", every: .cron("0 3 * * *"), options: ScheduleOptions(retries: 5)) { run in
        try await app.withDedicatedDB { connection in
            try await connection.transaction(completing: run) { db in try await writeInvoices(until: run.time, on: db) }
        }
    }
}
