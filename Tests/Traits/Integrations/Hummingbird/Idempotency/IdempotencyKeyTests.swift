// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastWeb
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOCore
import Synchronization
import Testing
import WebTestSupport

@Suite("IdempotencyKey")
struct IdempotencyKeyTests {
    /// A list of numbered payments.
    private final class Payments: Sendable {
        private let state = Mutex([String]())

        var all: [String] { self.state.withLock { $0 } }

        func add(_ payment: String) -> Int {
            self.state.withLock { state in
                state.append(payment)
                return state.count
            }
        }
    }

    private let clock = ManualClock()
    private let tier: MemoryCacheTier
    private let payments = Payments()

    init() { self.tier = MemoryCacheTier(clock: self.clock) }

    private typealias Handler = @Sendable (Request, BasicRequestContext) async throws -> Response

    /// Runs a payment API that identifies clients by their `Authorization` header.
    private func withPayments(
        options: IdempotencyOptions = IdempotencyOptions(),
        handler: Handler? = nil,
        _ test: @escaping @Sendable (PaymentClient, LockService) async throws -> Void
    ) async throws {
        let (tier, clock, payments) = (self.tier, self.clock, self.payments)
        let handler: Handler =
            handler ?? { request, _ in
                let body = try await request.body.collect(upTo: 1000)
                let number = payments.add(String(buffer: body))
                return Response(
                    status: .created,
                    headers: [.location: "/payments/\(number)"],
                    body: ResponseBody(byteBuffer: ByteBuffer(string: "payment \(number)"))
                )
            }
        try await withApplication { router, locks in
            let store = try HoldfastPersistDriver(tier, name: "idempotency", clock: clock)
            router.group("payments")
                .add(
                    middleware: IdempotencyKey(store, locks: locks, options: options) { request, _ in
                        request.headers[.authorization] ?? ""
                    }
                )
                .post(use: handler)
                .post("other", use: handler)
                .put(use: handler)
        } test: { client, locks async throws in
            try await test(PaymentClient(client: client), locks)
        }
    }

    @Test("A repeated request is handled once and gets the same response")
    func repeats() async throws {
        let (clock, payments) = (self.clock, self.payments)
        try await self.withPayments { client, _ async throws in
            let first = try await client.pay("10 EUR", key: "\"a\"")
            #expect(first.status == .created)
            #expect(first.headers[.location] == "/payments/1")
            #expect(String(buffer: first.body) == "payment 1")
            #expect(first.headers[PaymentClient.replayed] == nil)

            clock.advance(by: .seconds(23 * 60 * 60))
            let second = try await client.pay("10 EUR", key: "a")
            #expect((second.status, second.body) == (first.status, first.body))
            #expect(second.headers[.location] == "/payments/1")
            #expect(second.headers[PaymentClient.replayed] == "true")
            #expect(payments.all == ["10 EUR"])

            // The key can be used again after one day.
            clock.advance(by: .seconds(60 * 60))
            #expect(String(buffer: try await client.pay("10 EUR", key: "a").body) == "payment 2")
        }
    }

    @Test func `a failed removal, a cancellation and an outage after the effect do not repeat it`() async throws {
        let (tier, payments) = (self.tier, self.payments)
        let broken = MemoryCacheTier()
        broken.fault = .fail
        let balances = try CacheService(tier: broken).sharedCache("balances", of: Int.self, keyedBy: Int.self)
        let handler: Handler = { _, _ in
            _ = payments.add("10 EUR")
            try await balances.remove(1)
            tier.fault = .loseReplies
            withUnsafeCurrentTask { $0?.cancel() }
            return Response(status: .created)
        }
        try await self.withPayments(handler: handler) { client, _ async throws in
            async let first = client.pay("10 EUR", key: "a")
            // One lookup, and two attempts to store the response.
            try await eventually { tier.counts.reads >= 3 }
            tier.fault = .none
            let status = try await first.status
            #expect(try await client.pay("10 EUR", key: "a").headers[PaymentClient.replayed] == "true")
            #expect(status == .created && payments.all.count == 1)
        }
    }

