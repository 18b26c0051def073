// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastWeb
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import Logging
import NIOCore
import NIOEmbedded
import Synchronization
import Testing
import WebTestSupport

@Suite("RequestLock")
struct RequestLockTests {
    private typealias Lock = RequestLock<BasicRequestContext>

    private static let orderName: Lock.Name = { _, context in try "orders/\(context.parameters.require("id"))" }

    @Test("Requests with the same lock name are handled one at a time, with increasing fencing tokens")
    func oneAtATime() async throws {
        let tally = Tally()
        try await withApplication { router, locks in
            router.group("orders/:id")
                .add(middleware: RequestLock(locks, options: LockOptions(), name: Self.orderName))
                .put { _, _ -> HTTPResponse.Status in
                    let token = try #require(Lease.ofRequest?.fencingToken)
                    let value = tally.enter()
                    await Task.yield()
                    tally.leave(writing: value + 1, token)
                    return .ok
                }
        } test: { client, _ async throws in
            try await forEach(in: 0..<50) { _ async throws in
                #expect(try await client.execute(uri: "/orders/1", method: .put).status == .ok)
            }
        }
        #expect((tally.value, tally.overlaps, tally.refused) == (50, 0, 0))
        #expect(Lease.ofRequest == nil)
    }

    @Test("An upload that stalls holds no lock, and a large one only for a lease", arguments: [10, 3 << 20])
    func stalledUpload(size: Int) async throws {
        let (chunks, upload) = AsyncStream<ByteBuffer>.makeStream()
        upload.yield(ByteBuffer(repeating: 1, count: size))
        try await withLockService(store: MemoryStore()) { locks in
            let options = LockOptions(waitLimit: .seconds(600), lease: .seconds(5))
            let middleware = Lock(locks, options: options) { _, _ in "orders/1" }
            let gate = HandlerGate()
            gate.open()
            @Sendable func send(_ body: RequestBody) async throws -> Response {
                let head = HTTPRequest(method: .put, scheme: "http", authority: nil, path: "/")
                let source = ApplicationRequestContextSource(
                    channel: NIOAsyncTestingChannel(),
                    logger: Logger(label: "test")
                )
                return try await middleware.handle(Request(head: head, body: body), context: .init(source: source)) {
                    request,
                    _ in
                    try await gate.pass()
                    return Response(status: .ok, body: .init(byteBuffer: try await request.body.collect(upTo: .max)))
                }
            }
            async let stalled = send(RequestBody(asyncSequence: chunks))
            if size > 10 { try await gate.awaitArrivals() }
            #expect(try await send(RequestBody(buffer: ByteBuffer())).status == .ok)
            #expect(gate.arrivals == (size > 10 ? 2 : 1))
            upload.yield(ByteBuffer(repeating: 1, count: 1))
            upload.finish()
            do {
                #expect(try await stalled.body.contentLength == 11)
            } catch {
                #expect(size > 10 && error is HTTPError)
            }
        }
    }

