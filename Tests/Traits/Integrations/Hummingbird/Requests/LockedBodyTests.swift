// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import Logging
import NIOCore
import NIOEmbedded
import Testing
import WebTestSupport

@Suite("The body of a response is written under the lock of its request", .timeLimit(.minutes(15)))
struct LockedBodyTests {
    /// A client that takes each chunk when a gate is open.
    private struct Client: ResponseBodyWriter {
        let gate: HandlerGate

        @concurrent
        func write(_ buffer: ByteBuffer) async throws { try await self.gate.pass() }

        @concurrent
        func finish(_ trailingHeaders: HTTPFields?) async throws {}
    }

    private let client = Client(gate: HandlerGate())

    private func respond(
        with body: ResponseBody,
        under locks: LockService,
        mode: LockMode = .exclusive,
        lease: Duration = .seconds(600)
    ) async throws -> Response {
        let options = LockOptions(lease: lease)
        let middleware = RequestLock<BasicRequestContext>(locks, mode: mode, options: options) { _, _ in "export" }
        let head = HTTPRequest(method: .get, scheme: "http", authority: nil, path: "/")
        let source = ApplicationRequestContextSource(channel: NIOAsyncTestingChannel(), logger: Logger(label: "test"))
        let request = Request(head: head, body: RequestBody(buffer: ByteBuffer()))
        return try await middleware.handle(request, context: .init(source: source)) { _, _ in
            Response(status: .ok, body: body)
        }
    }

    @Test(arguments: [nil, 1, 2 << 20], [LockMode.exclusive, .permit(of: 1)])
    func `the code of a body has the lock, which is free afterwards`(length: Int?, mode: LockMode) async throws {
        self.client.gate.open()
        let holders = Collector<Int>()
        try await withLockService(store: MemoryStore()) { locks in
            let body = ResponseBody(contentLength: length) { writer in
                try await writer.write(ByteBuffer(repeating: 1, count: length ?? 1))
                holders.append(try await locks.holders(of: "export").count)
                #expect(Lease.ofRequest?.resource == "export")
                try await writer.finish(nil)
            }
            try await self.respond(with: body, under: locks, mode: mode).body.write(self.client)
            #expect(try await locks.holders(of: "export").isEmpty)
        }
        #expect(holders.values == [1])
    }

    @Test func `the loss of the lock stops the body`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let body = ResponseBody { writer in
                _ = try await locks.forceRelease("export")
                try await Task.sleep(for: .seconds(10))
                try await writer.finish(nil)
            }
            let response = try await self.respond(with: body, under: locks)
            await #expect(throws: LockError.self) { try await response.body.write(self.client) }
        }
    }

    @Test func `a client that reads nothing loses the lock, and an ordinary body never waits for it`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let small = try await self.respond(with: ResponseBody(text: "small"), under: locks)
            #expect(try await locks.holders(of: "export").isEmpty && small.body.contentLength == 5)

            let stream = ResponseBody { try await $0.write(ByteBuffer(string: "a row")) }
            let response = try await self.respond(with: stream, under: locks, lease: .seconds(5))
            await #expect(throws: (any Error).self) { try await response.body.write(self.client) }
            #expect(try await locks.holders(of: "export").isEmpty)
        }
    }

    @Test func `a body that is never written frees the lock`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            _ = try await self.respond(with: ResponseBody { try await $0.finish(nil) }, under: locks)
            try await eventually { try await locks.holders(of: "export").isEmpty }
        }
    }
}
#endif
