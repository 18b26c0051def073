// SPDX-License-Identifier: Apache-2.0

import Crypto
import HoldfastTestSupport
import HoldfastVapor
import NIOCore
import NIOHTTP2
import NIOPosix
import NIOSSL
import Testing
import VaporTesting
import X509

@Suite("An upload over HTTP/2 whose connection is cut", .timeLimit(.minutes(5)))
struct CutUploadTests {
    private static let size = 40_000

    /// The statuses with which the server has ended its requests, whether or not the client was still there.
    private struct Statuses: AsyncMiddleware {
        let arrived = Collector<Bool>()
        let ended = Collector<HTTPStatus>()

        @concurrent
        func respond(to request: Request, chainingTo next: any AsyncResponder) async throws -> Response {
            self.arrived.append(true)
            let response = try await next.respond(to: request)
            self.ended.append(response.status)
            return response
        }
    }

    /// Returns the settings of a server with a new certificate of its own.
    private func serverTLS() throws -> TLSConfiguration {
        let key = Certificate.PrivateKey(P256.Signing.PrivateKey())
        let name = try DistinguishedName { CommonName("localhost") }
        let certificate = try Certificate(
            version: .v3,
            serialNumber: Certificate.SerialNumber(),
            publicKey: key.publicKey,
            notValidBefore: .now - 60,
            notValidAfter: .now + 3600,
            issuer: name,
            subject: name,
            extensions: Certificate.Extensions(),
            issuerPrivateKey: key
        )
        return .makeServerConfiguration(
            certificateChain: [.certificate(try .init(bytes: certificate.serializeAsPEM().derBytes, format: .der))],
            privateKey: .privateKey(try .init(bytes: Array(key.serializeAsPEM().pemString.utf8), format: .pem))
        )
    }

    /// Sends some bytes of the upload on a new connection, and closes that when a condition holds.
    private func upload(_ count: Int, to port: Int, until isOver: () -> Bool) async throws {
        var tls = TLSConfiguration.makeClientConfiguration()
        tls.certificateVerification = .none
        tls.applicationProtocols = ["h2"]
        let context = try NIOSSLContext(configuration: tls)
        let connection = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let handler = try NIOSSLClientHandler(context: context, serverHostname: nil)
                    try channel.pipeline.syncOperations.addHandlers(handler, NIOHTTP2Handler(mode: .client))
                }
            }
            .connect(host: "localhost", port: port).get()
        let fields = [
            (":method", "POST"), (":scheme", "https"), (":authority", "localhost"), (":path", "/upload"),
            ("idempotency-key", "a"), ("content-length", "\(Self.size)"),
        ]
        let body = IOData.byteBuffer(ByteBuffer(repeating: 1, count: count))
        let payloads: [HTTP2Frame.FramePayload] = [
            .headers(.init(headers: .init(fields))), .data(.init(data: body, endStream: count == Self.size)),
        ]
        for payload in payloads { try await connection.writeAndFlush(HTTP2Frame(streamID: 1, payload: payload)) }
        try await eventually(within: .seconds(60)) { isOver() }
        try await connection.close()
    }

    @Test func `takes no key, so that its complete repeat succeeds`() async throws {
        try await withApp { app in
            app.logger.logLevel = .error
            let statuses = Statuses()
            let sizes = Collector<Int?>()
            try await app.useHoldfast(url: "memory:")
            app.middleware.use(statuses, at: .beginning)
            try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "ada" })
                .on(.POST, "upload", body: .collect(maxSize: "1mb")) { request in
                    sizes.append(request.body.data?.readableBytes)
                    return HTTPStatus.created
                }
            app.http.server.configuration.tlsConfiguration = try self.serverTLS()
            app.http.server.configuration.supportVersions = [.two]
            try await app.asyncBoot()
            try await app.server.start(address: .hostname("localhost", port: 0))
            let port = try #require(app.http.server.shared.localAddress?.port)

            try await self.upload(Self.size / 4, to: port) { !statuses.arrived.values.isEmpty }
            try await eventually { statuses.ended.values.count == 1 }
            try await self.upload(Self.size, to: port) { statuses.ended.values.count == 2 }
            #expect(statuses.ended.values == [.badRequest, .created])
            #expect(sizes.values == [Self.size])
        }
    }
}
