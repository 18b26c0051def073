// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastWeb
import HoldfastHummingbird
import HoldfastKit
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import PostgresTestSupport
import RedisTestSupport
import Testing
import WebTestSupport

@Suite("A response that commits with its payment", .serialized, .timeLimit(.minutes(15)))
final class CompletionTests: Sendable {
    private struct Broken: Error {}

    private let schema = SharedServers.uniqueName()
    private let user: LibpqSession
    private let gate = HandlerGate()
    private let runs = Collector<String>()
    private let errors = Collector<LockError.Code>()

    init() async throws { self.user = try await SharedServers.postgres.value.session(as: PostgresServer.role) }

    deinit { self.user.close() }

    /// Runs a service whose handler takes some steps in its first run, and completes and commits in later ones.
    private func withShop(
        at url: String? = nil,
        steps: [String],
        test: @escaping @Sendable (PaymentClient, HoldfastService) async throws -> Void
    ) async throws {
        let database = try await PostgresRoute.direct.url(schema: self.schema)
        try await withHoldfast(HoldfastService(url: url ?? database)) { service in
            let router = Router()
            router.post("bare") { request, _ in try await self.take(steps, for: request) }
            try router.add(middleware: IdempotencyKey(service.persistDriver(), locks: service.locks) { _, _ in "ada" })
            router.group("locked").add(middleware: RequestLock(service.locks) { _, _ in "accounts/ada" })
                .post { request, _ in try await self.take(steps, for: request) }
            router.post("payments") { request, _ in
                try await self.take(self.runs.values.isEmpty ? steps : ["BEGIN", "complete", "COMMIT"], for: request)
            }
            try await Application(router: router).test(.router) { try await test(PaymentClient(client: $0), service) }
        }
    }

    /// Takes a lock from its holder, as an operator does.
    private func takeLock(_ resource: Resource = "accounts/ada") async throws {
        let url = try await PostgresRoute.direct.url(schema: self.schema)
        _ = try await withHoldfast(url: url) { try await $0.locks.forceRelease(resource) }
    }

    private func take(_ steps: [String], for request: Request) async throws -> Response {
        self.runs.append(request.uri.path)
        var response = Response(
            status: .created,
            body: .init(byteBuffer: ByteBuffer(string: "run \(self.runs.values.count)"))
        )
        for step in steps {
            switch step {
            case "complete":
                let code = await lockErrorCode {
                    response = try await request.fenceAndComplete(with: response) { _ = try await self.user.send($0) }
                }
                if let code { self.errors.append(code) }
            case "stream": response.body = ResponseBody { try await $0.finish(nil) }
            case "lose": try await self.takeLock()
            case "notice": _ = try? await Task.sleep(for: .seconds(600))
            case "throw": throw Broken()
            case "cancel": withUnsafeCurrentTask { $0?.cancel() }
            case "wait": try await self.gate.pass()
            case "hang": try await Task { try await self.gate.pass() }.value
            default: _ = try await self.user.send(step)
            }
        }
        return response
    }

