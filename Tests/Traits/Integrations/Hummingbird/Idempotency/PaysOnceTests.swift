// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HoldfastHummingbird
import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import PostgresTestSupport
import Synchronization
import Testing
import WebTestSupport

@Suite("A key pays once", .timeLimit(.minutes(15)))
struct PaysOnceTests {
    /// Shows the message of a refusal, which clients do not get.
    private struct Refusals: RouterMiddleware {
        @concurrent
        func handle(
            _ request: Request,
            context: BasicRequestContext,
            next: @concurrent (Request, BasicRequestContext) async throws -> Response
        ) async throws -> Response {
            do { return try await next(request, context) } catch let error as CacheError {
                return Response(status: error.status, body: .init(text: error.message))
            }
        }
    }

    enum Interruption: CaseIterable { case cancelledChild, expiredSession, failedLogout }

    private struct Declined: Error {}

    private let runs = Collector<Int>()

    /// Runs a replica whose handler also does something else in the first of all runs.
    private func withShop(
        _ driver: any PersistDriver,
        options: IdempotencyOptions = IdempotencyOptions(),
        firstRun: @escaping @Sendable () async throws -> Void = {},
        test: @escaping @Sendable (PaymentClient, LockService) async throws -> Void
    ) async throws {
        try await withApplication { router, locks in
            router.add(middleware: Refusals())
            router.add(middleware: IdempotencyKey(driver, locks: locks, options: options) { _, _ in "ada" })
            @Sendable func pay() async throws -> String {
                self.runs.append(1)
                if self.runs.values.count == 1 { try await firstRun() }
                return "paid"
            }
            router.post("payments") { _, _ in try await pay() }
            let locked = router.group("locked").add(middleware: RequestLock(locks) { _, _ in "account" })
            locked.post { _, _ in try await pay() }
            locked.post("receipt") { _, _ in
                _ = try await pay()
                return Response(status: .ok, body: ResponseBody(contentLength: 7) { _ in throw Declined() })
            }
        } test: { client, locks in
            try await test(PaymentClient(client: client), locks)
        }
    }

    // MARK: - An unknown outcome

    @Test(arguments: [true, false])
    func `a request that never ended is refused for as long as a response would be kept`(isOwnDriver: Bool) async throws
    {
        let clock = ManualClock()
        let driver: any PersistDriver =
            isOwnDriver ? try HoldfastPersistDriver(MemoryCacheTier(clock: clock), clock: clock) : MemoryPersistDriver()
        let gate = HandlerGate()
        try await self.withShop(driver, firstRun: gate.pass) { crashing, _ in
            async let first = crashing.pay("10 EUR", key: "a")
            try await gate.awaitArrivals()
            // Its locks are in another store, so to this replica the first one has died.
            try await self.withShop(driver) { client, _ async throws in
                clock.advance(by: .seconds(23 * 3600))
                let response = try await client.pay("10 EUR", key: "a")
                #expect(response.status == .conflict && response.headers[.retryAfter] == nil)
                #expect(response.text.contains("unknown") && self.runs.values.count == 1)
                #expect(try await client.pay("10 EUR", key: "b").status == .ok)
            }
            gate.open()
            #expect(try await first.status == .ok)
        }
    }

    @Test(arguments: [("/payments", "idempotency/*"), ("/locked", "account")])
    func `a handler that the loss of a lock has cancelled is not run again`(path: String, lock: ResourcePattern)
        async throws
    {
        let gate = HandlerGate()
        try await self.withShop(HoldfastPersistDriver(MemoryCacheTier()), firstRun: gate.pass) { client, locks in
            async let first = client.pay("10 EUR", key: "a", path: path)
            try await gate.awaitArrivals()
            for try await status in locks.survey(lock) { _ = try await locks.forceRelease(status.resource) }
            #expect(try await first.status == .serviceUnavailable)
            #expect(try await client.pay("10 EUR", key: "a", path: path).status == .conflict)
        }
        #expect(self.runs.values.count == 1)
    }

