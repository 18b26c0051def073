// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HTTPTypes
import HoldfastCache
import HoldfastWeb
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOCore
import Synchronization

/// A request handler that counts its calls and can be paused.
final class PageHandler: Sendable {
    private struct State {
        var calls = 0
        var isClosed = false
        var waiting: [CheckedContinuation<Void, Never>] = []
    }

    private let state = Mutex(State())
    private let body: @Sendable (Request, Int) async throws -> Response

    /// Creates a handler.
    ///
    /// - Parameter body: Returns the response to a request. It also receives the number of the call, starting at 1.
    init(_ body: @escaping @Sendable (Request, Int) async throws -> Response) { self.body = body }

    /// Returns a handler that responds with the number of the call.
    static func numbers(headers: HTTPFields = [:]) -> PageHandler {
        PageHandler { _, number in Response(status: .ok, headers: headers, body: .init(text: "\(number)")) }
    }

    /// The number of calls.
    var calls: Int { self.state.withLock { $0.calls } }

    func respond(to request: Request) async throws -> Response {
        let number = self.state.withLock { state in
            state.calls += 1
            return state.calls
        }
        await withCheckedContinuation { continuation in
            let isOpen = self.state.withLock { state in
                if state.isClosed { state.waiting.append(continuation) }
                return !state.isClosed
            }
            if isOpen { continuation.resume() }
        }
        return try await self.body(request, number)
    }

    /// Pauses later calls until ``open()`` is called.
    func close() { self.state.withLock { $0.isClosed = true } }

    /// Resumes all paused calls.
    func open() {
        let waiting = self.state.withLock { state in
            state.isClosed = false
            defer { state.waiting = [] }
            return state.waiting
        }
        for one in waiting { one.resume() }
    }
}

extension ResponseBody {
    init(text: String) { self.init(byteBuffer: ByteBuffer(string: text)) }
}

extension TestResponse {
    var text: String { String(buffer: self.body) }
    /// The value of the `Cache-Status` header.
    var cacheStatus: String { self.headers[.cacheStatus] ?? "" }
}

/// A cache of pages with a manual clock, and a server that uses it without a socket.
struct PageServer: Sendable {
    let clock = ManualClock()
    let caches: CacheService
    let pages: Cache<String, CachedResponse>

    /// Creates a cache whose responses are fresh for exactly 60 s.
    init(options: (inout CacheOptions) -> Void = { _ in }) throws {
        self.caches = try CacheService(clock: self.clock)
        self.pages = try self.caches.responses("pages") { configuration in
            configuration.options.jitter = 0
            configuration.options.errorBackoff = .zero
            options(&configuration.options)
        }
    }

    /// The wall clock, which advances with the manual clock.
    var now: @Sendable () -> Date {
        { [clock = self.clock] in Date(timeIntervalSince1970: 1_000_000 + clock.elapsed.seconds) }
    }

    /// Runs a server with one handler for all paths.
    func run(
        _ handler: PageHandler,
        configure: (inout ResponseCacheConfiguration) -> Void = { _ in },
        test: @escaping @Sendable (any TestClientProtocol) async throws -> Void
    ) async throws {
        let cache = ResponseCache<BasicRequestContext>(self.pages) { configuration in
            configuration.now = self.now
            configure(&configuration)
        }
        try await withCacheService(self.caches) { _ in
            try await PageServer.application(cache, handler).test(.router) { try await test($0) }
        }
    }

    /// Returns an application with one handler for all paths.
    static func application(
        _ cache: ResponseCache<BasicRequestContext>,
        _ handler: PageHandler
    ) -> some ApplicationProtocol {
        let router = Router()
        router.add(middleware: cache)
        router.get("**") { request, _ in try await handler.respond(to: request) }
        for method in [HTTPRequest.Method.post, .put, .patch, .delete] {
            router.on("**", method: method) { request, _ in try await handler.respond(to: request) }
        }
        return Application(router: router)
    }
}

extension TestClientProtocol {
    /// Requests a page.
    func get(_ uri: String, headers: HTTPFields = [:]) async throws -> TestResponse {
        try await self.executeRequest(uri: uri, method: .get, headers: headers, body: nil)
    }
}
#endif
