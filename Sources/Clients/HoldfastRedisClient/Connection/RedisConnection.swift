// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore
import Synchronization

/// Receives the events of a connection, on its event loop.
protocol RedisConnectionDelegate: AnyObject, Sendable {
    /// Whether to reconnect after a loss.
    var wantsConnection: Bool { get }
    /// Called when the connection is ready for commands.
    func connectionOpened()
    /// Called with replies, in the order of the commands.
    func connectionReceived(_ replies: [RedisReply])
    /// Called when the connection was lost, or when an attempt to connect failed.
    func connectionLost(_ error: LockError, isRefusal: Bool)
}

/// A connection to a server that performs the handshake and reconnects after a loss, with jitter.
final class RedisConnection: Sendable {
    private enum Phase {
        case idle
        case connecting
        case greeting(any Channel, Handshake)
        case ready(any Channel)
        case pausing
        case refused(LockError, until: NIODeadline)
        case closed
    }

    private struct State {
        var phase = Phase.idle
        var attempt = 0
        var schedule = RetrySchedule(base: .milliseconds(10), cap: .seconds(1))
        var delegate: (any RedisConnectionDelegate)?
        /// The reason for the lack of a connection, from its loss until the next one is ready.
        var outage: LockError?
        /// The same for callers whose commands were not sent.
        var unsent: LockError?
        var uptime = ServerUptime()
        var report = ServerUptime.Report()
        var isStandalone = false
        var openedAt = NIODeadline.distantPast
        /// The address that the connection leads to, if Sentinels reported it.
        var target: RedisAddress?
        var occasion = ConnectionGroup.Occasion.ordinary
        var isUnreachable = false
    }

    /// How long a refusal is remembered, for example because of a wrong password, before the next attempt.
    private static let refusalMemory: TimeAmount = .seconds(1)

    private let connector: Connector
    private let state = Mutex(State())
    /// Whether there may be a refusal or an outage, so that most commands need not take the lock to check.
    private let mayBeDown = Atomic(false)

    init(_ connector: Connector) {
        self.connector = connector
        connector.group?.add(self)
    }

    var loop: any EventLoop { self.connector.loop }
    /// The address of the master that Sentinels reported last, if they are used.
    var found: RedisAddress? { self.connector.found }
    /// The address that the connection leads to, if Sentinels reported it.
    var target: RedisAddress? { self.state.withLock { $0.target } }
    var sentinels: SentinelClient? { self.connector.sentinelClient }
    private var configuration: RedisConfiguration { self.connector.configuration }

    /// Sets the delegate.
    ///
    /// Must be called once before ``open()``.
    func attach(_ delegate: any RedisConnectionDelegate) { self.state.withLock { $0.delegate = delegate } }

    /// The reason why the server was refused or refused the client, while it is remembered.
    var refusal: LockError? {
        guard self.mayBeDown.load(ordering: .acquiring) else { return nil }
        return self.state.withLock { state in
            if case .refused(let error, let until) = state.phase, until > .now() { error } else { nil }
        }
    }

    /// The reason for the lack of a connection, from its loss until the next one is ready.
    var outage: LockError? {
        self.mayBeDown.load(ordering: .acquiring) ? self.state.withLock { $0.outage } : nil
    }

    /// Whether the last attempt to connect has failed.
    var isUnreachable: Bool { self.state.withLock { $0.isUnreachable } }

    /// The error for callers whose commands were not sent.
    var unsent: LockError {
        self.state.withLock { $0.unsent }
            ?? LockError(
                .storeUnavailable,
                "no connection to Redis at \(self.configuration.displayAddress); nothing was sent"
            )
    }

    /// The known uptime of the connected server; `nil` while there is no connection.
    var uptime: ServerUptime? {
        self.state.withLock { state in
            if case .ready = state.phase { state.uptime } else { nil }
        }
    }

    /// The known uptime of the last connected server; `nil` before the first connection.
    var lastUptime: ServerUptime? {
        self.state.withLock { state in state.uptime.startedBy == nil ? nil : state.uptime }
    }

    /// What the last connected server has reported about its run.
    var report: ServerUptime.Report { self.state.withLock { $0.report } }

    /// Whether the last connected server reported that it is neither a node of a cluster nor a proxy.
    var isStandalone: Bool { self.state.withLock { $0.isStandalone } }

    /// A number that differs for each time that the connection is opened; `nil` if it is not ready.
    var session: Int? {
        self.state.withLock { state in
            if case .ready = state.phase { state.attempt } else { nil }
        }
    }

    /// The channel of the connection; `nil` if it is not ready.
    var channel: (any Channel)? {
        self.state.withLock { state in
            if case .ready(let channel) = state.phase { channel } else { nil }
        }
    }

    /// Connects, unless the connection is open or being opened.
    ///
    /// Must be called on the event loop.
    func open() {
        let attempt: Int? = self.state.withLock { state in
            switch state.phase {
            case .connecting, .greeting, .ready, .pausing, .closed: return nil
            case .refused(_, let until): if until > .now() { return nil }
            case .idle: break
            }
            state.attempt += 1
            state.phase = .connecting
            state.target = nil
            return state.attempt
        }
        if let attempt { self.connect(attempt) }
    }