    @Test("Requests with other lock names or without a lock do not wait")
    func otherNames() async throws {
        let gate = HandlerGate()
        try await withApplication { router, locks in
            router.group("orders/:id")
                .add(
                    middleware: RequestLock(locks) { request, context in
                        request.method == .get ? nil : try Self.orderName(request, context)
                    }
                )
                .put { _, _ -> HTTPResponse.Status in
                    try await gate.pass()
                    return .ok
                }
                .get { _, _ in "\(Lease.ofRequest == nil)" }
        } test: { client, _ async throws in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for id in 1...2 {
                    group.addTask { try await client.execute(uri: "/orders/\(id)", method: .put) { _ in } }
                }
                // Both handlers run at the same time.
                try await gate.awaitArrivals(2)
                let response = try await client.execute(uri: "/orders/1", method: .get)
                #expect(String(buffer: response.body) == "true")
                gate.open()
                try await group.waitForAll()
            }
        }
    }

    @Test("A request waits for the lock, and gets 423 or another status at the wait limit")
    func busy() async throws {
        let gate = HandlerGate()
        let patient = Atomic(0)
        try await withApplication { router, locks in
            let impatient = LockOptions(waitLimit: .zero)
            let countedName: Lock.Name = { request, context in
                patient.add(1, ordering: .relaxed)
                return try Self.orderName(request, context)
            }
            for (path, lock) in [
                ("patient", Lock(locks, options: LockOptions(), name: countedName)),
                ("impatient", Lock(locks, options: impatient, name: Self.orderName)),
                ("conflict", Lock(locks, options: impatient, busyStatus: .conflict, name: Self.orderName)),
            ] {
                router.group("\(path)/:id").add(middleware: lock)
                    .put { _, _ -> HTTPResponse.Status in
                        try await gate.pass()
                        return .ok
                    }
            }
        } test: { client, _ async throws in
            async let first = client.execute(uri: "/patient/1", method: .put)
            try await gate.awaitArrivals()
            let locked = try await client.execute(uri: "/impatient/1", method: .put)
            #expect(locked.status.code == 423)
            #expect(locked.headers[.retryAfter] == "1")
            #expect(!String(buffer: locked.body).contains("orders"))
            #expect(try await client.execute(uri: "/conflict/1", method: .put).status == .conflict)

            async let second = client.execute(uri: "/patient/1", method: .put)
            try await eventually { patient.load(ordering: .relaxed) == 2 }
            #expect(gate.arrivals == 1)
            gate.open()
            #expect(try await [first.status, second.status] == [.ok, .ok])
        }
    }

    @Test("When the lock is lost, the handler is cancelled and the client gets 503")
    func lost() async throws {
        let gate = HandlerGate()
        let isCancelled = Mutex(false)
        try await withApplication { router, locks in
            router.group("orders/:id").add(middleware: RequestLock(locks, name: Self.orderName))
                .put { _, _ -> HTTPResponse.Status in
                    do {
                        try await gate.pass()
                    } catch {
                        isCancelled.withLock { $0 = error is CancellationError }
                        throw error
                    }
                    return .ok
                }
        } test: { client, locks async throws in
            async let response = client.execute(uri: "/orders/1", method: .put)
            try await gate.awaitArrivals()
            #expect(try await locks.forceRelease("orders/1").count == 1)
            #expect(try await response.status == .serviceUnavailable)
            // The handler may have done part of its work, so the response does not ask the client to try again.
            #expect(try await response.headers[.retryAfter] == nil)
        }
        #expect(isCancelled.withLock { $0 })
    }

    @Test("An error of a lock in a handler gets a response that reveals no names")
    func lockErrors() async throws {
        let cases: [(LockError.Code, Int)] = [
            (.timeout, 503), (.storeUnavailable, 503), (.lost, 503), (.deadlock, 409), (.invalidArgument, 500),
        ]
        try await withApplication { router, _ in
            for (code, _) in cases {
                router.get("\(code.description)") { _, _ -> String in throw LockError(code, "orders/7") }
            }
        } test: { client, _ async throws in
            for (code, status) in cases {
                let response = try await client.get("/\(code)")
                #expect(
                    response.status.code == status
                        && response.headers.contains(.retryAfter) == (status != 500 && code != .lost)
                )
                #expect(response.text.contains(code.description) && !response.text.contains("orders"))
            }
        }
    }

    @Test("Options without a wait limit keep the default one")
    func defaultWaitLimit() async throws {
        let (clock, store) = (ManualClock(), MemoryStore())
        let locks = try LockService(store: store, clock: clock)
        try await withLockService(store: store) { other in
            let held = try await other.acquire("order", options: LockOptions(lease: .seconds(600)))
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await locks.run() }
                defer { group.cancelAll() }
                let router = Router()
                router.add(middleware: Lock(locks, options: LockOptions(lease: .seconds(600))) { _, _ in "order" })
                router.get("order") { _, _ in "" }
                try await Application(router: router).test(.router) { client async throws in
                    async let response = client.get("/order")
                    try await eventually(within: .seconds(60)) { await store.status(of: "order").waiters.count == 1 }
                    clock.advance(by: .seconds(11))
                    try await eventually(within: .seconds(60)) { await store.status(of: "order").waiters.isEmpty }
                    _ = await held.release()
                    #expect(try await response.status.code == 423)
                }
            }
        }
    }

    @Test("The lease of a request is that of its innermost RequestLock, with and without an idempotency key")
    func severalLocks() async throws {
        try await withApplication { router, locks in
            let persist = try HoldfastPersistDriver(MemoryCacheTier())
            router.add(middleware: Lock(locks) { _, _ in "shop" })
            router.add(middleware: Lock(locks) { _, _ in "order" })
            router.add(middleware: IdempotencyKey(persist, locks: locks) { _, _ in "ada" })
            router.post("payments") { _, _ in
                [Lease.ofRequest, Lease.ofRequest(on: "shop")].map { $0?.resource.name ?? "" }.joined(separator: " ")
            }
        } test: { client, _ async throws in
            for key in ["a", nil] {
                #expect(try await PaymentClient(client: client).pay("", key: key).text == "order shop")
            }
        }
    }

    @Test("Errors of the handler are not changed")
    func handlerErrors() async throws {
        try await withApplication { router, locks in
            let group = router.group("orders/:id").add(middleware: RequestLock(locks, name: Self.orderName))
            group.get("missing") { _, _ -> HTTPResponse.Status in throw HTTPError(.notFound) }
            // An error of a lock that the handler itself acquires, not of the request's lock.
            group.get("locked") { _, _ -> HTTPResponse.Status in throw LockError(.timeout, "another lock") }
        } test: { client, _ async throws in
            #expect(try await client.execute(uri: "/orders/1/missing", method: .get).status == .notFound)
            #expect(try await client.execute(uri: "/orders/1/locked", method: .get).status == .serviceUnavailable)
        }
    }

    @Test("While the lock store is down, no handler runs and the client gets 503")
    func outage() async throws {
        let store = ScriptedStore(clock: ContinuousClock())
        let gate = HandlerGate()
        gate.open()
        try await withApplication(store: store) { router, locks in
            let options = LockOptions(waitLimit: .zero)
            router.group("orders/:id").add(middleware: RequestLock(locks, options: options, name: Self.orderName))
                .put { _, _ -> HTTPResponse.Status in
                    try await gate.pass()
                    return .ok
                }
        } test: { client, _ async throws in
            store.cutOff()
            let response = try await client.execute(uri: "/orders/1", method: .put)
            #expect(response.status == .serviceUnavailable)
            #expect(response.headers[.retryAfter] == "1")
            #expect(gate.arrivals == 0)
            store.join()
            #expect(try await client.execute(uri: "/orders/1", method: .put).status == .ok)
        }
    }

    @Test("On a real connection, the handler can read a streamed request and stream its response")
    func streams() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let router = Router()
            router.group("orders/:id").add(middleware: RequestLock(locks, name: Self.orderName))
                .post { request, _ in
                    var buffers: [ByteBuffer] = []
                    for try await buffer in request.body { buffers.append(buffer) }
                    return Response(status: .ok, body: ResponseBody(contentsOf: buffers))
                }
            let text = String(repeating: "0123456789", count: 20_000)
            try await Application(router: router).test(.live) { client in
                for _ in 0..<3 {
                    let response = try await client.execute(
                        uri: "/orders/1",
                        method: .post,
                        body: ByteBuffer(string: text)
                    )
                    #expect(String(buffer: response.body) == text)
                }
            }
        }
    }
}
#endif
