// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
package import NIOCore
import NIOPosix
import Synchronization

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
    private let loginLimit: Mutex<LoginLimit>
    private let opened = Atomic(0)

    /// The number of connections that were opened so far.
    package var connections: Int { self.opened.load(ordering: .relaxed) }

    /// Creates a client without connecting yet.
    package init(_ options: ClientOptions, makeMachine: @escaping @Sendable () -> Machine) {
        self.options = options
        self.makeMachine = makeMachine
        self.loop = MultiThreadedEventLoopGroup.singleton.next()
        self.connection = .makeEmptyBox(eventLoop: self.loop)
        self.loginLimit = Mutex(LoginLimit(timeout: options.timeout, servers: options.servers.count))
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
        var refusal: CacheError?
        while true {
            do {
                return try await self.loop.flatSubmit { self.openConnection().send(requests, by: deadline) }.get()
            } catch let unsent as UnsentCall {
                untried -= 1
                // Another server may accept the login, for example while a password is being replaced.
                if unsent.error.code == .tierRefused { refusal = unsent.error }
                guard untried > 0, .now() < deadline else { throw refusal ?? unsent.error }
            }
        }
    }

    private func openConnection() -> RequestConnection<Machine> {
        if let connection = self.connection.value, !connection.isClosed { return connection }
        let server = self.connection.value.map { ($0.server + 1) % self.options.servers.count } ?? 0
        let limit = self.loginLimit.withLock { limit in
            if self.connection.value?.wasReady == true { limit.reset() }
            return limit.next()
        }
        let connection = RequestConnection(self.makeMachine(), to: server, options: self.options, on: self.loop)
        self.connection.value = connection
        self.opened.add(1, ordering: .relaxed)
        connection.open(within: limit)
        return connection
    }
}
