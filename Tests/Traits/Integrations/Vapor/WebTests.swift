// SPDX-License-Identifier: Apache-2.0

import Fluent
import HoldfastPrometheus
import HoldfastTestSupport
import HoldfastVapor
import Metrics
import Queues
import Testing
import VaporTesting
import XCTQueues

@Suite("Middleware, sessions and metrics in Vapor", .timeLimit(.minutes(5)))
struct WebTests {
    private struct Refund: AsyncJob {
        func dequeue(_ context: QueueContext, _ id: UUID) async throws {
            let app = context.application
            try await app.holdfast.locks.once("refunds/\(id)", keptFor: .seconds(86_400)) { lease in
                try await app.withDedicatedDB { try await $0.transaction(completing: lease) { try await $0.pay() } }
            }
        }
    }

    private let shop: Shop

    init() async throws { self.shop = try await Shop() }

    private func post(_ path: String, to app: Application, headers: HTTPHeaders = [:], body: String = "") async throws
        -> TestingHTTPResponse
    {
        try await app.testing().sendRequest(.POST, path, headers: headers, body: ByteBuffer(string: body))
    }

    @Test(arguments: [nil, "memory:"])
    func `a request with a key takes effect once, whatever its handler does around the commit`(store: String?)
        async throws
    {
        try await self.shop.withApp(store: store) { app in
            let keyed = try app.grouped(IdempotencyMiddleware(app.holdfast) { $0.headers["Account"].first ?? "" })
            keyed.post("pay") { request in
                _ = try? await request.db.transaction(completing: request) { db -> String in
                    try await db.pay()
                    throw Abort(.conflict)
                }
                return try await request.db.transaction(completing: request) { db in
                    try await db.pay()
                    return ["paid": request.body.string ?? "", "receipt": "\(UUID())"]
                }
            }
            let key: HTTPHeaders = ["Idempotency-Key": "a"]
            let first = try await self.post("pay", to: app, headers: key, body: "9")
            let second = try await self.post("pay", to: app, headers: key, body: "9")
            #expect(
                first.status == .ok && first.body == second.body && second.headers["Idempotent-Replayed"] == ["true"]
            )
            #expect(
                second.headers.contentType == .json
                    && second.headers["Content-Length"] == ["\(first.body.readableBytes)"]
            )
            #expect(try await self.post("pay", to: app, headers: key, body: "8").status == .unprocessableEntity)
            #expect(try await self.post("pay", to: app, headers: ["Idempotency-Key": "\"a"]).status == .badRequest)
            #expect(try await self.shop.payments == 1)
            _ = try await self.post("pay", to: app, headers: ["Idempotency-Key": "a", "Account": "other"], body: "9")
            _ = try await self.post("pay", to: app)
            #expect(try await self.shop.payments == 3)
        }
    }

    @Test func `a commit is answered although the handler throws, and a key needs its middleware`() async throws {
        try await self.shop.withApp { app in
            let handler: @Sendable (Request) async throws -> Response = { request in
                _ = try await request.db.transaction(completing: request) { db in
                    try await db.pay()
                    return HTTPStatus.created
                }
                throw Abort(.badGateway)
            }
            try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "" }).post("pay", use: handler)
            app.post("bare", use: handler)
            for _ in 0..<2 {
                #expect(try await self.post("pay", to: app, headers: ["Idempotency-Key": "a"]).status == .created)
            }
            #expect(
                try await self.post("bare", to: app, headers: ["Idempotency-Key": "b"]).status == .internalServerError
            )
            #expect(try await self.shop.payments == 1)
        }
    }

    @Test func `a status is stored if the transaction sets it, and one that is set afterwards is logged`() async throws
    {
        try await self.shop.withApp { app in
            let keyed = try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "" })
            keyed.post("inside") { try await $0.db.transaction(completing: $0, status: .created) { _ in "paid" } }
            keyed.post("after") { request in
                try await request.db.transaction(completing: request) { _ in "paid" }.encodeResponse(
                    status: .created,
                    for: request
                )
            }
            for headers: HTTPHeaders in [[:], ["Idempotency-Key": "a"], ["Idempotency-Key": "a"]] {
                #expect(try await self.post("inside", to: app, headers: headers).status == .created)
            }
            #expect(!self.shop.hasLogged("changed its response"))
            #expect(try await self.post("after", to: app, headers: ["Idempotency-Key": "b"]).status == .ok)
            #expect(self.shop.hasLogged("changed its response"))
        }
    }

    @Test(arguments: [["Idempotency-Key": "a"], HTTPHeaders()])
    func `a request with a lock commits only while it has that lock`(headers: HTTPHeaders) async throws {
        try await self.shop.withApp { app in
            try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "" }).post("pay") { request in
                let lease = try await app.holdfast.locks.acquire("accounts/ada")
                if try await self.shop.server.execute("SELECT n FROM payment").isEmpty {
                    try await self.shop.server.execute("INSERT INTO payment VALUES (0)")
                    _ = try await app.holdfast.locks.forceRelease("accounts/ada")
                }
                return try await request.db.transaction(completing: request, fencedBy: lease, status: .created) { db in
                    try await db.pay()
                    return "paid"
                }
            }
            #expect(try await self.post("pay", to: app, headers: headers).status.code >= 500)
            #expect(try await self.post("pay", to: app, headers: headers).status == .created)
        }
        #expect(try await self.shop.server.execute("SELECT n FROM payment ORDER BY n") == ["0", "1"])
    }

    @Test func `a fingerprint of the application replaces the bytes of the body`() async throws {
        try await self.shop.withApp(store: "memory:") { app in
            let middleware = try IdempotencyMiddleware(app.holdfast) { _ in
                "ada"
            } fingerprint: { request in
                try "\(request.content.get(Int.self, at: "cents"))"
            }
            app.grouped(middleware).post("pay") { _ in "\(UUID())" }
            let headers: HTTPHeaders = ["Idempotency-Key": "a", "Content-Type": "application/json"]
            let first = try await self.post("pay", to: app, headers: headers, body: #"{"cents":9,"to":"bob"}"#)
            #expect(
                try await self.post("pay", to: app, headers: headers, body: #"{"to":"bob","cents":9}"#).body
                    == first.body
            )
            #expect(
                try await self.post("pay", to: app, headers: headers, body: #"{"cents":8}"#).status
                    == .unprocessableEntity
            )
        }
    }

    @Test func `a final error is replayed, and any other runs the handler again`() async throws {
        let calls = Collector<UInt>()
        try await self.shop.withApp(store: "memory:") { app in
            try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "" }).post(":code") { request -> Response in
                let code = try request.parameters.require("code", as: UInt.self)
                calls.append(code)
                throw Abort(HTTPStatus(statusCode: Int(code)), reason: "no")
            }
            for code in ["404", "404", "503", "503"] {
                let response = try await self.post(code, to: app, headers: ["Idempotency-Key": code])
                #expect("\(response.status.code)" == code && response.body.string.contains(#""reason":"no""#))
            }
        }
        #expect(calls.values == [404, 503, 503])
    }

    @Test func `a limit refuses with 429, and all responses have its headers once`() async throws {
        try await self.shop.withApp { app in
            let limits = try ["outer", "inner"].map { name in
                RateLimitMiddleware(
                    try RateLimiter(
                        Resource(name),
                        limit: RateLimit(1, per: .seconds(3600), burst: 1),
                        on: app.holdfast.locks
                    )
                ) { _ in "ada" }
            }
            let limited = app.grouped(limits)
            limited.post("good") { _ in "" }
            limited.post("bad") { _ -> String in throw Abort(.notFound) }
            for (path, status) in [("good", HTTPStatus.ok), ("bad", .notFound)] {
                let response = try await self.post(path, to: app)
                #expect(response.status == status)
                #expect(response.headers["RateLimit"].map { $0.prefix { $0 != ";" } } == [#""key-2""#, #""key""#])
            }
            let refused = try await self.post("good", to: app)
            #expect(refused.status == .tooManyRequests && refused.headers["Retry-After"].count == 1)
        }
    }

    @Test func `a request in flight does not undo a logout, and one without a change writes nothing`() async throws {
        try await self.shop.withApp { app in
            let steps = Collector<String>()
            app.sessions.use(.holdfast)
            let routes = app.grouped(app.sessions.middleware)
            routes.post("login") { request in
                request.session.data["name"] = "ada"
                return ""
            }
            routes.post("name") { $0.session.data["name"] ?? "nobody" }
            routes.post("logout") { request in
                request.session.destroy()
                return ""
            }
            routes.post("slow") { request in
                steps.append("begun")
                try await eventually { steps.values.contains("logged out") }
                request.session.data["cart"] = "anvil"
                return ""
            }
            var login = HTTPHeaders()
            login.cookie = try await self.post("login", to: app).headers.setCookie
            let cookie = login
            let versions = "SELECT version FROM shop.value_records"
            let before = try await self.shop.server.execute(versions)
            #expect(try await self.post("name", to: app, headers: cookie).body.string == "ada")
            #expect(try await self.shop.server.execute(versions) == before && before.count == 1)

            async let slow = self.post("slow", to: app, headers: cookie)
            try await eventually { !steps.values.isEmpty }
            _ = try await self.post("logout", to: app, headers: cookie)
            steps.append("logged out")
            #expect(try await slow.status == .ok)
            #expect(try await self.post("name", to: app, headers: cookie).body.string == "nobody")
            let foreign: HTTPHeaders = ["Cookie": "vapor-session=" + String(repeating: "x", count: 4000)]
            #expect(try await self.post("name", to: app, headers: foreign).body.string == "nobody")
        }
    }

    @Test func `metrics go to MetricsSystem, and are counted once`() async throws {
        let metrics = PrometheusMetrics()
        MetricsSystem.bootstrap(metrics)
        for store in ["memory", "own"] {
            let app = try await Application.make(.testing)
            let own = ObserverGroup([MetricsObserver(store: store)])
            try await app.useHoldfast(url: "memory:", configuration: .init(lockObserver: store == "own" ? own : nil))
            app.get("metrics") { metrics.response(to: $0) }
            try await app.holdfast.locks.withLock("a") { _ in }
            let text = try await app.testing().sendRequest(.GET, "metrics").body.string
            #expect(
                text.split(separator: "\n").contains {
                    $0.hasPrefix("holdfast_lock_acq") && $0.contains(#"store="\#(store)""#)
                }
            )
            #expect(HoldfastConfiguration(lockObserver: own).hasMetrics)
            try await app.asyncShutdown()
        }
    }

    @Test func `a job of Queues that is delivered twice takes effect once`() async throws {
        try await self.shop.withApp { app in
            app.queues.use(.asyncTest)
            app.queues.add(Refund())
            let id = UUID()
            for _ in 0..<2 { try await app.queues.queue.dispatch(Refund.self, id) }
            try await app.queues.queue.worker.run()
            #expect(app.queues.asyncTest.queue.isEmpty)
        }
        #expect(try await self.shop.payments == 1)
    }
}
