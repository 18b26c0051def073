// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import HTTPTypes
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// An HTTP server on a free port of 127.0.0.1 whose responses are defined by a test.
final class Origin: Sendable {
    /// A request that the server received.
    struct Request: Sendable {
        var method: String
        var path: String
        var headers: HTTPHeaders
        /// The number of the request, starting at 1.
        var number: Int
    }

    /// A response.
    struct Answer: Sendable {
        var status = HTTPResponseStatus.ok
        var headers: HTTPHeaders = [:]
        var body = ""
        /// Whether the response has a `Content-Length` header.
        var hasLength = true
        /// Returns the end of the body, which is sent after the head and `body`.
        var rest: (@Sendable () async -> String)?
    }

    typealias Responder = @Sendable (Request) async -> Answer

    private let requests = Mutex<[Request]>([])
    private let respond: Responder

    private init(_ respond: @escaping Responder) { self.respond = respond }

    /// The requests that the server has received.
    var all: [Request] { self.requests.withLock { $0 } }
    /// The number of requests that the server has received.
    var count: Int { self.requests.withLock { $0.count } }

    fileprivate func answer(_ head: HTTPRequestHead) async -> Answer {
        let request = self.requests.withLock { requests in
            let request = Request(
                method: head.method.rawValue,
                path: head.uri,
                headers: head.headers,
                number: requests.count + 1
            )
            requests.append(request)
            return request
        }
        return await self.respond(request)
    }

    /// Runs a server while a closure runs.
    ///
    /// - Parameters:
    ///   - respond: Returns the response to a request.
    ///   - body: Receives the server and its URL without a trailing slash.
    static func run(
        _ respond: @escaping Responder,
        body: (Origin, String) async throws -> Void
    ) async throws {
        let origin = Origin(respond)
        let channel = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                    try channel.pipeline.syncOperations.addHandler(OriginHandler(origin))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = channel.localAddress?.port ?? 0
        do {
            try await body(origin, "http://127.0.0.1:\(port)")
        } catch {
            try? await channel.close().get()
            throw error
        }
        try await channel.close().get()
    }
}

/// A channel handler that passes the requests of one connection to the server.
private final class OriginHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let origin: Origin
    private var head: HTTPRequestHead?

    init(_ origin: Origin) { self.origin = origin }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch self.unwrapInboundIn(data) {
        case .head(let head): self.head = head
        case .body: break
        case .end:
            guard let head = self.head else { return }
            let (origin, channel) = (self.origin, context.channel)
            Task {
                let answer = await origin.answer(head)
                var headers = answer.headers
                if answer.hasLength, answer.rest == nil {
                    headers.replaceOrAdd(name: "Content-Length", value: "\(answer.body.utf8.count)")
                }
                let response = HTTPResponseHead(version: .http1_1, status: answer.status, headers: headers)
                let body = ByteBuffer(string: answer.body)
                channel.write(HTTPServerResponsePart.head(response), promise: nil)
                channel.write(HTTPServerResponsePart.body(.byteBuffer(body)), promise: nil)
                if let rest = answer.rest {
                    channel.flush()
                    let end = ByteBuffer(string: await rest())
                    channel.write(HTTPServerResponsePart.body(.byteBuffer(end)), promise: nil)
                }
                // The write fails if the client has closed the connection.
                try? await channel.writeAndFlush(HTTPServerResponsePart.end(nil)).get()
            }
        }
    }
}
#endif
