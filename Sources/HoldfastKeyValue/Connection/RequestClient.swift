// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
package import NIOCore
import NIOPosix

/// Where a ``RequestClient`` connects to, and how.
package struct ClientOptions: Sendable {
    /// The kind of server, for messages.
    let product: String
    /// The servers of one cluster, at least one.
    let servers: [(host: String, port: Int)]
    /// The timeout of a call, including a new connection.
    let timeout: Duration
    /// Adds handlers for TLS to a channel, with the host name of its server.
    let secure: (@Sendable (any Channel, String) throws -> Void)?

    package init(
        product: String,
        servers: [(host: String, port: Int)],
        timeout: Duration,
        secure: (@Sendable (any Channel, String) throws -> Void)?
    ) {
        self.product = product
        self.servers = servers.shuffled()
        self.timeout = timeout
        self.secure = secure
    }
}

/// Sends requests to a cluster over one connection, which opens at its first use and moves to the next server after a loss.
package final class RequestClient<Machine: ClientProtocol>: Sendable {
    private let options: ClientOptions
    private let makeMachine: @Sendable () -> Machine
    private let loop: any EventLoop
    private let connection: NIOLoopBoundBox<RequestConnection<Machine>?>

    /// Creates a client without connecting yet.
    package init(_ options: ClientOptions, makeMachine: @escaping @Sendable () -> Machine) {
        self.options = options
        self.makeMachine = makeMachine
        self.loop = MultiThreadedEventLoopGroup.singleton.next()
        self.connection = .makeEmptyBox(eventLoop: self.loop)
    }

    deinit { self.loop.execute { [connection] in connection.value?.close(because: "the client was released") } }

    /// Sends requests together, and waits for all replies, also if the task is cancelled.
    ///
    /// - Parameter requests: The requests.
    /// - Returns: A reply for each request, in order.
    /// - Throws: `CacheError`; any of the requests may have taken effect then.
    @concurrent
    package func send(_ requests: [Machine.Request]) async throws -> [Machine.Reply] {
        guard !requests.isEmpty else { return [] }
        let deadline = NIODeadline.now() + .nanoseconds(self.options.timeout.nanoseconds)
        var untried = self.options.servers.count
        while true {
            do {
                return try await self.loop.flatSubmit { self.openConnection().send(requests, by: deadline) }.get()
            } catch let unsent as UnsentCall {
                untried -= 1
                guard untried > 0, unsent.error.code == .tierUnavailable, .now() < deadline else { throw unsent.error }
            }
        }
    }

    private func openConnection() -> RequestConnection<Machine> {
        if let connection = self.connection.value, !connection.isClosed { return connection }
        let server = self.connection.value.map { ($0.server + 1) % self.options.servers.count } ?? 0
        let connection = RequestConnection(self.makeMachine(), to: server, options: self.options, on: self.loop)
        self.connection.value = connection
        connection.open()
        return connection
    }
}
