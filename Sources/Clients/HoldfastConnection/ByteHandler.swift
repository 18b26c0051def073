// SPDX-License-Identifier: Apache-2.0

import NIOCore

/// Passes the bytes of a channel to a protocol that can begin TLS at any time.
final class ByteHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// Whether handlers for TLS follow, which get the bytes first.
    private var isForwarding = false
    private let onBytes: (ByteBuffer) -> Void
    private let onError: (any Error) -> Void

    /// Creates a handler, which closes the channel after an error.
    init(
        onError: @escaping (any Error) -> Void,
        onBytes: @escaping (ByteBuffer) -> Void
    ) {
        self.onBytes = onBytes
        self.onError = onError
    }

    /// Puts handlers for TLS between the socket and the protocol.
    ///
    /// - Parameters:
    ///   - channel: A channel whose last handler is of this type.
    ///   - addHandlers: Appends the handlers to the pipeline.
    /// - Throws: The error of `addHandlers`, or of the pipeline.
    static func secure(_ channel: any Channel, addHandlers: () throws -> Void) throws {
        let plain = try channel.pipeline.syncOperations.handler(type: ByteHandler.self)
        plain.isForwarding = true
        try addHandlers()
        try channel.pipeline.syncOperations.addHandler(ByteHandler(onError: plain.onError, onBytes: plain.onBytes))
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if self.isForwarding {
            context.fireChannelRead(data)
        } else {
            self.onBytes(self.unwrapInboundIn(data))
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.onError(error)
        context.close(promise: nil)
    }
}
