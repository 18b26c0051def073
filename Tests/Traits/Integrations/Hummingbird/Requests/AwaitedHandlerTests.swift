// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastHummingbird
import HoldfastKit
import HoldfastTestSupport
import Hummingbird
import Logging
import NIOCore
import NIOEmbedded
import Testing

@Suite("No middleware returns while its handler runs", .timeLimit(.minutes(15)))
struct AwaitedHandlerTests {
    enum Kind: CaseIterable { case lock, key, rateLimit, cache }
    enum Ending: CaseIterable { case cancellation, forcedRelease, shutdown }

    private static func middleware(_ kind: Kind, on service: HoldfastService) throws
        -> any MiddlewareProtocol<Request, Response, BasicRequestContext>
    {
        switch kind {
        case .lock: return RequestLock(service.locks) { _, _ in "orders" }
        case .key: return IdempotencyKey(try service.persistDriver(), locks: service.locks) { _, _ in "ada" }
        case .rateLimit:
            let limiter = try RateLimiter("orders", limit: RateLimit(9, per: .seconds(1), burst: 9), on: service.locks)
            return RequestRateLimit(limiter) { _, _ in "ada" }
        case .cache:
            return ResponseCache(try service.caches.cache("pages", of: CachedResponse.self, keyedBy: String.self))
        }
    }

    private static func request(_ method: HTTPRequest.Method, body: String = "") throws -> Request {
        var head = HTTPRequest(method: method, scheme: "http", authority: "shop", path: "/")
        head.headerFields[try #require(HTTPField.Name("Idempotency-Key"))] = "a"
        return Request(head: head, body: RequestBody(buffer: ByteBuffer(string: body)))
    }

    private static var context: BasicRequestContext {
        .init(source: ApplicationRequestContextSource(channel: NIOAsyncTestingChannel(), logger: Logger(label: "test")))
    }

    @Test(arguments: Kind.allCases, Ending.allCases)
    func `a middleware waits for a handler that ignores its end`(kind: Kind, ending: Ending) async throws {
        _ = try await withHoldfast(url: "memory:") { service in
            try await ClosureContract.check(cancelling: ending == .cancellation) { handler in
                let request = try Self.request(kind == .cache ? .get : .post)
                _ = try await Self.middleware(kind, on: service).handle(request, context: Self.context) { _, _ in
                    await handler.sleep()
                    return Response(status: .ok)
                }
            } end: {
                switch ending {
                case .cancellation: break
                case .shutdown: service.locks.stop()
                case .forcedRelease:
                    for try await status in service.locks.survey("*") {
                        _ = try await service.locks.forceRelease(status.resource)
                    }
                }
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }
}
#endif
