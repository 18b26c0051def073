// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import NIOCore
import NIOPosix
import Synchronization

/// The I/O shell around a protocol machine: a connection to one of several servers that can be opened again.
///
/// The shell connects, limits the time of the login, starts TLS, keeps one timer, and chooses the next server and the
/// pause after a failure. It knows no protocol. Its owner passes each ``Event`` to a machine without I/O, and performs
/// the machine's effects with ``write(_:)``, ``startTLS()``, ``didLogIn()``, ``wake(at:)`` and ``close()``. The owner also
/// decides when to call ``open(onEvent:)`` again.
///
/// The type is not generic over the machine, so that the loop over the replies is compiled in the owner's module.
/// Call its functions on ``loop``; events are delivered there.
package final class Connection: Sendable {
    /// What happens after ``Connection/open(onEvent:)``.
    package enum Event: Sendable {
        /// The socket is connected, and the login can begin.
        case connected
        case received(ByteBuffer)
        /// The time of ``Connection/wake(at:)`` has come.
        case time(NIODeadline)
        /// The connection is closed; no event follows.
        case failed(ConnectionFailure)
    }

    /// How far the latest attempt has come; it stays readable after the attempt has ended.
    package struct Attempt: Sendable {
        package var server: ConnectionOptions.Address
        /// Whether the server is known from ``Connection/announce(_:)``, and not from the options.
        package var isAnnounced = false
        package var hasConnected = false
        package var hasLoggedIn = false
    }

    private struct State {
        var policy: ReconnectPolicy
        var attempt: Attempt
        var announced: [ConnectionOptions.Address] = []
        /// The host of the listed server that led to the announced ones.
        var announcer = ""
        /// `nil` while the connection is closed.
        var onEvent: (@Sendable (Event) -> Void)?
        var channel: (any Channel)?
        var loginTimer: Scheduled<Void>?
        var timer: (deadline: NIODeadline, task: Scheduled<Void>)?
    }

    /// The maximum number of announced servers that are kept.
    private static let maximumAnnounced = 32

    package let options: ConnectionOptions
    package let loop: any EventLoop
    private let state: Mutex<State>

    /// Creates a connection that is closed.
    package init(_ options: ConnectionOptions) {
        self.options = options
        self.loop = MultiThreadedEventLoopGroup.singleton.next()
        let policy = ReconnectPolicy(servers: options.servers.count, timeout: options.timeout, pauses: options.pauses)
        self.state = Mutex(State(policy: policy, attempt: Attempt(server: options.servers[0])))
    }

    /// Whether the connection is neither open nor being opened.
    package var isClosed: Bool { self.state.withLock { $0.onEvent == nil } }

    /// The latest attempt.
    package var attempt: Attempt { self.state.withLock { $0.attempt } }

    /// The number of attempts so far; it can be read on any thread.
    package var attempts: Int { self.state.withLock { $0.policy.attempts } }

    /// The number of attempts after which to give up or back off; it can be read on any thread.
    package var roundLength: Int { self.state.withLock { $0.policy.roundLength } }

    /// Returns how long to back off after a failure; it can be called on any thread.
    package func nextPause() -> Duration { self.state.withLock { $0.policy.nextPause() } }

    // MARK: - Opening

    /// Connects to the next server.
    ///
    /// - Parameter onEvent: Gets the events of this attempt, never before this call has returned.
    package func open(onEvent: @escaping @Sendable (Event) -> Void) {
        self.close()
        let (address, limit, number) = self.state.withLock { state in
            let (index, limit) = state.policy.nextAttempt()
            let server = (self.options.servers + state.announced)[index]
            state.attempt = Attempt(server: server, isAnnounced: index >= self.options.servers.count)
            state.onEvent = onEvent
            return (server, limit, state.policy.attempts)
        }
        let timer = self.loop.scheduleTask(in: TimeAmount(limit)) { self.fail(.loginTimeout(limit), attempt: number) }
        self.state.withLock { $0.loginTimer = timer }
        // A connection can fail at once, and the owner may still be in the middle of its own work.
        self.loop.flatSubmit { self.connect(to: address, within: limit) }.whenComplete { result in
            do { try self.adopt(result.get(), attempt: number) } catch { self.fail(.network(error), attempt: number) }
        }
    }

    private func connect(to address: ConnectionOptions.Address, within limit: Duration) -> EventLoopFuture<any Channel>
    {
        let secure = self.options.securesAtOnce ? self.options.secure : nil
        let name = self.certifiedName
        let bootstrap = ClientBootstrap(group: self.loop)
            .connectTimeout(TimeAmount(limit))
            // A host name can have several addresses, and only the channel that connects first gets a handler.
            .channelOption(.autoRead, value: false)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { if let secure { try secure(channel, name) } }
            }
        switch address {
        case .socket(let path): return bootstrap.connect(unixDomainSocketPath: path)
        case .host(let host, let port):
            return bootstrap.channelOption(.tcpOption(.tcp_nodelay), value: 1)
                .keepingAlive(after: self.options.keepAlive)
                .connect(host: host, port: port)
        }
    }

    private func adopt(_ channel: any Channel, attempt number: Int) throws {
        guard let onEvent = self.receiver(of: number) else { return channel.close(promise: nil) }
        self.state.withLock { state in
            state.channel = channel
            state.attempt.hasConnected = true
        }
        let handler = ByteHandler(
            onError: { self.fail(ConnectionFailure($0), attempt: number) },
            onBytes: { bytes in
                self.options.meter?.received(bytes: bytes.readableBytes)
                self.receiver(of: number)?(.received(bytes))
            }
        )
        try channel.pipeline.syncOperations.addHandler(handler)
        onEvent(.connected)
        channel.closeFuture.whenComplete { _ in self.fail(.closedByServer, attempt: number) }
        try channel.syncOptions?.setOption(.autoRead, value: true)
    }

    /// The name for which the server of the latest attempt needs a certificate.
    ///
    /// An announcement can arrive before TLS begins, so the names in it are not trusted.
    private var certifiedName: String {
        self.state.withLock { $0.attempt.isAnnounced ? $0.announcer : $0.attempt.server.hostName }
    }

    /// Returns who gets the events of an attempt; `nil` if the attempt has ended.
    private func receiver(of attempt: Int) -> (@Sendable (Event) -> Void)? {
        self.state.withLock { $0.policy.attempts == attempt ? $0.onEvent : nil }
    }

    // MARK: - Effects, which do nothing while the connection is closed

    private var channel: (any Channel)? { self.state.withLock { $0.channel } }

    /// Returns the channel, and counts what is about to be sent on it.
    private func channel(sending bytes: Int, roundTrips: Int = 1) -> (any Channel)? {
        guard let channel = self.channel else { return nil }
        self.options.meter?.sent(bytes: bytes, roundTrips: roundTrips)
        return channel
    }

    /// Queues bytes for the next ``flush()``.
    package func write(_ bytes: ByteBuffer) {
        self.channel(sending: bytes.readableBytes, roundTrips: 0)?.write(bytes, promise: nil)
    }

    /// Sends the queued bytes.
    package func flush() { self.channel(sending: 0)?.flush() }

    /// Sends bytes at once.
    package func writeAndFlush(_ bytes: ByteBuffer) {
        self.channel(sending: bytes.readableBytes)?.writeAndFlush(bytes, promise: nil)
    }

    /// Puts the handlers for TLS between the socket and the protocol.
    package func startTLS() {
        guard let channel = self.channel else { return }
        let host = self.certifiedName
        do {
            try ByteHandler.secure(channel) { try self.options.secure?(channel, host) }
        } catch {
            self.fail(.tls(error), attempt: self.attempts)
        }
    }

    /// Records that the server accepts requests, which ends the time limit of the login and resets the pauses.
    package func didLogIn() {
        let timer = self.state.withLock { state -> Scheduled<Void>? in
            guard state.onEvent != nil else { return nil }
            state.attempt.hasLoggedIn = true
            state.policy.reset()
            return state.loginTimer.take()
        }
        timer?.cancel()
    }

    /// Replaces the servers that the cluster has announced; later attempts also try them.
    package func announce(_ servers: [ConnectionOptions.Address]) {
        let others = Set(servers).subtracting(self.options.servers).shuffled().prefix(Self.maximumAnnounced)
        let name = self.certifiedName
        self.state.withLock { state in
            guard state.onEvent != nil else { return }
            // The current server is the last to try when its connection is lost.
            let current = state.attempt.server
            state.announced = others.filter { $0 != current } + others.filter { $0 == current }
            state.announcer = name
            state.policy.announced = others.count
        }
    }

    /// Asks for an ``Event/time(_:)`` at a deadline or earlier.
    ///
    /// Only the earliest deadline is kept, so ask again after each such event.
    package func wake(at deadline: NIODeadline) {
        guard self.state.withLock({ $0.onEvent != nil && deadline < $0.timer?.deadline ?? .distantFuture }) else {
            return
        }
        let number = self.attempts
        let task = self.loop.scheduleTask(deadline: deadline) {
            guard let onEvent = self.receiver(of: number) else { return }
            self.state.withLock { $0.timer = nil }
            onEvent(.time(.now()))
        }
        self.state.withLock { $0.timer.take() }?.task.cancel()
        self.state.withLock { $0.timer = (deadline, task) }
    }

    // MARK: - Closing

    /// Closes the connection; no event follows.
    package func close() {
        let old = self.state.withLock { state in
            let old = state
            state = State(policy: old.policy, attempt: old.attempt, announced: old.announced, announcer: old.announcer)
            return old
        }
        old.loginTimer?.cancel()
        old.timer?.task.cancel()
        old.channel?.close(promise: nil)
    }

    private func fail(_ failure: ConnectionFailure, attempt: Int) {
        guard let onEvent = self.receiver(of: attempt) else { return }
        self.close()
        onEvent(.failed(failure))
    }
}
