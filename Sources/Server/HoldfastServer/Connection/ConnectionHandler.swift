// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastWeb
import Hummingbird
import HummingbirdCore
public import NIOCore
public import NIOHTTPTypes

/// Notices when a client leaves, and closes connections whose requests take too long to arrive.
///
/// ```swift
/// .http1(configuration: .init(additionalChannelHandlers: [ConnectionHandler()]))
/// ```
public final class ConnectionHandler: ChannelInboundHandler, RemovableChannelHandler {
    /// Requests, which pass unchanged.
    public typealias InboundIn = HTTPRequestPart
    /// Requests, which pass unchanged.
    public typealias InboundOut = HTTPRequestPart

    /// Returns the names in the certificate of a client, or none once the server does not trust it any more.
    package typealias Certificate = @Sendable () -> [String]

    /// What the connection waits for.
    private enum Phase {
        /// The head of a request.
        case head
        /// The rest of a request.
        case body
        /// The response, which can take any time.
        case response
    }

    /// How long the client has for the head of its first request and for the body of each request.
    public static let requestTimeout: TimeAmount = .seconds(30)
    /// How often the time is checked.
    private static let checkInterval: TimeAmount = .seconds(5)

    private let certificate: @Sendable (ChannelPipeline.SynchronousOperations) -> Certificate?
    private var connection: ClientConnection?
    private var phase = Phase.head
    private var deadline = NIODeadline.distantFuture
    private var timer: RepeatedTask?

    /// Creates the handler of a connection.
    ///
    /// - Parameter certificateNames: Returns the names in the certificate of the client, when its first request arrives.
    public init(
        certificateNames: @escaping @Sendable (ChannelPipeline.SynchronousOperations) -> [String] = { _ in [] }
    ) {
        self.certificate = { pipeline in
            let names = certificateNames(pipeline)
            guard !names.isEmpty else { return nil }
            return { names }
        }
    }

    /// Creates the handler of a connection whose certificate can lose its validity.
    package init(certificate: @escaping @Sendable (ChannelPipeline.SynchronousOperations) -> Certificate?) {
        self.certificate = certificate
    }

    /// Registers the connection.
    public func handlerAdded(context: ChannelHandlerContext) {
        let connection = ClientConnection.open(context.channel)
        self.connection = connection
        ProxyDetector(connection).add(to: context.pipeline.syncOperations)
        self.deadline = .now() + Self.requestTimeout
        let (loop, channel) = (context.eventLoop, context.channel)
        let handler = NIOLoopBound(self, eventLoop: loop)
        self.timer = loop.scheduleRepeatedTask(initialDelay: Self.checkInterval, delay: Self.checkInterval) { _ in
            if handler.value.phase != .response, handler.value.deadline < .now() { channel.close(promise: nil) }
        }
    }

    /// Ends the timer.
    public func handlerRemoved(context: ChannelHandlerContext) {
        self.timer?.cancel()
        ClientConnection.remove(context.channel)
    }

    /// Notes the progress of a request.
    public func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch self.unwrapInboundIn(data) {
        case .head(let request):
            if request.headerFields[.expect]?.lowercased() == "100-continue" {
                context.writeAndFlush(NIOAny(HTTPResponsePart.head(HTTPResponse(status: .continue))), promise: nil)
            }
            if self.phase == .head, self.deadline < .distantFuture {
                self.connection?.certificate = self.certificate(context.pipeline.syncOperations)
            }
            (self.phase, self.deadline) = (.body, .now() + Self.requestTimeout)
        case .body: break
        // From now on, the server's time-out for idle connections applies.
        case .end: (self.phase, self.deadline) = (.response, .distantFuture)
        }
        context.fireChannelRead(data)
    }

    /// Notes that the client sends nothing more.
    public func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case ChannelEvent.inputClosed = event { self.connection?.close() }
        // A client that does not read its stream would keep the server from ending.
        if event is ChannelShouldQuiesceEvent, !context.channel.isWritable { context.close(promise: nil) }
        context.fireUserInboundEventTriggered(event)
    }

    /// Notes that the connection has ended.
    public func channelInactive(context: ChannelHandlerContext) {
        self.connection?.close()
        context.fireChannelInactive()
    }
}
#endif
