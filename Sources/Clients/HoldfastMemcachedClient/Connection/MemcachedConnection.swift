// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore
import NIOPosix
import Synchronization

/// A connection to one server, which opens at its first use and again after a loss.
///
/// After a failure, calls fail at once for a moment that grows with each further failure, so that a server that is away
/// delays nobody.
final class MemcachedConnection: Sendable {
    /// Gets the answers to a batch of commands, exactly once.
    typealias Promise = CheckedContinuation<Result<MemcachedAnswer, MemcachedError>, Never>

    private enum Phase {
        case idle
        case connecting
        case open(any Channel)
        case pausing(until: NIODeadline, MemcachedError)
        case closed
    }

    private struct State {
        var phase = Phase.idle
        /// The number of the present attempt; events of earlier ones are ignored.
        var attempt = 0
        var pipeline: CommandPipeline<Promise>
        var pauses = RetrySchedule(base: .milliseconds(10), cap: .seconds(1))
        var isFlushScheduled = false
        var isWatched = false
    }

    private let address: MemcachedAddress
    private let configuration: MemcachedConfiguration
    private let loop: any EventLoop
    private let state: Mutex<State>

    /// Creates a connection that is not open yet.
    ///
    /// - Parameters:
    ///   - address: The address of the server.
    ///   - configuration: The options of the connection.
    init(to address: MemcachedAddress, configuration: MemcachedConfiguration) {
        self.address = address
        self.configuration = configuration
        self.loop = MultiThreadedEventLoopGroup.singleton.next()
        let login = configuration.user.flatMap { user in configuration.password.map { (user: user, password: $0) } }
        self.state = Mutex(
            State(pipeline: CommandPipeline(login: login, maximumValue: configuration.maximumValue))
        )
    }