    @Test(arguments: ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"], ["SELECT 1", "throw", "cancel"])
    func `a commit answers the request and each repeat at once`(level: String, lastStep: String) async throws {
        let begin = "BEGIN ISOLATION LEVEL \(level)"
        try await self.withShop(steps: [begin, "complete", "ROLLBACK", begin, "complete", "COMMIT", "wait", lastStep]) {
            client,
            _ in
            async let pending = client.pay("10 EUR", key: "a")
            try await self.gate.awaitArrivals()
            let repeated = try await client.pay("10 EUR", key: "a")
            self.gate.open()
            let responses = try await [pending, repeated, client.pay("10 EUR", key: "a")]
            #expect(responses.map { String(buffer: $0.body) } == ["run 1", "run 1", "run 1"])
            #expect(responses.map { $0.headers[PaymentClient.replayed] } == [nil, "true", "true"])
        }
        #expect(self.errors.values == [])
    }

    @Test(arguments: ["SELECT 1", "throw"])
    func `without a commit, the request fails and runs again`(lastStep: String) async throws {
        try await self.withShop(steps: ["BEGIN", "complete", "ROLLBACK", lastStep]) { client, _ async throws in
            #expect(try await client.pay("10 EUR", key: "a").status == .internalServerError)
            #expect(try await String(buffer: client.pay("10 EUR", key: "a").body) == "run 2")
        }
    }

    @Test(arguments: [true, false])
    func `a request that is gone runs again only if its completion was rolled back`(hasCompleted: Bool) async throws {
        let steps = ["BEGIN", hasCompleted ? "complete" : "SELECT 1", "ROLLBACK", "hang", "throw"]
        try await self.withShop(steps: steps) { client, service in
            async let first = client.pay("10 EUR", key: "a")
            try await self.gate.awaitArrivals()
            for try await status in service.locks.survey("idempotency/*") {
                try await self.takeLock(status.resource)
            }
            try await eventually { try await client.pay("10 EUR", key: "a").headers[.retryAfter] == nil }
            #expect(try await client.pay("10 EUR", key: "a").status == (hasCompleted ? .created : .conflict))
            self.gate.open()
            _ = try await first
        }
        #expect(self.runs.values.count == (hasCompleted ? 2 : 1))
    }

    @Test(arguments: ["a", nil], [false, true])
    func `a request commits only while it has all of its locks`(key: String?, isLost: Bool) async throws {
        let steps = ["BEGIN", isLost ? "lose" : "SELECT 1", "complete", isLost ? "ROLLBACK" : "COMMIT"]
        try await self.withShop(steps: steps) { client, _ async throws in
            let response = try await client.pay("10 EUR", key: key, path: "/locked")
            #expect((response.status == .created) == !isLost)
        }
        #expect(self.errors.values == (isLost ? [.lost] : []))
    }

    @Test func `a response is not stored if its completion has failed for a lock that was known to be lost`()
        async throws
    {
        try await self.withShop(steps: ["lose", "notice", "complete"]) { client, _ async throws in
            for _ in 0..<2 {
                #expect(try await client.pay("10 EUR", key: "a", path: "/locked").status == .internalServerError)
            }
        }
        #expect(self.errors.values == [.lost, .lost])
    }

    @Test(arguments: [nil, "memory:"])
    func `a handler that throws after its commit runs once`(url: String?) async throws {
        try await self.withShop(at: url, steps: ["BEGIN", "complete", "COMMIT", "throw"]) { client, _ async throws in
            for _ in 0..<2 { #expect(try await String(buffer: client.pay("10 EUR", key: "a").body) == "run 1") }
        }
    }

    @Test func `a commit in doubt keeps repeats out, and delays no other key`() async throws {
        try await self.withShop(steps: ["BEGIN", "complete", "throw"]) { client, service in
            let name = Credentials.digest(of: ["ada", "a"])
            let hashed = "holdfast:sha256:" + Credentials.digest(of: [name])
            // The tombstone that `removeAll` of 0.5 leaves.
            _ = try await service.caches.sharedTier?.remove([hashed], in: "persist", keepFor: .seconds(600))
            #expect(try await client.pay("10 EUR", key: "a").status == .internalServerError)
            #expect(try await client.pay("10 EUR", key: "a").status == .conflict)
            let releasedLock = Credentials.digest(of: ["persist", name, "driver"])
            #expect(try await service.locks.tryAcquire("idempotency/\(releasedLock)") == nil)
            try await service.persistDriver().create(key: "other", value: 1)
            _ = try await self.user.send("COMMIT")
            #expect(try await String(buffer: client.pay("10 EUR", key: "a").body) == "run 1")
        }
    }

    @Test(arguments: [nil, "memory:"])
    func `a response that cannot be decoded is an error, and runs no handler`(url: String?) async throws {
        try await self.withShop(at: url, steps: []) { client, service in
            try await service.persistDriver().create(key: Credentials.digest(of: ["ada", "a"]), value: ["head": 1])
            let response = try await client.pay("10 EUR", key: "a")
            #expect(response.status == .internalServerError && response.headers[.retryAfter] == nil)
        }
        #expect(self.runs.values == [])
    }

    @Test(arguments: [nil, "memory:"])
    func `a second completion and a stream are refused`(url: String?) async throws {
        let steps = ["BEGIN", "complete", "COMMIT", "BEGIN", "complete", "ROLLBACK", "stream", "complete"]
        try await self.withShop(at: url, steps: steps) { client, _ async throws in
            for _ in 0..<2 { #expect(try await String(buffer: client.pay("10 EUR", key: "a").body) == "run 1") }
            #expect(try await String(buffer: client.pay("10 EUR", key: nil).body) == "run 2")
        }
        #expect(self.errors.values == [.fenced, .invalidArgument])
    }

    @Test func `another store and a missing middleware are errors, and a full store refuses the request`() async throws
    {
        let server = try await RedisServer()
        try await self.withShop(at: server.url + "?timeout=60s", steps: ["complete"]) { client, _ in
            for path in ["/payments", "/bare"] { _ = try await client.pay("10 EUR", key: "a", path: path) }
        }
        #expect(self.errors.values == [.unsupported, .invalidArgument])
        try await self.withShop(steps: []) { client, service in
            try await service.persistDriver().create(key: "other", value: 1)
            _ = try await self.user.send(#"ALTER TABLE "\#(self.schema)".value_records ADD CHECK (false) NOT VALID"#)
            #expect(try await client.pay("10 EUR", key: "a").status == .serviceUnavailable)
        }
        #expect(self.runs.values.count == 2)
    }
}
#endif
