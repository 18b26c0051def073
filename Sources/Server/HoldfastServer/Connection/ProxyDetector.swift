// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import NIOCore
import NIOHTTP1

/// Recognises nginx without further configuration, which adds no header but speaks HTTP/1.0 with `Connection: close`.
///
/// It stands right behind the decoder, because the requests that Hummingbird passes on have no version.
final class ProxyDetector: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart

    private let connection: ClientConnection

    init(_ connection: ClientConnection) { self.connection = connection }

    /// Adds the handler to a pipeline, if that is one of HTTP/1.
    func add(to pipeline: ChannelPipeline.SynchronousOperations) {
        guard let decoder = try? pipeline.handler(type: ByteToMessageHandler<HTTPRequestDecoder>.self) else { return }
        try? pipeline.addHandler(self, position: .after(decoder))
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // Simple clients of HTTP/1.0 do not send the header, or ask for `keep-alive`.
        if case .head(let head) = self.unwrapInboundIn(data), head.version == .http1_0,
            head.headers.contains(name: "Connection"), !head.isKeepAlive
        {
            self.connection.speaksLikeProxy = true
        }
        context.fireChannelRead(data)
    }
}
#endif