    @Test("Keys of other clients and requests without a key do not count as repeated")
    func others() async throws {
        let payments = self.payments
        try await self.withPayments { client, _ async throws in
            for (number, user) in ["ada", "ada/a", "bob"].enumerated() {
                let response = try await client.pay("10 EUR", key: "a", user: user)
                #expect(String(buffer: response.body) == "payment \(number + 1)")
            }
            for _ in 0..<2 { #expect(try await client.pay("10 EUR", key: nil).status == .created) }
            // `PUT` is idempotent by definition, so its keys are ignored.
            for _ in 0..<2 { #expect(try await client.pay("10 EUR", key: "a", method: .put).status == .created) }
            #expect(payments.all.count == 7)
        }
    }

    @Test("Names of locks and records contain neither the client nor its key, however long they are")
    func hashedNames() async throws {
        let (tier, gate) = (self.tier, HandlerGate())
        try await self.withPayments { _, _ in
            try await gate.pass()
            return Response(status: .created)
        } _: { client, locks async throws in
            let user = String(repeating: "secret", count: 200)
            async let first = client.pay("10 EUR", key: "secret", user: user, path: "/payments?secret")
            async let second = client.pay("10 EUR", key: "secret", user: "secret")
            try await eventually { gate.arrivals == 2 }
            for try await status in locks.survey() { #expect(!status.resource.name.contains("secret")) }
            gate.open()
            #expect(try await [first.status, second.status] == [.created, .created])
            let again = try await client.pay("10 EUR", key: "secret", user: user, path: "/payments?secret")
            #expect(again.headers[PaymentClient.replayed] == "true")
            let keys = try await tier.keys(in: "idempotency", prefix: "", after: nil).keys
            let entries = try await tier.read(keys, in: "idempotency").entries
            #expect(keys.count == 4 && !keys.joined().contains("secret"))
            #expect(!entries.contains { String(decoding: $0.payload ?? [], as: UTF8.self).contains("secret") })
        }
    }

    @Test("A key that was used for a different request is rejected with 422")
    func mismatch() async throws {
        let payments = self.payments
        try await self.withPayments { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a").status == .created)
            #expect(try await client.pay("11 EUR", key: "a").status == .unprocessableContent)
            #expect(try await client.pay("10 EUR", key: "a", path: "/payments/other").status == .unprocessableContent)
            #expect(try await client.pay("10 EUR", key: "a").status == .created)
            #expect(payments.all == ["10 EUR"])
        }
    }

    @Test func `a fingerprint of the application replaces the bytes of the body`() async throws {
        let (tier, payments) = (self.tier, self.payments)
        try await withApplication { router, locks in
            let middleware = IdempotencyKey<BasicRequestContext>(try HoldfastPersistDriver(tier), locks: locks) {
                _,
                _ in
                "ada"
            } fingerprint: { request, _ in
                String(String(buffer: try await request.body.collect(upTo: 100)).sorted())
            }
            router.add(middleware: middleware)
            router.post("payments") { request, _ in
                "\(payments.add(String(buffer: try await request.body.collect(upTo: 100))))"
            }
        } test: { client, _ async throws in
            let client = PaymentClient(client: client)
            for body in ["10 EUR", "EUR 10"] {
                #expect(try await String(buffer: client.pay(body, key: "a").body) == "1")
            }
            #expect(try await client.pay("11 EUR", key: "a").status == .unprocessableContent)
        }
        #expect(payments.all == ["10 EUR"])
    }

    @Test func `a response of 0.5 to a large body, of which only the length was stored, is replayed`() async throws {
        struct Released: Codable {
            let fingerprint: String
            let head: HTTPResponse
            let body: String
        }
        let size = 3 << 20
        let record = Released(
            fingerprint: Credentials.digest(of: ["POST /payments \(size)"]),
            head: HTTPResponse(status: .created),
            body: ""
        )
        try await HoldfastPersistDriver(self.tier, name: "idempotency", clock: self.clock)
            .create(key: Credentials.digest(of: ["ada", "a"]), value: record, expires: nil)
        try await self.withPayments { client, _ async throws in
            var headers: HTTPFields = [.authorization: "ada", .contentLength: "\(size)"]
            headers[try #require(HTTPField.Name("Idempotency-Key"))] = "a"
            let response = try await client.client.execute(
                uri: "/payments",
                method: .post,
                headers: headers,
                body: ByteBuffer(repeating: 1, count: size)
            )
            #expect(response.status == .created && response.headers[PaymentClient.replayed] == "true")
        }
    }

    @Test func `a failed save of a session asks for no retry, also without a key`() async throws {
        let sessions = try HoldfastPersistDriver(self.tier)
        self.tier.fault = .fail
        let error = await #expect(throws: CacheError.self) {
            try await sessions.set(key: "hbs.ada", value: 1, expires: .seconds(60))
        }
        #expect(error?.isTemporary == true && error?.httpRetryAfter == nil)
    }

    @Test("While a request is handled, repeated requests get 409 in all processes")
    func concurrent() async throws {
        let gate = HandlerGate()
        let store = MemoryStore()
        let tier = self.tier
        let routes: @Sendable (Router<BasicRequestContext>, LockService) throws -> Void = { router, locks in
            let persist = try HoldfastPersistDriver(tier)
            router.add(middleware: IdempotencyKey(persist, locks: locks) { _, _ in "" })
            router.post("payments") { _, _ in
                try await gate.pass()
                return "paid at \(gate.arrivals)"
            }
        }
        try await withApplication(store: store, routes: routes) { one, _ in
            try await withApplication(store: store, routes: routes) { other, _ in
                async let first = PaymentClient(client: one).pay("10 EUR", key: "a")
                try await gate.awaitArrivals()
                for client in [one, other] {
                    let response = try await PaymentClient(client: client).pay("10 EUR", key: "a")
                    #expect(response.status == .conflict)
                    #expect(response.headers[.retryAfter] == "1")
                }
                gate.open()
                #expect(String(buffer: try await first.body) == "paid at 1")
                let again = try await PaymentClient(client: other).pay("10 EUR", key: "a")
                #expect(String(buffer: again.body) == "paid at 1")
            }
        }
        #expect(gate.arrivals == 1)
    }

    @Test("A handler that continues after losing its lock is not run again, and its response answers later repeats")
    func lostLock() async throws {
        let (gate, payments, tier) = (HandlerGate(), self.payments, self.tier)
        let store = MemoryStore()
        let routes: @Sendable (Router<BasicRequestContext>, LockService) throws -> Void = { router, locks in
            let persist = try HoldfastPersistDriver(tier)
            router.add(middleware: IdempotencyKey(persist, locks: locks) { _, _ in "ada" })
            router.post("payments") { _, _ in
                let number = payments.add("10 EUR")
                if number == 1 {
                    // The work continues after the handler is cancelled.
                    let work = Task { try await gate.pass() }
                    try await work.value
                }
                return "payment \(number)"
            }
        }
        try await withApplication(store: store, routes: routes) { one, locks in
            try await withApplication(store: store, routes: routes) { other, _ in
                async let first = PaymentClient(client: one).pay("10 EUR", key: "a")
                try await gate.awaitArrivals()
                for try await status in locks.survey("idempotency/*") {
                    #expect(try await locks.forceRelease(status.resource).count == 1)
                }
                let second = try await PaymentClient(client: other).pay("10 EUR", key: "a")
                #expect(second.status == .conflict && second.headers[.retryAfter] == nil)
                gate.open()
                #expect(try await String(buffer: first.body) == "payment 1")
                let third = try await PaymentClient(client: one).pay("10 EUR", key: "a")
                #expect(String(buffer: third.body) == "payment 1" && payments.all.count == 1)
            }
        }
    }

    @Test("Final errors are stored, and other errors run the handler again", arguments: [400, 404, 429, 500, 503])
    func errors(_ code: Int) async throws {
        let payments = self.payments
        try await self.withPayments { request, _ in
            let number = payments.add("failed")
            throw HTTPError(HTTPResponse.Status(code: code), message: "failure \(number)")
        } _: { client, _ async throws in
            let first = try await client.pay("10 EUR", key: "a")
            let second = try await client.pay("10 EUR", key: "a")
            #expect((first.status.code, second.status.code) == (code, code))
            let isFinal = code < 429
            #expect((first.body == second.body) == isFinal)
            #expect(payments.all.count == (isFinal ? 1 : 2))
        }
    }

    @Test("Large and streamed responses are not stored, and repeated requests get 409")
    func largeResponses() async throws {
        var options = IdempotencyOptions()
        options.maximumResponse = 10
        let payments = self.payments
        try await self.withPayments(options: options) { request, _ in
            let body = String(buffer: try await request.body.collect(upTo: 1000))
            _ = payments.add(body)
            let buffer = ByteBuffer(string: String(repeating: "x", count: Int(body) ?? 0))
            // A streamed body has no known length.
            return Response(
                status: .ok,
                body: body == "5"
                    ? ResponseBody { writer in
                        try await writer.write(buffer)
                        try await writer.finish(nil)
                    } : ResponseBody(contentsOf: [buffer])
            )
        } _: { client, _ async throws in
            for (length, isKept) in [(11, false), (10, true), (5, false), (0, true)] {
                let first = try await client.pay("\(length)", key: "\(length)")
                #expect((first.status, first.body.readableBytes) == (.ok, length))
                let second = try await client.pay("\(length)", key: "\(length)")
                #expect(second.status == (isKept ? .ok : .conflict))
                if isKept { #expect(second.body == first.body) }
            }
            #expect(payments.all == ["11", "10", "5", "0"])
        }
    }

    @Test("No request is handled without the store, and a later failure of the store does not replace the response")
    func outage() async throws {
        let (tier, payments) = (self.tier, self.payments)
        try await self.withPayments { client, _ async throws in
            tier.fault = .fail
            let response = try await client.pay("10 EUR", key: "a")
            #expect(response.status == .serviceUnavailable)
            #expect(response.headers[.retryAfter] == "1")
            #expect(payments.all.isEmpty)
            tier.fault = .none
            #expect(try await client.pay("10 EUR", key: "a").status == .created)
        }
        var options = IdempotencyOptions()
        options.storeRetryTime = .zero
        try await self.withPayments(options: options) { _, _ in
            tier.fault = .fail
            return Response(status: .created)
        } _: { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "b").status == .created)
        }
    }

    @Test("A payment is made once if the store is down for a moment after it")
    func shortOutage() async throws {
        let (tier, payments) = (self.tier, self.payments)
        var options = IdempotencyOptions()
        options.storeRetryTime = .seconds(600)
        try await self.withPayments(options: options) { _, _ in
            if payments.add("paid") == 1 { tier.fault = .fail }
            return Response(status: .created)
        } _: { client, _ async throws in
            async let first = client.pay("10 EUR", key: "a")
            while payments.all.isEmpty || tier.fault == .none { try await Task.sleep(for: .milliseconds(5)) }
            try await Task.sleep(for: .milliseconds(50))
            tier.fault = .none
            let statuses = try await [first.status, client.pay("10 EUR", key: "a").status]
            #expect(statuses == [.created, .created])
            #expect(payments.all.count == 1)
        }
    }

    @Test func `a session is saved after a short outage, and a failed read asks for no repeat`() async throws {
        let tier = MemoryCacheTier()
        let sessions = try HoldfastPersistDriver(tier)
        try await self.withPayments { request, _ in
            if request.uri.path == "/payments/other" { _ = try await sessions.get(key: "hbs.a", as: Int.self) }
            try await sessions.set(key: "hbs.a", value: 1, expires: .seconds(60))
            return Response(status: .created)
        } _: { client, _ async throws in
            tier.fault = .fail
            let failed = try await client.pay("10 EUR", key: "a", path: "/payments/other")
            #expect(failed.status == .internalServerError && failed.headers[.retryAfter] == nil)
            async let saved = client.pay("10 EUR", key: "b")
            try await eventually { tier.counts.reads >= 2 }
            tier.fault = .none
            #expect(try await saved.status == .created)
        }
    }

    @Test func `two drivers do not share a key, and each excludes the released version`() async throws {
        let gate = HandlerGate()
        let key = Credentials.digest(of: ["ada", "a"])
        let earlier = try Resource("idempotency/" + Credentials.digest(of: ["orders", key, "driver"]))
        try await withApplication { router, locks in
            for name in ["orders", "payments"] {
                let keys = try IdempotencyKey<BasicRequestContext>(
                    HoldfastPersistDriver(self.tier, name: name),
                    locks: locks
                ) { _, _ in "ada" }
                router.group(RouterPath(name)).add(middleware: keys).post { _, _ in
                    if name == "orders" { try await gate.pass() }
                    return name
                }
            }
        } test: { client, locks async throws in
            let client = PaymentClient(client: client)
            let lease = try await locks.acquire(earlier)
            #expect(try await client.pay("10 EUR", key: "a", path: "/orders").status == .conflict)
            await lease.release()
            async let order = client.pay("10 EUR", key: "a", path: "/orders")
            try await gate.awaitArrivals()
            #expect(try await client.pay("10 EUR", key: "a").status == .ok)
            #expect(try await locks.tryAcquire(earlier) == nil)
            gate.open()
            #expect(try await order.status == .ok)
        }
    }

    @Test("Requests without a key are rejected if a key is required")
    func required() async throws {
        var options = IdempotencyOptions()
        options.isRequired = true
        try await self.withPayments(options: options) { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: nil).status == .badRequest)
            #expect(try await client.pay("10 EUR", key: nil, method: .put).status == .created)
            #expect(try await client.pay("10 EUR", key: "a").status == .created)
        }
    }

