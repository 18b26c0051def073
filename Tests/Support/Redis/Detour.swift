// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOPosix
import Synchronization

/// An address whose server can change, and which can keep requests back until after their connection has ended.
package final class Detour: Sendable {
    private struct State {
        var target: Int
        var connections: [any Channel] = []
        /// Requests with this text are kept back.
        var trigger: String?
        var kept: [ByteBuffer] = []
    }

    private final class Shared: Sendable {
        let state: Mutex<State>

        init(target: Int) { self.state = Mutex(State(target: target)) }
    }

    private let shared: Shared
    private let listener: any Channel

    package init(to port: UInt16) async throws {
        let shared = Shared(target: Int(port))
        self.shared = shared
        self.listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { client in
                let target = shared.state.withLock { state in
                    state.connections.append(client)
                    return state.target
                }
                return ClientBootstrap(group: client.eventLoop).connect(host: "127.0.0.1", port: target)
                    .flatMapThrowing { server in
                        try server.pipeline.syncOperations.addHandler(Relay(to: client, shared: nil))
                        try client.pipeline.syncOperations.addHandler(Relay(to: server, shared: shared))
                    }
            }
            .bind(host: "127.0.0.1", port: 0).get()
    }

    deinit {
        self.listener.close(promise: nil)
        self.cut()
    }

    package var url: String { "redis://127.0.0.1:\(self.listener.localAddress?.port ?? 0)" }

    /// Whether a request has been kept back.
    package var hasRequest: Bool { self.shared.state.withLock { !$0.kept.isEmpty } }

    /// Closes all connections; new ones lead to another server if one is named.
    package func cut(andLeadTo port: UInt16? = nil) {
        let connections = self.shared.state.withLock { state in
            state.target = port.map(Int.init) ?? state.target
            defer { state.connections = [] }
            return state.connections
        }
        for connection in connections { connection.close(promise: nil) }
    }

    /// Keeps the next request back that contains a text.
    package func keepRequest(containing text: String) { self.shared.state.withLock { $0.trigger = text } }

    /// Sends the request that was kept back, and waits until the server has run it.
    package func deliver() async throws {
        let (target, kept) = self.shared.state.withLock { ($0.target, $0.kept) }
        let server = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: target).get()
        for request in kept + [ByteBuffer(string: "QUIT\r\n")] { try await server.writeAndFlush(request) }
        try await server.closeFuture.get()
    }

    private final class Relay: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let peer: any Channel
        private let shared: Shared?

        init(to peer: any Channel, shared: Shared?) { (self.peer, self.shared) = (peer, shared) }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let bytes = self.unwrapInboundIn(data)
            let isKept = self.shared?.state.withLock { state in
                guard let trigger = state.trigger, String(buffer: bytes).contains(trigger) else { return false }
                state.trigger = nil
                state.kept.append(bytes)
                return true
            }
            if isKept != true { self.peer.writeAndFlush(bytes, promise: nil) }
        }

        func channelInactive(context: ChannelHandlerContext) { self.peer.close(promise: nil) }
    }
}
