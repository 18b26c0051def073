// SPDX-License-Identifier: Apache-2.0

#if Hummingbird && HTTPClient
import HoldfastHummingbird
import HoldfastKit
import Hummingbird
import HummingbirdTesting
import KeyTestSupport
import NIOCore
import Testing

@Suite("A route of Hummingbird behaves the same with a key and without", .timeLimit(.minutes(15)))
struct KeyContractTests {
    private struct OwnErrors: RouterMiddleware {
        @concurrent
        func handle(
            _ request: Request,
            context: BasicRequestContext,
            next: @concurrent (Request, BasicRequestContext) async throws -> Response
        ) async throws -> Response {
            do { return try await next(request, context) } catch let error as any HTTPResponseError {
                let body = ByteBuffer(string: "own \((error as? HTTPError)?.body ?? "")")
                return Response(status: error.status, body: .init(byteBuffer: body))
            }
        }
    }

    private func withServer(_ check: @escaping @Sendable (KeyContract) async throws -> Void) async throws {
        try await withHoldfast(url: "memory:") { service in
            let router = Router()
            router.add(middleware: OwnErrors())
            var options = IdempotencyOptions()
            options.uploads = UploadBudget(longestStall: .seconds(600))
            let keys = try IdempotencyKey<BasicRequestContext>(
                service.persistDriver(),
                locks: service.locks,
                options: options
            ) {
                request,
                _ in
                guard !request.headers.contains(where: { $0.name.canonicalName == "stranger" }) else {
                    throw HTTPError(.unauthorized)
                }
                return "ada"
            }
            router.add(middleware: keys)
            for (route, limit) in ["default": 16 << 10, "small": 1 << 10, "large": 10 << 20, "stream": .max] {
                router.post(RouterPath(route)) { request, _ in
                    let summary = KeyContract.summary(of: try await request.body.collect(upTo: limit))
                    return Response(
                        status: .created,
                        headers: [.location: "/1"],
                        body: .init(byteBuffer: ByteBuffer(string: summary))
                    )
                }
            }
            router.post("declined") { _, _ -> Response in throw HTTPError(.init(code: 402), message: "declined") }
            try await Application(router: router).test(.live) { try await check(KeyContract(port: #require($0.port))) }
        }
    }

    @Test func `bodies, limits, errors, statuses and headers`() async throws {
        try await self.withServer { try await $0.compareWithAndWithoutKey() }
    }

    @Test func `an upload that stalls holds no key`() async throws {
        try await self.withServer { try await $0.stallAndExceed() }
    }

    @Test func `uploads share a budget`() async throws {
        try await self.withServer { try await $0.exceedBudget() }
    }

    @Test func `a stranger is refused before the body is read`() async throws {
        try await self.withServer { try await $0.refuseStranger() }
    }
}
#endif
