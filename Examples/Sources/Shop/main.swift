// SPDX-License-Identifier: Apache-2.0

// A web service with a shared cache, a lock, work that is done once, a rate limit, a nightly job and a leader.

import HoldfastHummingbird
import HoldfastKit
import HoldfastPrometheus
import Hummingbird
import Logging

struct Product: ResponseCodable, Sendable { var id: Int, price: Int }

actor Database {
    private var (price, stock) = (10, 100)

    func product(_ id: Int) -> Product { Product(id: id, price: self.price) }
    func setPrice(_ price: Int) { self.price = price }
    func takeItem() -> Int {
        self.stock -= 1
        return self.stock
    }
}

let (database, logger, metrics) = (Database(), Logger(label: "shop"), PrometheusMetrics())
let holdfast = try HoldfastService.fromEnvironment(default: "memory:", logger: logger, metrics: metrics)
let products = try holdfast.caches.sharedCache("products", of: Product.self, keyedBy: Int.self)
let limiter = try holdfast.locks.rateLimiter("shop/api", 5, per: .seconds(60))

let router = Router()
router.addRoutes(HealthCheck(holdfast).routes(), atPath: "/health")
router.get("metrics") { request, _ in metrics.response(to: request) }
router.get("products/:id") { _, context in
    let id = try context.parameters.require("id", as: Int.self)
    return try await products.value(for: id, tags: ["prices"], timeToLive: .seconds(300)) { await database.product(id) }
}
router.put("price/:price") { _, context in
    try await database.setPrice(context.parameters.require("price", as: Int.self))
    try await holdfast.caches.invalidate(tag: "prices")
    return "changed"
}
router.post("stock") { _, _ in
    try await holdfast.locks.withLock("shop/stock", waitingAtMost: .seconds(5)) { _ in "\(await database.takeItem())" }
}
router.post("messages/:id") { _, context in
    let id = try context.parameters.require("id")
    return try await holdfast.locks.once("shop/message/\(id)", keptFor: .seconds(86_400)) { _ in "done" }
        ?? "done before"
}
router.group("limited").add(middleware: RequestRateLimit(limiter) { _, _ in "all" }).get { _, _ in "allowed" }

try holdfast.schedule("shop/nightly", every: .cron("0 3 * * *")) { run in logger.info("report for \(run.time)") }
try holdfast.lead("shop/leader") { _ in
    logger.info("leading")
    while true { try await Task.sleep(for: .seconds(60)) }
}

let port = CommandLine.arguments.dropFirst().first.flatMap { Int($0) } ?? 8080
let address = BindAddress.hostname("127.0.0.1", port: port)
try await Application(router: router, configuration: .init(address: address), services: [holdfast]).runService()
