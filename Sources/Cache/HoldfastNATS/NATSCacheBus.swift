// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
public import HoldfastCore
import HoldfastRequestClient
public import HoldfastTiers
import NIOCore
import Synchronization

/// A bus for caches on NATS.
///
/// ```swift
/// let bus = try NATSCacheBus(url: "nats://nats-1.internal,nats-2.internal")
/// let caches = try CacheService(tier: tier, bus: bus, locks: locks)
/// ```
///
/// NATS does not store messages. A subscriber that is disconnected misses them, and learns this from the events
/// ``CacheBusEvent/interrupted`` and ``CacheBusEvent/listening``. The bus detects a silent
/// connection after 10 s, and then uses the next server.
///
/// A message beyond the server's `max_payload` is sent as an empty one, after which all processes check each key once.
/// A user who may subscribe but not publish hears the others, and its own messages fail with `tierRefused`.
public final class NATSCacheBus: CacheBus {
    private typealias Promise = CheckedContinuation<Result<Void, CacheError>, Never>
    private typealias Session = NATSSession<Promise>

    /// How a connection has ended.
    private struct Outcome: Sendable {
        let reason: CacheError
        /// Whether the subscription has worked on it.
        let hasListened: Bool
    }

    private struct State {
        var session: Session
        /// Completed when the connection ends; `nil` while there is none.
        var outcome: EventLoopPromise<Outcome>?
        /// Why the last connection that has ended was closed.
        var lastReason: CacheError?
        /// The error with which ``NATSCacheBus/run()`` has ended, until it is called again.
        var refusal: CacheError?
    }

    /// How often to check for messages without an answer.
    private static let tick: TimeAmount = .milliseconds(500)
    /// How often a caller checks whether there is a connection again.
    private static let pollInterval: Duration = .milliseconds(20)

    /// The address and options of the servers.
    package let configuration: NATSConfiguration
    private let connection: Connection
    private let subscribers = BusSubscribers()
    private let state: Mutex<State>

    /// Creates a bus without connecting yet.
    ///
    /// - Parameter configuration: The address and options of the servers.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range, a file that it names cannot be
    ///   used, or the build lacks the trait for it.
    package init(_ configuration: NATSConfiguration) throws(CacheError) {
        try configuration.check()
        self.configuration = configuration
        var options = try configuration.connectionOptions()
        options.pauses = RetrySchedule(base: .milliseconds(50), cap: .seconds(2))
        self.connection = Connection(options)
        self.state = Mutex(State(session: Session(configuration, now: .now())))
    }

    /// Creates a bus from a URL; <doc:HoldfastNATS-Library> has its settings.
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
        // The outcomes since the last subscription or pause.
        var failures: [CacheError] = []
        self.state.withLock { $0.refusal = nil }
        while !Task.isCancelled {
            let outcome = try await self.serveNextServer()
            if !outcome.hasListened {
                failures.append(outcome.reason)
                guard failures.count >= self.connection.roundLength else { continue }
                if let refusal = failures.first(where: { $0.code == .tierRefused }) {
                    self.state.withLock { $0.refusal = refusal }
                    throw refusal
                }
            }
            failures = []
            try? await Task.sleep(for: self.connection.nextPause())
        }
    }

    /// Connects to the next server, and returns when the connection has ended or the task is cancelled.
    private func serveNextServer() async throws -> Outcome {
        let outcome = self.connection.loop.flatSubmit { self.open() }
        return try await withTaskCancellationHandler {
            try await outcome.get()
        } onCancel: {
            self.connection.loop.execute { self.end(because: self.error(for: .closedByServer)) }
        }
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
            try await Task.sleep(for: Self.pollInterval)
        }
        try await withCheckedContinuation { (promise: Promise) in
            self.connection.loop.execute { self.advance(.publish(message, promise, deadline: .now() + timeout)) }
        }.get()
        NetworkMeter.nats.answered(commands: 1)
    }

    /// Subscribes to messages; see `CacheBus.subscribe(_:)`.
    ///
    /// - Parameter onEvent: Called on the event loop of the connection.
    /// - Returns: The subscription, which can be cancelled.
    public func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        let subscription = self.subscribers.add(onEvent)
        self.connection.loop.execute {
            if self.state.withLock({ $0.session.isListening }) { self.subscribers.welcome(everybody: false) }
        }
        return subscription
    }

    // MARK: - On the event loop

    /// Opens the connection, unless another call of ``run()`` has done so.
    private func open() -> EventLoopFuture<Outcome> {
        if let outcome = self.state.withLock({ $0.outcome }) { return outcome.futureResult }
        let outcome = self.connection.loop.makePromise(of: Outcome.self)
        let credentials = self.configuration.readCredentials()
        self.connection.open { self.handle($0) }
        self.state.withLock { state in
            state.session = Session(self.configuration, credentials: credentials, now: .now())
            state.outcome = outcome
        }
        return outcome.futureResult
    }

    private func handle(_ event: Connection.Event) {
        switch event {
        case .connected: self.connection.wake(at: .now() + Self.tick)
        case .received(let bytes): self.advance(.received(bytes))
        case .time(let now):
            self.connection.wake(at: now + Self.tick)
            self.advance(.time(now))
        case .failed(let failure): self.end(because: self.error(for: failure))
        }
    }

    private func advance(_ event: Session.Event) {
        for effect in self.state.withLock({ $0.session.handle(event) }) {
            switch effect {
            case .secure: self.connection.startTLS()
            case .write(let bytes): self.connection.writeAndFlush(bytes)
            // A write among these effects can have ended the connection.
            case .listen where self.connection.isClosed: break
            case .listen:
                self.connection.didLogIn()
                self.subscribers.welcome(everybody: true)
            case .announce(let servers): self.connection.announce(servers)
            case .deliver(let message): self.subscribers.tell(.message(message.payload))
            case .resume(let promise, let result): promise.resume(returning: result)
            case .close(let error): self.end(because: error)
            }
        }
    }

    /// Closes the connection, fails the messages in flight, and tells the subscribers and ``run()``.
    private func end(because reason: CacheError) {
        guard let outcome = self.state.withLock({ $0.outcome.take() }) else { return }
        self.connection.close()
        let attempt = self.connection.attempt
        let reason = attempt.reported(reason)
        self.state.withLock { $0.lastReason = reason }
        self.advance(.lost(reason))
        if attempt.hasConnected { self.subscribers.tell(.interrupted) }
        outcome.succeed(Outcome(reason: reason, hasListened: attempt.hasLoggedIn))
    }

    private func error(for failure: ConnectionFailure) -> CacheError {
        let attempt = self.connection.attempt
        guard attempt.hasConnected else {
            return CacheError(.tierUnavailable, "there is no connection to NATS at \(attempt.server)")
        }
        return switch failure {
        case .tls(let error): CacheError(.tierRefused, "no TLS with NATS at \(attempt.server): \(error)")
        case .loginTimeout:
            CacheError(.tierUnavailable, "the NATS server did not answer in time (\(self.configuration))")
        case .network, .closedByServer: CacheError(.tierUnavailable, "the connection to \(self.configuration) was lost")
        }
    }
}