    @Test("An invalid key is rejected with 400", arguments: ["", "\"\"", "\"a", "a b", "a, b", "\"ä\""])
    func unreadable(_ key: String) async throws {
        let payments = self.payments
        try await self.withPayments { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: key).status == .badRequest)
            #expect(try await client.pay("10 EUR", key: String(repeating: "k", count: 256)).status == .badRequest)
            #expect(payments.all.isEmpty)
        }
    }

    @Test("Equivalent spellings of a key are the same key", arguments: ["a\\b", "\"a\\\\b\"", " \"a\\\\b\" ;since=1"])
    func spellings(_ key: String) async throws {
        let isPlain = !key.contains("\"")
        try await self.withPayments { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "\"a\\\\b\"").status == .created)
            let response = try await client.pay("10 EUR", key: key)
            // Without quotation marks, a key must not contain a backslash.
            #expect(response.status == (isPlain ? .badRequest : .created))
            #expect((response.headers[PaymentClient.replayed] == "true") == !isPlain)
        }
    }
}

/// A client of the payment API.
struct PaymentClient: Sendable {
    static let replayed = HTTPField.Name("Idempotent-Replayed") ?? .accept

    let client: any TestClientProtocol

    func pay(
        _ amount: String,
        key: String?,
        user: String = "ada",
        method: HTTPRequest.Method = .post,
        path: String = "/payments"
    ) async throws -> TestResponse {
        var headers: HTTPFields = [.authorization: user]
        if let key, let name = HTTPField.Name("Idempotency-Key") { headers[name] = key }
        return try await self.client.execute(
            uri: path,
            method: method,
            headers: headers,
            body: ByteBuffer(string: amount)
        )
    }
}
#endif
