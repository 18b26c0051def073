// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastCore
import NIOCore
import Synchronization

/// A connection to one server, which opens at its first use and again after a loss.
///
/// Callers add their commands to a ``CommandPipeline`` on their own threads, and the event loop sends all that have
/// gathered with one flush. After a failure the connection backs off: calls fail at once for a time that grows with each
/// further failure, so that a server that is down delays nobody.
final class MemcachedConnection: Sendable {
    /// Gets the answers to a batch of commands, exactly once.
    typealias Promise = CheckedContinuation<Result<MemcachedAnswer, MemcachedError>, Never>
    private typealias Pipeline = CommandPipeline<Promise>

    private struct State {
        var pipeline: Pipeline
        /// The end of the back-off, and the error of calls until then.
        var backOff: (until: NIODeadline, error: MemcachedError)?
        var isFlushScheduled = false
        var isClosed = false
    }

    private let address: MemcachedAddress
    private let configuration: MemcachedConfiguration
    private let connection: Connection
    private let state: Mutex<State>

    /// Creates a connection that is not open yet.
    ///
    /// - Parameters:
    ///   - address: The address of the server.
    ///   - configuration: The options of the connection.
    init(to address: MemcachedAddress, configuration: MemcachedConfiguration) {
        self.address = address
        self.configuration = configuration
        let server: ConnectionOptions.Address =
            switch address {
            case .host(let host, let port): .host(host, port: port)
            case .socket(let path): .socket(path: path)
            }
        var options = ConnectionOptions(servers: [server], timeout: configuration.timeout, secure: configuration.secure)
        options.securesAtOnce = true
        options.keepAlive = configuration.keepAlive
        options.meter = .memcached
        self.connection = Connection(options)
        let login = configuration.user.flatMap { user in configuration.password.map { (user: user, password: $0) } }
        self.state = Mutex(State(pipeline: Pipeline(login: login, maximumValue: configuration.maximumValue)))
    }

    /// Whether a call would fail at once with the error of the last attempt.
    var isBackingOff: Bool { self.state.withLock { $0.backOff.map { $0.until > .now() } ?? false } }

    /// Sends commands, with no others in between, and waits for their answers.
    ///
    /// - Parameters:
    ///   - commands: The commands, at least one.
    ///   - process: The only process that may get them; `nil` for any.
    /// - Returns: The answers.
    /// - Throws: ``MemcachedError``.
    @concurrent
    func send(
        _ commands: [MemcachedCommand],
        only process: MemcachedProcess? = nil
    ) async throws(MemcachedError) -> MemcachedAnswer {
        let limit = TimeAmount.nanoseconds(self.configuration.timeout.nanoseconds)
        let batch = CommandBatch(commands, by: .now() + limit, only: process)
        return try await withCheckedContinuation { self.submit(batch, for: $0) }.get()
    }

    private func submit(_ batch: CommandBatch, for promise: Promise) {
        enum Step {
            case wait, flush
            case fail(MemcachedError)
        }
        let step = self.state.withLock { state -> Step in
            if state.isClosed { return .fail(MemcachedError(.closed, message: "the Memcached client is closed")) }
            if let backOff = state.backOff, backOff.until > .now() { return .fail(backOff.error) }
            guard state.pipeline.count < self.configuration.maximumPending else {
                let limit = self.configuration.maximumPending
                return .fail(MemcachedError(.limitReached, message: "\(limit) calls wait for Memcached already"))
            }
            state.pipeline.add(batch, for: promise)
            defer { state.isFlushScheduled = true }
            return state.isFlushScheduled ? .wait : .flush
        }
        switch step {
        case .wait: break
        case .flush: self.connection.loop.execute { self.flush() }
        case .fail(let error): promise.resume(returning: .failure(error))
        }
    }

    /// Closes the connection permanently; waiting calls fail.
    func close() {
        let error = MemcachedError(.closed, message: "the Memcached client was closed; the outcome is unknown")
        self.state.withLock { $0.isClosed = true }
        self.connection.loop.execute { self.end(with: error) }
    }

    // MARK: - On the event loop

    private func flush() {
        let mustOpen = self.connection.isClosed
        let (effects, deadline) = self.state.withLock { state in
            state.isFlushScheduled = false
            if mustOpen { state.backOff = nil }
            return (state.pipeline.handle(.flush), state.pipeline.deadline)
        }
        if mustOpen, !self.state.withLock({ $0.isClosed }) { self.connection.open { self.handle($0) } }
        // One timer serves all commands, because they end in the order in which they were sent.
        if let deadline { self.connection.wake(at: deadline) }
        self.perform(effects)
    }

    private func handle(_ event: Connection.Event) {
        switch event {
        case .connected: self.advance(.connected)
        case .received(let bytes): self.advance(.received(bytes))
        case .time(let now):
            self.advance(.time(now))
            if let deadline = self.state.withLock({ $0.pipeline.deadline }) { self.connection.wake(at: deadline) }
        case .failed(.tls(let error)):
            self.end(with: MemcachedError(.refused, message: "no TLS with Memcached at \(self.address): \(error)"))
        case .failed(let failure): self.end(with: MemcachedError(.unavailable, message: self.message(for: failure)))
        }
    }

    private func advance(_ event: Pipeline.Event) { self.perform(self.state.withLock { $0.pipeline.handle(event) }) }

    private func perform(_ effects: [Pipeline.Effect]) {
        var hasWritten = false
        for effect in effects {
            switch effect {
            case .write(let bytes):
                self.connection.write(bytes)
                hasWritten = true
            case .resume(let promise, let result):
                if case .success(let answer) = result {
                    NetworkMeter.memcached.answered(commands: answer.replies.count)
                }
                promise.resume(returning: result)
            case .ready: self.connection.didLogIn()
            case .close(let error):
                self.end(with: MemcachedError(error.code, message: "\(error.message) (\(self.address))"))
            }
        }
        if hasWritten { self.connection.flush() }
    }

    /// Closes the socket, begins to back off, and fails the calls that wait.
    private func end(with error: MemcachedError) {
        self.connection.close()
        let hadConnected = self.connection.attempt.hasConnected
        var error = error
        // Memcached does not say that it expects TLS, or that it does not.
        if hadConnected, !self.connection.attempt.hasLoggedIn, error.code == .unavailable {
            let hint = self.configuration.isSecured ? "check that it uses TLS" : "if it uses TLS, write memcacheds://"
            error = MemcachedError(.unavailable, message: "\(error.message); \(hint)")
        }
        let effects = self.state.withLock { state in
            // A server that ends an idle connection can be asked again at once.
            let wasIdle = hadConnected && state.pipeline.count == 0
            if !wasIdle { state.backOff = (.now() + TimeAmount(self.connection.nextPause()), error) }
            return state.pipeline.handle(.lost(error))
        }
        self.perform(effects)
    }

    private func message(for failure: ConnectionFailure) -> String {
        guard self.connection.attempt.hasConnected else {
            let reason = failure.reason(namesSystemCall: true)
            return "no connection to Memcached at \(self.address): \(reason); nothing was sent"
        }
        return switch failure {
        case .closedByServer: "the Memcached server closed the connection"
        case .loginTimeout: "the Memcached server did not answer in time (\(self.address))"
        case .network(let error), .tls(let error): "the connection to Memcached failed: \(error)"
        }
    }
}
