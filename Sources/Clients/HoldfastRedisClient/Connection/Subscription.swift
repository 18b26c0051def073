// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import NIOCore
import Synchronization

/// A connection that subscribes to one channel and reconnects by itself.
///
/// It needs a connection of its own, because RESP2 does not distinguish published messages from replies.
package final class Subscription: RedisConnectionDelegate {
    /// An event of the subscription.
    package enum Event: Sendable {
        /// The first subscription was confirmed.
        case began
        /// A message, as it was published.
        case message([UInt8])
        /// The connection was lost and is ready again; messages in between were lost.
        case interrupted
        /// The slots of a cluster have moved; messages on shard channels may have been lost.
        case rearranged
        /// Tracked keys have changed; `nil` for all keys, also when tracking has ended.
        case changed([String]?)
        /// The connection was lost, and the subscription is reconnecting.
        case lost
    }

    /// The state of a subscription.
    package enum Status: Sendable, Hashable {
        /// The server has confirmed the subscription.
        case listening
        /// The server does not support or permit the subscription.
        case forbidden
        /// The server did not confirm the subscription before the deadline.
        case late
        /// The server refused the connection.
        case refused
    }

    private struct State {
        var isWanted = false
        var isListening = false
        var isForbidden = false
        var isClosed = false
        /// The client id of the connection.
        var number: Int64?
        var asksNumber = false
        /// Whether a subscription was requested or confirmed on this connection.
        var isAsking = false
        /// Whether the next error reply belongs to the channel for changed keys, unless earlier requests are pending.
        var asksKeys = false
        /// Whether the channel for changed keys is subscribed too.
        var hearsOfKeys = false
        var wasListening = false
        /// The reason why the server refused the subscription, if it gave one.
        var refusal: RedisErrorLine?
        /// The number of consecutive connections that were lost before the subscription was confirmed.
        var failures = 0
        /// The name of the shard channel, if it is subscribed.
        var sharded: String?
        /// Whether the next error reply belongs to the shard channel.
        var asksShard = false
        var isPingDue = false
        var hasHeard = false
        var epoch = 0
        var nextWaiter = 0
        var waiters: [Int: @Sendable (Status) -> Void] = [:]
    }

    /// The pause before another attempt after the server refused to subscribe.
    private static let refusalPause: TimeAmount = .nanoseconds(Limits.endpointCheckInterval.nanoseconds)
    /// The same for a refusal that ends by itself: Redis 8 refuses while it is full.
    private static let passingRefusalPause: TimeAmount = .milliseconds(500)
    /// The number of connections that must be lost while subscribing before the server counts as refusing.
    ///
    /// Some proxies close the connection instead of refusing the command.
    private static let toleratedFailures = 3
    /// The interval between pings on a silent connection; it counts as dead after two.
    private static let heartbeat: TimeAmount = .seconds(5)

    /// The channel on which Redis reports changed keys to RESP2 connections.
    private static let keyChannel = "__redis__:invalidate"

    private let channel: String
    private let shard: (@Sendable () -> String?)?
    private let tracksKeys: Bool
    private let connection: RedisConnection
    private let onEvent: @Sendable (Event) -> Void
    private let state = Mutex(State())

    /// Creates a subscription, without connecting yet.
    ///
    /// - Parameters:
    ///   - connector: The address and options of the server.
    ///   - channel: The name of the channel.
    ///   - tracksKeys: Whether to prepare the connection for reports of changed keys.
    ///   - shard: On a cluster, returns the name of a shard channel in a slot of this server (`SSUBSCRIBE`, Redis 7).
    ///     Its messages are not forwarded to all nodes.
    ///   - onEvent: Called with events, on the event loop.
    package init(
        _ connector: Connector,
        channel: String,
        tracksKeys: Bool = false,
        shard: (@Sendable () -> String?)? = nil,
        onEvent: @escaping @Sendable (Event) -> Void
    ) {
        self.channel = channel
        self.shard = shard
        self.tracksKeys = tracksKeys
        self.connection = RedisConnection(connector)
        self.onEvent = onEvent
        self.connection.attach(self)
    }

    /// The status if it is known without waiting; otherwise `nil`.
    package var finalStatus: Status? {
        self.state.withLock { $0.isListening ? .listening : $0.isForbidden ? .forbidden : nil }
    }

    /// The reason why the server refused the subscription; `nil` if it gave none.
    package var refusal: RedisErrorLine? { self.state.withLock { $0.refusal } }

    /// The refusal, if it is an outage and not a setting of the server.
    package var passingRefusal: LockError? { self.refusal.flatMap { $0.error.isPassing ? $0.error : nil } }

    /// The channel to which servers should send messages.
    var messages: String { self.state.withLock { $0.sharded } ?? self.channel }

    /// Whether the subscription was started.
    var isStarted: Bool { self.state.withLock { $0.isWanted } }

    /// The client id of this connection, to which the server can report changed keys; `nil` if it cannot.
    package var tracker: Int64? { self.state.withLock { $0.isListening && $0.hearsOfKeys ? $0.number : nil } }

    /// Records that the server does not track keys, until the next connection.
    package func giveUpTracking() { self.state.withLock { $0.hearsOfKeys = false } }

    /// Starts the subscription, which continues until it is closed.
    ///
    /// Can be called on any thread.
    package func start() {
        let isNew = self.state.withLock { state in
            defer { state.isWanted = true }
            return !state.isWanted
        }
        if isNew { self.connection.loop.execute { self.connection.open() } }
    }

    /// Waits until the subscription is confirmed or refused, or until the deadline.
    @concurrent
    package func status(by deadline: NIODeadline) async -> Status {
        await withCheckedContinuation { continuation in
            self.status(by: deadline) { continuation.resume(returning: $0) }
        }
    }

    /// Calls a handler when the subscription is confirmed or refused, at the latest at the deadline, on any thread.
    package func status(by deadline: NIODeadline, done: @escaping @Sendable (Status) -> Void) {
        self.start()
        let answer: Status? = self.state.withLock { state in
            if state.isListening { return .listening }
            if state.isForbidden { return .forbidden }
            if state.isClosed { return .late }
            let number = state.nextWaiter
            state.nextWaiter += 1
            state.waiters[number] = done
            self.connection.loop.scheduleTask(deadline: deadline) {
                self.state.withLock { $0.waiters.removeValue(forKey: number) }?(.late)
            }
            return nil
        }
        if let answer { done(answer) }
    }

    /// Closes the connection if it leads to another server than the master.
    func startAnew(unlessAt master: RedisAddress) {
        self.connection.loop.execute { self.connection.startAnew(unlessAt: master) }
    }

    /// Closes the subscription permanently.
    package func close() {
        self.connection.close()
        self.answer(.late) { state in
            state.isWanted = false
            state.isClosed = true
        }
    }

    private func answer(_ status: Status, changing change: (inout State) -> Void) {
        let waiters = self.state.withLock { state in
            change(&state)
            defer { state.waiters = [:] }
            return state.waiters
        }
        for waiter in waiters.values { waiter(status) }
    }

    private func send(_ command: [String]) {
        var encoder = CommandEncoder(ByteBuffer())
        encoder.command(command)
        guard let channel = self.connection.channel else { return }
        NetworkMeter.redis.sent(bytes: encoder.buffer.readableBytes)
        channel.writeAndFlush(encoder.buffer, promise: nil)
    }

    private func beat(_ epoch: Int) {
        let isDead = self.state.withLock { state -> Bool? in
            guard state.isListening, state.epoch == epoch else { return nil }
            defer {
                state.isPingDue = !state.hasHeard
                state.hasHeard = false
            }
            return state.isPingDue && !state.hasHeard
        }
        switch isDead {
        case .none: return
        case .some(true): self.connection.reset(.silent)
        case .some(false):
            self.send(["PING"])
            self.beatLater(epoch)
        }
    }

    private func beatLater(_ epoch: Int) {
        self.connection.loop.scheduleTask(in: Self.heartbeat) { [weak self] in self?.beat(epoch) }
    }

    private func received(_ reply: RedisReply) {
        guard let parts = reply.elements else { return self.receivedAnswer(reply) }
        guard parts.count == 3, case .string(let kind) = parts[0], case .string(let channel) = parts[1] else { return }
        if channel == Array(Self.keyChannel.utf8) {
            if kind == Array("subscribe".utf8) {
                self.state.withLock { ($0.hearsOfKeys, $0.asksKeys) = ($0.number != nil, false) }
            }
            if kind == Array("message".utf8) { self.onEvent(.changed(parts[2].elements?.compactMap(\.text))) }
        } else if kind == Array("message".utf8) || kind == Array("smessage".utf8), case .string(let payload) = parts[2]
        {
            self.onEvent(.message(payload))
        } else if kind == Array("ssubscribe".utf8) {
            self.state.withLock { state in
                state.sharded = String(decoding: channel, as: UTF8.self)
                state.asksShard = false
            }
        } else if kind == Array("sunsubscribe".utf8) {
            // The slot of the shard channel has moved to another node.
            self.state.withLock { $0.sharded = nil }
        } else if kind == Array("subscribe".utf8) {
            let hasMissed = self.state.withLock { $0.wasListening }
            self.answer(.listening) { state in
                state.isListening = true
                state.wasListening = true
                (state.refusal, state.failures) = (nil, 0)
                state.isPingDue = false
                state.hasHeard = true
                state.epoch += 1
            }
            self.connection.worked()
            self.onEvent(hasMissed ? .interrupted : .began)
            self.beatLater(self.state.withLock { $0.epoch })
        }
    }

    private func receivedAnswer(_ reply: RedisReply) {
        let isExpected = self.state.withLock { state in
            if state.asksNumber {
                state.asksNumber = false
                if case .integer(let number) = reply { state.number = number }
                return true
            }
            if state.asksShard {
                // Without the shard channel, all messages arrive on the other one.
                state.asksShard = false
                return true
            }
            // Messages about locks work without key tracking.
            defer { state.asksKeys = false }
            return state.asksKeys
        }
        guard !isExpected, case .error(let line) = reply else { return }
        if self.state.withLock({ $0.isListening }) { return }
        self.refused(RedisErrorLine(line))
    }

    /// Handles an error reply to the subscription.
    private func refused(_ line: RedisErrorLine) {
        // The error may be temporary, so reconnect and try again.
        guard line.retry == .never else { return self.connection.reset(.silent) }
        self.state.withLock { $0.refusal = line }
        self.giveUp()
    }

    /// Reports that there will be no messages, so that callers poll, and tries again later.
    private func giveUp() {
        let isKnown = self.state.withLock { $0.isForbidden }
        self.answer(.forbidden) { $0.isForbidden = true }
        // Each channel is refused separately, but one retry is enough.
        guard !isKnown else { return }
        let pause = self.passingRefusal == nil ? Self.refusalPause : Self.passingRefusalPause
        self.connection.loop.scheduleTask(in: pause) { [weak self] in self?.askAgain() }
    }

    private func askAgain() {
        self.state.withLock { $0.isForbidden = false }
        if self.connection.channel != nil { self.subscribe() } else { self.connection.open() }
    }

    /// Subscribes to the channels, and reconnects if the server does not reply.
    private func subscribe() {
        let epoch = self.state.withLock { state in
            state.isAsking = true
            state.epoch += 1
            return state.epoch
        }
        if self.tracksKeys {
            self.state.withLock { state in
                state.number = nil
                state.hearsOfKeys = false
                state.asksNumber = true
                state.asksKeys = true
            }
            // After `SUBSCRIBE`, the server would refuse this command.
            self.send(["CLIENT", "ID"])
        }
        self.state.withLock { $0.sharded = nil }
        self.askShard()
        // Subscribe to this channel first, so that the state of key tracking is known when the other one is confirmed.
        if self.tracksKeys { self.send(["SUBSCRIBE", Self.keyChannel]) }
        self.send(["SUBSCRIBE", self.channel])
        self.connection.loop.scheduleTask(in: Self.heartbeat) { [weak self] in
            guard let self else { return }
            let isUnanswered = self.state.withLock { $0.epoch == epoch && !$0.isListening && !$0.isForbidden }
            if isUnanswered { self.connection.reset(.silent) }
        }
    }

    private func askShard() {
        guard let name = self.shard?() else { return }
        self.state.withLock { $0.asksShard = true }
        self.send(["SSUBSCRIBE", name])
    }

    /// Subscribes to the shard channel if this was not possible before, because the server may have received slots.
    ///
    /// Can be called on any thread.
    func joinShard() {
        self.connection.loop.execute {
            if self.state.withLock({ $0.isListening && $0.sharded == nil && !$0.asksShard }) { self.askShard() }
        }
    }

    // MARK: - RedisConnectionDelegate

    var wantsConnection: Bool { self.state.withLock { $0.isWanted && !$0.isForbidden } }

    func connectionOpened() { self.subscribe() }

    func connectionReceived(_ replies: [RedisReply]) {
        self.state.withLock { $0.hasHeard = true }
        for reply in replies { self.received(reply) }
    }

    func connectionLost(_ error: LockError, isRefusal: Bool) {
        let (wasListening, isHopeless) = self.state.withLock { state in
            defer {
                (state.isListening, state.sharded, state.asksShard) = (false, nil, false)
                (state.asksKeys, state.asksNumber, state.isAsking) = (false, false, false)
            }
            if state.isAsking, !state.isListening { state.failures += 1 }
            return (state.isListening, state.failures >= Self.toleratedFailures)
        }
        if isHopeless { self.giveUp() }
        if isRefusal { self.answer(.refused) { _ in } }
        if wasListening { self.onEvent(.lost) }
    }
}
