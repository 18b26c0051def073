// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
public import HoldfastCore
import HoldfastKeyValue
import NIOCore
import NIOPosix
import Synchronization

/// A bus for caches on NATS.
///
/// ```swift
/// let bus = try NATSCacheBus(url: "nats://nats-1.internal,nats-2.internal")
/// let caches = try CacheService(tier: tier, bus: bus, locks: locks)
/// ```
///
/// NATS does not store messages. A subscriber that is disconnected misses them, and learns this from the events
/// ``HoldfastCache/CacheBusEvent/interrupted`` and ``HoldfastCache/CacheBusEvent/listening``. The bus detects a silent
/// connection after 10 s, and then uses the next server.
public final class NATSCacheBus: CacheBus {
    private typealias Promise = CheckedContinuation<Result<Void, CacheError>, Never>
    private typealias Session = NATSSession<Promise>

    private struct State {
        var session: Session
        /// The number of the connection; events of earlier ones are ignored.
        var attempt = 0
        var channel: (any Channel)?
        var host = ""
        /// Whether the subscription has worked on this connection.
        var hasListened = false
        /// Why the connection was closed.
        var reason: CacheError?
        /// Why the last connection that has ended was closed.
        var lastReason: CacheError?
        /// The error with which ``NATSCacheBus/run()`` has ended, until it is called again.
        var refusal: CacheError?
    }

    /// How often to look for messages without an answer.
    private static let tick: TimeAmount = .milliseconds(500)
    /// How often a caller looks whether there is a connection again.
    private static let look: Duration = .milliseconds(20)

    /// The address and options of the servers.
    public let configuration: NATSConfiguration
    private let loop: any EventLoop
    private let subscribers = BusSubscribers()
    private let state: Mutex<State>

    /// Creates a bus without connecting yet.
    ///
    /// - Parameter configuration: The address and options of the servers.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range.
    public init(_ configuration: NATSConfiguration) throws(CacheError) {
        try configuration.check()
        self.configuration = configuration
        self.loop = MultiThreadedEventLoopGroup.singleton.next()
        self.state = Mutex(State(session: Session(configuration, now: .now())))
    }

    /// Creates a bus from a URL; see ``NATSConfiguration/init(url:)``.
    ///
    /// - Parameter url: The URL. Errors never quote it.
    /// - Throws: `CacheError` with code `invalidArgument` if the URL is invalid.
    public convenience init(url: String) throws(CacheError) { try self.init(NATSConfiguration(url: url)) }

    /// Stays connected until the task is cancelled; see `CacheBus.run()`.
    ///
    /// If no server can be reached, the bus keeps trying. It can be run again after an error.
    ///
    /// - Throws: `CacheError` with code `tierRefused` if one server refuses the client and no other accepts it, for
    ///   example for a wrong password or a user without permission to subscribe to the subject.
    public func run() async throws {
        var pauses = RetrySchedule(base: .milliseconds(50), cap: .seconds(2))
        var generator = SystemRandomNumberGenerator()
        var servers = self.configuration.servers.shuffled()
        var limit = LoginLimit(timeout: self.configuration.timeout, servers: servers.count)
        // The outcomes since the last subscription or pause.
        var failures: [CacheError] = []
        self.state.withLock { $0.refusal = nil }
        while !Task.isCancelled {
            let reason = await self.serve(servers[0], loginLimit: limit.next())
            servers.append(servers.removeFirst())
            let hasListened = self.state.withLock { state in
                state.lastReason = reason
                return state.hasListened
            }
            if hasListened {
                pauses.reset()
                limit.reset()
            } else {
                failures.append(reason)
                guard failures.count == servers.count else { continue }
                if let refusal = failures.first(where: { $0.code == .tierRefused }) {
                    self.state.withLock { $0.refusal = refusal }
                    throw refusal
                }
            }
            failures = []
            try? await Task.sleep(for: pauses.next(using: &generator))
        }
    }

