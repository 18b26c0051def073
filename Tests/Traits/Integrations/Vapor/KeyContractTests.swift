// SPDX-License-Identifier: Apache-2.0

import HoldfastVapor
import KeyTestSupport
import Testing
import VaporTesting

@Suite("A route of Vapor behaves the same with a key and without", .timeLimit(.minutes(5)))
struct KeyContractTests {
    private func withServer(_ check: (KeyContract) async throws -> Void) async throws {
        try await withApp { app in
            app.logger.logLevel = .error
            try await app.useHoldfast(url: "memory:")
            app.middleware.use(
                ErrorMiddleware { _, error in
                    let abort = error as? any AbortError
                    return Response(
                        status: abort?.status ?? .internalServerError,
                        body: .init(string: "own \(abort?.reason ?? "")")
                    )
                }
            )
            var options = IdempotencyOptions()
            options.uploads = UploadBudget(longestStall: .seconds(600))
            let middleware = try IdempotencyMiddleware(app.holdfast, options: options) { request in
                guard !request.headers.contains(name: "Stranger") else { throw Abort(.unauthorized) }
                return "ada"
            }
            let keyed = app.grouped(middleware)
            keyed.post("default") { Self.created($0.body.data) }
            keyed.on(.POST, "small", body: .collect(maxSize: "1kb")) { Self.created($0.body.data) }
            keyed.on(.POST, "large", body: .collect(maxSize: "10mb")) { request async in Self.created(request.body.data)
            }
            keyed.on(.POST, "stream", body: .stream) { request async throws in
                var body = ByteBuffer()
                for try await chunk in request.body { body.writeImmutableBuffer(chunk) }
                return Self.created(body)
            }
            keyed.on(.POST, "declined", body: .collect(maxSize: "10mb")) { _ -> Response in
                throw Abort(.paymentRequired, reason: "declined")
            }
            try await app.asyncBoot()
            try await app.server.start(address: .hostname("localhost", port: 0))
            try await check(KeyContract(port: #require(app.http.server.shared.localAddress?.port)))
        }
    }

    private static func created(_ body: ByteBuffer?) -> Response {
        Response(
            status: .created,
            headers: ["Location": "/1"],
            body: .init(string: KeyContract.summary(of: body ?? ByteBuffer()))
        )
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