    @Test func `a handler whose body fails under a lock is not run again`() async throws {
        try await self.withShop(HoldfastPersistDriver(MemoryCacheTier())) { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a", path: "/locked/receipt").status == .internalServerError)
            #expect(try await client.pay("10 EUR", key: "a", path: "/locked/receipt").status == .conflict)
        }
        #expect(self.runs.values.count == 1)
    }

    @Test(arguments: Interruption.allCases)
    func `a handler that is stopped after its payment is not run again`(by interruption: Interruption) async throws {
        let tier = MemoryCacheTier()
        let sessions = try HoldfastPersistDriver(tier)
        try await self.withShop(HoldfastPersistDriver(MemoryCacheTier())) {
            switch interruption {
            case .cancelledChild: throw CancellationError()
            case .expiredSession: try await sessions.set(key: "hbs.ada", value: 1, expires: nil)
            case .failedLogout:
                tier.fault = .fail
                try await sessions.remove(key: "hbs.ada")
            }
        } test: { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a").status != .ok)
            #expect(try await client.pay("10 EUR", key: "a").text.contains("unknown"))
        }
        #expect(self.runs.values.count == 1)
    }

    @Test func `a handler that could not read its session runs again`() async throws {
        let tier = MemoryCacheTier()
        tier.fault = .fail
        let sessions = try HoldfastPersistDriver(tier)
        try await self.withShop(HoldfastPersistDriver(MemoryCacheTier())) {
            _ = try await sessions.get(key: "hbs.ada", as: Int.self)
        } test: { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a").status == .internalServerError)
            #expect(try await client.pay("10 EUR", key: "a").status == .ok)
        }
    }

    @Test(arguments: [true, false], ["/payments", "/locked"])
    func `a handler that has thrown runs again`(isOwnDriver: Bool, path: String) async throws {
        let driver: any PersistDriver =
            isOwnDriver ? try HoldfastPersistDriver(MemoryCacheTier()) : MemoryPersistDriver()
        try await self.withShop(driver) {
            throw Declined()
        } test: { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a", path: path).status == .internalServerError)
            #expect(try await client.pay("10 EUR", key: "a", path: path).status == .ok)
        }
    }

    @Test func `a handler that has thrown in a long outage runs again after it`() async throws {
        let tier = MemoryCacheTier()
        var options = IdempotencyOptions()
        options.storeRetryTime = .zero
        try await self.withShop(HoldfastPersistDriver(tier), options: options) {
            tier.fault = .fail
            throw Declined()
        } test: { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a").status == .internalServerError)
            tier.fault = .none
            try await eventually { try await client.pay("10 EUR", key: "a").status == .ok }
        }
    }

    @Test func `a request whose attempt was stored without a reply runs when it is repeated`() async throws {
        let tier = MemoryCacheTier()
        var options = IdempotencyOptions()
        options.storeRetryTime = .zero
        try await self.withShop(HoldfastPersistDriver(tier), options: options) { client, _ async throws in
            tier.fault = .loseReplies
            #expect(try await client.pay("10 EUR", key: "a").status == .serviceUnavailable)
            tier.fault = .none
            try await eventually { try await client.pay("10 EUR", key: "a").status == .ok }
        }
        #expect(self.runs.values.count == 1)
    }

    // MARK: - Stores that forget

    @Test(arguments: [
        ["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"], ["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"],
        ["ACL", "SETUSER", "default", "-info"],
    ])
    func `a Redis that may evict takes no new key until it is mended`(change: [String]) async throws {
        let server = try await RedisServer()
        let driver = try HoldfastService(url: server.url + "?timeout=60s").persistDriver()
        try await self.withShop(driver) { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "earlier").status == .ok)
            try server.execute(change)
            let refusal = try await client.pay("10 EUR", key: "a")
            #expect(refusal.status == .internalServerError && refusal.text.contains("noeviction"))
            #expect(try await client.pay("10 EUR", key: "earlier").status == .ok)
            #expect(self.runs.values.count == 1)
            try await driver.set(key: "hbs.ada", value: 1, expires: .seconds(60))