    /// Closes the connection as if it had been lost.
    ///
    /// Must be called on the event loop.
    func reset(_ error: ConnectionFailure) {
        self.ended(error, attempt: self.state.withLock { $0.attempt })
    }

    /// Replaces the connection at once, without the pause that follows a failure.
    ///
    /// Must be called on the event loop.
    ///
    /// - Parameter time: If the connection is not open, or was opened after this time, the call has no effect. This is
    ///   for several commands that report the same problem.
    func startAnew(ifOpenedBefore time: NIODeadline? = nil) {
        if let time {
            let isOlder = self.state.withLock { state in
                if case .ready = state.phase { state.openedAt <= time } else { false }
            }
            guard isOlder else { return }
        }
        self.reopen(on: .demotion)
    }

    /// Replaces the connection at once, because another one of its group has reached another server.
    ///
    /// Must be called on the event loop.
    func follow() { self.reopen(on: .following) }

    private func reopen(on occasion: ConnectionGroup.Occasion) {
        self.reset(.moved)
        // A connection that opens only at its next use may be the first to see a further move.
        let isWanted = self.state.withLock { $0.delegate }?.wantsConnection ?? false
        self.state.withLock { $0.occasion = isWanted || occasion == .demotion ? occasion : .ordinary }
        let mustOpen = self.state.withLock { state in
            guard case .pausing = state.phase else { return false }
            state.phase = .idle
            return true
        }
        if mustOpen { self.open() }
    }

    /// Closes a connection that leads to another server than the master, or is being opened to one.
    ///
    /// Must be called on the event loop.
    func startAnew(unlessAt master: RedisAddress) {
        let isElsewhere = self.state.withLock { $0.target.map { $0 != master } ?? false }
        if isElsewhere { self.startAnew() }
    }

    /// Closes the connection permanently.
    ///
    /// Can be called on any thread.
    func close() {
        let channel: (any Channel)? = self.state.withLock { state in
            defer { state.phase = .closed }
            state.delegate = nil
            switch state.phase {
            case .greeting(let channel, _), .ready(let channel): return channel
            case .idle, .connecting, .pausing, .refused, .closed: return nil
            }
        }
        channel?.close(promise: nil)
    }

    private func connect(_ attempt: Int) {
        let limit = TimeAmount.nanoseconds(self.configuration.timeout.nanoseconds)
        let onTarget = { @Sendable (address: RedisAddress) in
            self.state.withLock { if $0.attempt == attempt { $0.target = address } }
        }
        self.connector.connect(onTarget: onTarget) {
            try ReplyHandler(connection: self, attempt: attempt)
        }.whenComplete {
            switch $0 {
            case .success(let channel): self.connected(channel, attempt: attempt)
            case .failure(let error): self.ended(.unreachable(NetworkFailure.words(error)), attempt: attempt)
            }
        }
        self.loop.scheduleTask(in: limit) { self.checkGreeting(attempt) }
    }

    private func connected(_ channel: any Channel, attempt: Int) {
        var handshake = Handshake(self.configuration)
        var encoder = CommandEncoder(ByteBuffer())
        handshake.encode(&encoder)
        let isWanted = self.state.withLock { [handshake] state in
            guard state.attempt == attempt, case .connecting = state.phase else { return false }
            state.phase = .greeting(channel, handshake)
            return true
        }
        guard isWanted else { return channel.close(promise: nil) }
        NetworkMeter.redis.sent(bytes: encoder.buffer.readableBytes)
        channel.writeAndFlush(encoder.buffer, promise: nil)
    }

    private func checkGreeting(_ attempt: Int) {
        let isLate = self.state.withLock { state in
            guard state.attempt == attempt else { return false }
            switch state.phase {
            case .connecting, .greeting: return true
            case .idle, .ready, .pausing, .refused, .closed: return false
            }
        }
        if isLate { self.ended(.silent, attempt: attempt) }
    }

    /// Processes the replies on the connection of an attempt.
    ///
    /// Must be called on the event loop.
    func received(_ replies: [RedisReply], attempt: Int) {
        var refusal: LockError?
        var hasOpened = false
        var wasUnreachable = false
        var isReady = false
        var questions = CommandEncoder(ByteBuffer())
        var asked: (any Channel)?
        let delegate: (any RedisConnectionDelegate)? = self.state.withLock { state in
            guard state.attempt == attempt else { return nil }
            switch state.phase {
            case .ready:
                isReady = true
                return state.delegate
            case .greeting(let channel, var handshake):
                do throws(LockError) {
                    hasOpened = try handshake.receive(replies)
                    if !hasOpened {
                        handshake.encode(&questions)
                        asked = channel
                    }
                    state.phase = hasOpened ? .ready(channel) : .greeting(channel, handshake)
                    if hasOpened {
                        state.isStandalone = handshake.isStandalone
                        state.outage = nil
                        wasUnreachable = exchange(&state.isUnreachable, with: false)
                        state.unsent = nil
                        self.mayBeDown.store(false, ordering: .releasing)
                        state.openedAt = .now()
                        state.report = handshake.report
                        if self.configuration.asksUptime { state.uptime.observe(handshake.report, at: .now) }
                    }
                } catch {
                    refusal = error
                }
                return state.delegate
            case .idle, .connecting, .pausing, .refused, .closed: return nil
            }
        }
        if let refusal {
            self.ended(refusal.code == .storeUnavailable ? .unfit(refusal) : .refused(refusal), attempt: attempt)
        } else if hasOpened {
            let occasion = self.state.withLock { exchange(&$0.occasion, with: .ordinary) }
            self.connector.group?.opened(self, on: occasion, wasUnreachable: wasUnreachable, by: self.connector)
            delegate?.connectionOpened()
        } else if isReady {
            delegate?.connectionReceived(replies)
        } else if let asked, questions.buffer.readableBytes > 0 {
            NetworkMeter.redis.sent(bytes: questions.buffer.readableBytes)
            asked.writeAndFlush(questions.buffer, promise: nil)
        }
    }