    /// Connects to a server, and returns when the connection has ended.
    ///
    /// - Returns: Why it has ended.
    private func serve(_ server: NATSConfiguration.Server, loginLimit: Duration) async -> CacheError {
        let start = NIODeadline.now()
        let attempt = self.state.withLock { state in
            state.attempt += 1
            state.session = Session(self.configuration, now: start, loginLimit: loginLimit)
            (state.host, state.hasListened, state.reason) = (server.host, false, nil)
            return state.attempt
        }
        let bootstrap = ClientBootstrap(group: self.loop)
            .connectTimeout(.nanoseconds(loginLimit.nanoseconds))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(self.handler(of: attempt))
                }
            }
        guard let channel = try? await bootstrap.connect(host: server.host, port: server.port).get() else {
            return CacheError(.tierUnavailable, "there is no connection to NATS at \(server)")
        }
        self.state.withLock { $0.channel = channel }
        let firstTick = min(Self.tick, start + .nanoseconds(loginLimit.nanoseconds) - .now())
        let timer = self.loop.scheduleRepeatedTask(initialDelay: firstTick, delay: Self.tick) { _ in
            self.handle(.time(.now()), attempt: attempt)
        }
        await withTaskCancellationHandler {
            try? await channel.closeFuture.get()
        } onCancel: {
            channel.close(promise: nil)
        }
        timer.cancel()
        let lost = CacheError(.tierUnavailable, "the connection to \(self.configuration) was lost")
        let end = self.loop.submit {
            let reason = self.state.withLock { state in
                state.channel = nil
                return state.reason ?? lost
            }
            self.handle(.lost(reason), attempt: attempt)
            self.subscribers.tell(.interrupted)
            return reason
        }
        return (try? await end.get()) ?? lost
    }

    /// Sends a message to all subscribers; see `CacheBus.publish(_:)`.
    ///
    /// Returns when the server has confirmed the message, after one round trip. While there is no connection, it first
    /// waits for one, for the timeout at most.
    ///
    /// - Parameter message: The message, at most `CacheLimits.maximumMessage` bytes.
    /// - Throws: `CacheError`; it is unknown then whether the message was delivered.
    public func publish(_ message: [UInt8]) async throws {
        try CacheLimits.check(message: message)
        let timeout = TimeAmount.nanoseconds(self.configuration.timeout.nanoseconds)
        let end = NIODeadline.now() + timeout
        while !self.state.withLock({ $0.session.isListening }) {
            let isLate = NIODeadline.now() >= end
            if let error = self.state.withLock({ $0.refusal ?? (isLate ? $0.lastReason : nil) }) { throw error }
            if isLate { break }
            try await Task.sleep(for: Self.look)
        }
        try await withCheckedContinuation { (promise: Promise) in
            self.loop.execute { self.handle(.publish(message, promise, deadline: .now() + timeout)) }
        }.get()
    }

    /// Subscribes to messages; see `CacheBus.subscribe(_:)`.
    ///
    /// - Parameter onEvent: Called on the event loop of the connection.
    /// - Returns: The subscription, which can be cancelled.
    public func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        let subscription = self.subscribers.add(onEvent)
        self.loop.execute {
            if self.state.withLock({ $0.session.isListening }) { self.subscribers.welcome(everybody: false) }
        }
        return subscription
    }

    // MARK: - On the event loop

    private func handler(of attempt: Int) -> ByteHandler {
        ByteHandler { bytes, channel in
            // A host name can have several addresses, and only the first channel that connects gets bytes.
            self.state.withLock { state in if state.attempt == attempt { state.channel = channel } }
            self.handle(.received(bytes), attempt: attempt)
        }
    }

    /// Handles an event of a connection, or of the present one.
    private func handle(_ event: Session.Event, attempt: Int? = nil) {
        let (effects, channel) = self.state.withLock { state in
            (attempt ?? state.attempt) == state.attempt ? (state.session.handle(event), state.channel) : ([], nil)
        }
        for effect in effects {
            switch effect {
            case .secure: self.secure(channel)
            case .write(let bytes): channel?.writeAndFlush(bytes, promise: nil)
            case .listen:
                self.state.withLock { $0.hasListened = true }
                self.subscribers.welcome(everybody: true)
            case .deliver(let message): self.subscribers.tell(.message(message.payload))
            case .resume(let promise, let result): promise.resume(returning: result)
            case .close(let error):
                self.state.withLock { $0.reason = error }
                channel?.close(promise: nil)
            }
        }
    }

    /// Puts the handlers for TLS between the socket and the protocol, after the first line of the server.
    private func secure(_ channel: (any Channel)?) {
        guard let channel else { return }
        let host = self.state.withLock { $0.host }
        do {
            try ByteHandler.secure(channel) { try self.configuration.secure?(channel, host) }
        } catch {
            self.state.withLock { $0.reason = CacheError(.tierRefused, "TLS cannot be used for NATS: \(error)") }
            channel.close(promise: nil)
        }
    }
}