    /// Whether a call would fail at once with the error of the last attempt.
    var isPausing: Bool {
        self.state.withLock { if case .pausing(let until, _) = $0.phase { until > .now() } else { false } }
    }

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
            switch state.phase {
            case .closed: return .fail(MemcachedError(.closed, message: "the Memcached client is closed"))
            case .pausing(let until, let error): if until > .now() { return .fail(error) }
            case .idle, .connecting, .open: break
            }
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
        case .flush: self.loop.execute { self.flush() }
        case .fail(let error): promise.resume(returning: .failure(error))
        }
    }

    /// Closes the connection permanently; waiting calls fail.
    func close() {
        let (channel, effects) = self.state.withLock { state in
            let channel: (any Channel)? = if case .open(let channel) = state.phase { channel } else { nil }
            state.phase = .closed
            state.attempt += 1
            let error = MemcachedError(.closed, message: "the Memcached client was closed; the outcome is unknown")
            return (channel, state.pipeline.handle(.lost(error)))
        }
        channel?.close(promise: nil)
        self.perform(effects, on: nil, attempt: 0)
    }

    // MARK: - On the event loop

    private func flush() {
        enum Step {
            case send([CommandPipeline<Promise>.Effect], any Channel, Int)
            case connect(Int)
            case wait
        }
        let (step, mustWatch) = self.state.withLock { state -> (Step, Bool) in
            state.isFlushScheduled = false
            let mustWatch = !state.isWatched && state.pipeline.deadline != nil
            if mustWatch { state.isWatched = true }
            switch state.phase {
            case .open(let channel): return (.send(state.pipeline.handle(.flush), channel, state.attempt), mustWatch)
            case .idle, .pausing:
                state.phase = .connecting
                state.attempt += 1
                return (.connect(state.attempt), mustWatch)
            case .connecting, .closed: return (.wait, mustWatch)
            }
        }
        switch step {
        case .send(let effects, let channel, let attempt): self.perform(effects, on: channel, attempt: attempt)
        case .connect(let attempt): self.connect(attempt)
        case .wait: break
        }
        if mustWatch { self.watch() }
    }

    /// Sets one timer for all commands, which end in the order in which they were sent.
    private func watch() {
        guard let deadline = self.state.withLock({ $0.pipeline.deadline }) else {
            return self.state.withLock { $0.isWatched = false }
        }
        self.loop.scheduleTask(deadline: deadline) {
            let (effects, attempt) = self.state.withLock { ($0.pipeline.handle(.time(.now())), $0.attempt) }
            self.perform(effects, on: nil, attempt: attempt)
            self.watch()
        }
    }

    private func connect(_ attempt: Int) {
        let handler: @Sendable (any Channel, String) throws -> Void = { channel, host in
            try self.configuration.secure?(channel, host)
            try channel.pipeline.syncOperations.addHandler(ReplyHandler(self, attempt: attempt))
        }
        let bootstrap = ClientBootstrap(group: self.loop)
            .connectTimeout(.nanoseconds(self.configuration.timeout.nanoseconds))
        let future =
            switch self.address {
            case .host(let host, let port):
                bootstrap.channelOption(.tcpOption(.tcp_nodelay), value: 1)
                    // Detect a dead server while no command is sent.
                    .channelOption(.socketOption(.so_keepalive), value: 1)
                    .channelInitializer { channel in
                        channel.eventLoop.makeCompletedFuture { try handler(channel, host) }
                    }
                    .connect(host: host, port: port)
            case .socket(let path):
                bootstrap.channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture { try handler(channel, "localhost") }
                }.connect(unixDomainSocketPath: path)
            }
        future.hop(to: self.loop).whenComplete {
            switch $0 {
            case .success(let channel): self.connected(channel, attempt: attempt)
            case .failure(let error):
                let reason = Self.words(error)
                let message = "no connection to Memcached at \(self.address): \(reason); nothing was sent"
                self.ended(MemcachedError(.unavailable, message: message), attempt: attempt)
            }
        }
    }

    private func connected(_ channel: any Channel, attempt: Int) {
        let effects = self.state.withLock { state -> [CommandPipeline<Promise>.Effect]? in
            guard state.attempt == attempt, case .connecting = state.phase else { return nil }
            state.phase = .open(channel)
            return state.pipeline.handle(.connected)
        }
        guard let effects else { return channel.close(promise: nil) }
        self.perform(effects, on: channel, attempt: attempt)
    }

    /// Processes the bytes of an attempt.
    fileprivate func received(_ bytes: ByteBuffer, on channel: any Channel, attempt: Int) {
        let effects = self.state.withLock { state in
            state.attempt == attempt ? state.pipeline.handle(.received(bytes)) : []
        }
        self.perform(effects, on: channel, attempt: attempt)
    }

    /// Ends an attempt, and fails the calls that wait.
    fileprivate func ended(_ error: MemcachedError, attempt: Int) {
        let (channel, effects) = self.state.withLock { state -> ((any Channel)?, [CommandPipeline<Promise>.Effect]) in
            guard state.attempt == attempt else { return (nil, []) }
            var channel: (any Channel)?
            if case .open(let open) = state.phase { channel = open }
            state.attempt += 1
            if channel != nil, state.pipeline.count == 0 {
                // A server that ends an idle connection can be asked again at once.
                state.phase = .idle
            } else {
                var generator = SystemRandomNumberGenerator()
                let pause = TimeAmount.nanoseconds(state.pauses.next(using: &generator).nanoseconds)
                state.phase = .pausing(until: .now() + pause, error)
            }
            return (channel, state.pipeline.handle(.lost(error)))
        }
        channel?.close(promise: nil)
        self.perform(effects, on: nil, attempt: attempt)
    }

    private func perform(_ effects: [CommandPipeline<Promise>.Effect], on channel: (any Channel)?, attempt: Int) {
        var hasWritten = false
        for effect in effects {
            switch effect {
            case .write(let bytes):
                channel?.write(bytes, promise: nil)
                hasWritten = true
            case .resume(let promise, let result): promise.resume(returning: result)
            case .ready: self.state.withLock { $0.pauses.reset() }
            case .close(let error): self.ended(self.placed(error), attempt: attempt)
            }
        }
        if hasWritten { channel?.flush() }
    }

    /// Adds the address of the server to an error.
    private func placed(_ error: MemcachedError) -> MemcachedError {
        MemcachedError(error.code, message: "\(error.message) (\(self.address))")
    }

    private static func words(_ error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            error.connectionErrors.last.map { self.words($0.error) } ?? "its host name cannot be resolved"
        case let error as IOError: error.description
        case ChannelError.connectTimeout: "it does not answer"
        default: String(describing: error)
        }
    }
}

/// Passes the bytes of a channel to its connection.
private final class ReplyHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let connection: MemcachedConnection
    private let attempt: Int

    init(_ connection: MemcachedConnection, attempt: Int) {
        self.connection = connection
        self.attempt = attempt
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.connection.received(self.unwrapInboundIn(data), on: context.channel, attempt: self.attempt)
    }

    func channelInactive(context: ChannelHandlerContext) {
        let error = MemcachedError(.unavailable, message: "the Memcached server closed the connection")
        self.connection.ended(error, attempt: self.attempt)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let error = MemcachedError(.unavailable, message: "the connection to Memcached failed: \(error)")
        self.connection.ended(error, attempt: self.attempt)
    }
}