    /// Records that the connection has answered a command, so that the next pause before reconnecting is short.
    ///
    /// An open connection alone is not sufficient, because a server may accept connections and then refuse all
    /// commands.
    func worked() { self.state.withLock { $0.schedule.reset() } }

    /// Ends the connection of an attempt.
    ///
    /// Must be called on the event loop.
    func ended(_ failure: ConnectionFailure, attempt: Int) {
        let failure = self.explained(failure, attempt: attempt)
        let error = failure.error(for: self.configuration)
        let ended: (channel: (any Channel)?, delegate: (any RedisConnectionDelegate)?)? = self.state.withLock { state in
            guard state.attempt == attempt else { return nil }
            var channel: (any Channel)?
            switch state.phase {
            case .idle, .pausing, .refused, .closed: return nil
            case .connecting: break
            case .greeting(let open, _), .ready(let open): channel = open
            }
            state.isUnreachable = if case .ready = state.phase { false } else { true }
            if failure.isRefusal {
                state.phase = .refused(error, until: .now() + Self.refusalMemory)
            } else {
                state.phase = .idle
            }
            state.outage = error
            self.mayBeDown.store(true, ordering: .releasing)
            state.unsent = failure.unsent(to: self.configuration)
            return (channel, state.delegate)
        }
        guard let ended else { return }
        ended.channel?.close(promise: nil)
        ended.delegate?.connectionLost(error, isRefusal: failure.isRefusal)
        if ended.delegate?.wantsConnection == true {
            self.reopenLater(atLeast: failure.isRefusal ? Self.refusalMemory : .zero)
        }
    }

    /// Returns the reason that a server gave before it closed the connection during the handshake.
    private func explained(_ failure: ConnectionFailure, attempt: Int) -> ConnectionFailure {
        switch failure {
        case .closedByServer, .failed: break
        case .unreachable, .silent, .moved, .unfit, .insecure, .unreadable, .unasked, .refused: return failure
        }
        let parting = self.state.withLock { state -> LockError? in
            guard state.attempt == attempt, case .greeting(_, let handshake) = state.phase else { return nil }
            return handshake.parting
        }
        return parting.map { $0.code == .storeUnavailable ? .unfit($0) : .refused($0) } ?? failure
    }

    private func reopenLater(atLeast minimum: TimeAmount) {
        let pause: TimeAmount? = self.state.withLock { state in
            switch state.phase {
            case .idle: state.phase = .pausing
            // The refusal is reported to callers until its time ends.
            case .refused: break
            case .connecting, .greeting, .ready, .pausing, .closed: return nil
            }
            var generator = SystemRandomNumberGenerator()
            return max(minimum, .nanoseconds(state.schedule.next(using: &generator).nanoseconds))
        }
        guard let pause else { return }
        self.loop.scheduleTask(in: pause) {
            self.state.withLock { if case .pausing = $0.phase { $0.phase = .idle } }
            self.open()
        }
    }
}

/// The channel handler of a connection, which parses bytes into replies.
final class ReplyHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let connection: RedisConnection
    private let attempt: Int
    private let reader: ReplyReader
    private var replies: [RedisReply] = []

    init(connection: RedisConnection, attempt: Int) throws(ReplyReader.Failure) {
        self.connection = connection
        self.attempt = attempt
        self.reader = try ReplyReader()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = self.unwrapInboundIn(data)
        NetworkMeter.redis.received(bytes: bytes.readableBytes)
        var failure: ReplyReader.Failure?
        unsafe bytes.withUnsafeReadableBytes { part in
            do { unsafe try self.reader.read(part, into: &self.replies) } catch {
                failure = error as? ReplyReader.Failure
            }
        }
        if !self.replies.isEmpty {
            self.connection.received(self.replies, attempt: self.attempt)
            self.replies.removeAll(keepingCapacity: true)
        }
        guard let failure else { return }
        self.connection.ended(.unreadable(failure), attempt: self.attempt)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.connection.ended(.closedByServer, attempt: self.attempt)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.connection.ended(
            TransportSecurity.failure(error) ?? .failed(NetworkFailure.words(error)),
            attempt: self.attempt
        )
        context.close(promise: nil)
    }
}