            try server.execute("CONFIG", "SET", "maxmemory-policy", "noeviction")
            try server.execute("ACL", "SETUSER", "default", "+info")
            #expect(try await client.pay("10 EUR", key: "a").status == .ok)
        }
    }

    @Test func `a full tier in memory evicts no record, and refuses keys when only records are left`() async throws {
        let tier = MemoryTier(maximumSize: 100_000)
        try await self.withShop(HoldfastPersistDriver(tier)) { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a").status == .ok)
            for number in 0..<100 {
                let entry = TierWrite(
                    key: "\(number)",
                    payload: Array(repeating: 1, count: 5000),
                    timeToLive: .seconds(60)
                )
                _ = try tier.write([entry], in: "reports")
            }
            var statuses: Set<HTTPResponse.Status> = []
            for number in 0..<200 { statuses.insert(try await client.pay("10 EUR", key: "\(number)").status) }
            #expect(statuses == [.ok, .serviceUnavailable])
            #expect(try await client.pay("10 EUR", key: "a").headers[PaymentClient.replayed] == "true")
        }
    }

    @Test func `a tier that does not say whether it evicts takes no key`() async throws {
        try await self.withShop(HoldfastPersistDriver(OpaqueTier(base: MemoryCacheTier()))) { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a").text.contains("the opaque tier can evict"))
        }
        #expect(self.runs.values == [])
    }

    @Test(arguments: ["memory", "redis", "postgres", "file"])
    func `ending all sessions forgets no payment`(store: String) async throws {
        let redis = store == "redis" ? try await RedisServer() : nil
        let directory = FileManager.default.temporaryDirectory.appending(path: "holdfast-\(UUID())")
        defer { try? FileManager.default.removeItem(at: directory) }
        let url =
            switch store {
            case "postgres": try await PostgresRoute.direct.url(schema: SharedServers.uniqueName())
            case "file": "file:\(directory.path)"
            default: redis.map { $0.url + "?timeout=60s" } ?? "memory:"
            }
        let driver = try HoldfastService(url: url).persistDriver()
        let gate = HandlerGate()
        try await self.withShop(driver, firstRun: gate.pass) { crashing, _ in
            async let unfinished = crashing.pay("10 EUR", key: "unfinished")
            try await gate.awaitArrivals()
            try await self.withShop(driver) { client, _ async throws in
                try await driver.set(key: "hbs.ada", value: 1, expires: .seconds(600))
                #expect(try await client.pay("10 EUR", key: "a").status == .ok)
                try await driver.removeAll()
                #expect(try await driver.get(key: "hbs.ada", as: Int.self) == nil)
                #expect(try await client.pay("10 EUR", key: "a").headers[PaymentClient.replayed] == "true")
                #expect(try await client.pay("10 EUR", key: "unfinished").status == .conflict)
            }
            gate.open()
            _ = try await unfinished
        }
        #expect(self.runs.values.count == 2)
        withExtendedLifetime(redis) {}
    }

    @Test func `a start from a snapshot that ends the sessions keeps its payments`() async throws {
        let server = try await RedisServer()
        let driver = try HoldfastService(url: server.url + "?timeout=60s").persistDriver()
        try await self.withShop(driver) { client, _ async throws in
            try await driver.set(key: "hbs.ada", value: 1, expires: .seconds(600))
            #expect(try await client.pay("10 EUR", key: "a").status == .ok)
            try server.execute("SAVE")
            try await driver.remove(key: "hbs.ada")
            try await server.restart()
            #expect(try await driver.get(key: "hbs.ada", as: Int.self) == nil)
            #expect(try await client.pay("10 EUR", key: "a").headers[PaymentClient.replayed] == "true")
        }
    }
}
#endif
