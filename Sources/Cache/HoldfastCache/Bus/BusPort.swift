// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// The connection of this process to the bus: sends its changes, and receives those of others.
final class BusPort: Sendable {
    /// What other processes report.
    enum Update: Sendable {
        /// Changes in one cache.
        case changes([BusMessage.Change], namespace: String)
        /// Messages may have been lost.
        case messagesLost(Loss)
        /// A message of this process has come back.
        case echo([BusMessage.Change], namespace: String)
    }

    /// Which messages may be lost.
    enum Loss: Sendable {
        /// Those after the last one that has arrived.
        case interruption
        /// Any of them.
        case gap
    }

    /// The maximum number of received events that wait to be handled.
    ///
    /// Further ones are dropped and count as lost.
    private static let maximumEvents = 10_000
    /// The maximum number of messages for one round trip; a changed row makes one for each cache.
    private static let maximumBatch = 32

    private struct State {
        var outbox: BusOutbox
        /// Whether a message is being sent.
        var isSending = false
        /// For each cache, the number of removals and invalidations that the bus has accepted.
        var sent: [String: Int] = [:]
        /// Whether a change that is not sent yet was promised to a caller.
        var mustFlush = false
        /// Why the last attempt to send failed.
        var sendError: (any Error)?
        /// Why the bus has ended since it last listened.
        var runError: (any Error)?
        /// Whether the bus has neither listened nor been interrupted yet.
        var isConnecting = true
        /// The tasks that wait until the bus listens.
        var waiters: [Wakeup] = []
        /// The tasks that wait for the next attempt to send.
        var senders: [Wakeup] = []
    }

    let bus: any CacheBus
    private let batching: (any BatchingBus)?
    private let clock: CacheClock
    private let origin: UInt64
    private let keyspace: String
    private let timers: CacheTimers
    private let state: Mutex<State>
    /// Woken when all messages are sent, and after each failure.
    private let progress = Wakeup()
    private let wake = Wakeup()
    private let listening = Atomic<Bool>(false)
    private let hasDropped = Atomic<Bool>(false)

    /// Creates a connection.
    ///
    /// - Parameters:
    ///   - bus: The bus.
    ///   - origin: The number of this process on the bus.
    ///   - tier: The tier whose changes are sent and received; `nil` for those of all tiers.
    ///   - host: Clock and timers of the cache service.
    init(_ bus: any CacheBus, origin: UInt64, about tier: (any CacheTier)?, host: ServiceWithBreaker.Host) {
        self.bus = bus
        self.batching = bus as? any BatchingBus
        self.clock = host.clock
        self.timers = host.timers
        self.origin = origin
        self.keyspace = tier?.keyspace ?? ""
        var outbox = BusOutbox(origin: origin)
        outbox.keyspace = self.keyspace
        self.state = Mutex(State(outbox: outbox))
    }

    /// Whether messages of other processes arrive.
    var isListening: Bool { self.listening.load(ordering: .acquiring) }

    /// Whether the first attempt to connect is in progress, and nothing has failed.
    var isConnecting: Bool { self.state.withLock { $0.isConnecting && $0.sendError == nil } }

    /// Why messages cannot be sent or do not arrive; `nil` if the bus works.
    var error: (any Error)? {
        let (sendError, runError) = self.state.withLock { ($0.sendError, $0.runError) }
        guard !self.isListening else { return sendError }
        return runError ?? sendError ?? CacheError(.tierUnavailable, "the bus is not connected")
    }

    /// Whether an acknowledged change is still unpublished.
    var mustFlush: Bool { self.state.withLock { $0.mustFlush } }

    /// The number of removals and invalidations of a cache that were ever queued, and of those that are sent, in order.
    func removalCounts(of namespace: String) -> (queued: Int, sent: Int) {
        self.state.withLock { ($0.outbox.removalCounts(of: namespace).added, $0.sent[namespace] ?? 0) }
    }

    /// Queues a change for the other processes.
    func publish(_ change: BusMessage.Change, in namespace: String) {
        self.state.withLock { state in
            state.outbox.add(change, in: namespace)
            if change.isPromised { state.mustFlush = true }
        }
        self.wake.wake(.signal)
    }

    /// Sends and receives until the task is cancelled.
    ///
    /// - Parameter onUpdate: Called for each update, one after the other.
    func run(_ onUpdate: @escaping @Sendable (Update) -> Void) async {
        let (events, input) = AsyncStream<CacheBusEvent>.makeStream(
            bufferingPolicy: .bufferingOldest(Self.maximumEvents)
        )
        let receive: @Sendable (CacheBusEvent) -> Void = { event in
            if case .interrupted = event { self.listening.store(false, ordering: .relaxed) }
            if case .dropped = input.yield(event) { self.hasDropped.store(true, ordering: .relaxed) }
        }
        let subscription = self.bus.subscribe(receive)
        defer {
            subscription.cancel()
            input.finish()
            self.listening.store(false, ordering: .relaxed)
            self.wakeSenders()
        }
        await withDiscardingTaskGroup { group in
            group.addTask { await self.send() }
            group.addTask { await self.listen(events, onUpdate: onUpdate) }
            await self.clock.keepRunning(self.bus.run) { error in
                receive(.interrupted)
                self.state.withLock { $0.runError = error }
            }
        }
    }

    /// Waits until messages arrive, for a limited time or until the task is cancelled.
    func awaitListening(for limit: Duration) async {
        let event = Wakeup()
        self.state.withLock { $0.waiters.append(event) }
        defer { self.state.withLock { $0.waiters.removeAll { $0 === event } } }
        guard !self.isListening else { return }
        _ = await event.wait(until: self.clock.instant(of: self.clock.now.after(limit)), on: self.clock.sleeper)
    }

    /// Waits until the removals of a cache that are queued now are sent, unless the bus fails or a time passes.
    ///
    /// - Returns: `false` if the wait has ended early, although the bus is not known to be down.
    func awaitRemovals(of namespace: String, for limit: Duration) async -> Bool {
        let queued = self.removalCounts(of: namespace).queued
        let end = self.clock.now.after(limit)
        while self.isListening || self.isConnecting {
            let event = Wakeup()
            var isRunning = false
            let mustWait = self.state.withLock { state in
                guard state.sendError == nil, state.sent[namespace] ?? 0 < queued else { return false }
                state.senders.append(event)
                isRunning = self.isListening
                return true
            }
            guard mustWait else { break }
            // The timers of the service cost far less than a sleep, but fire only while it runs.
            let reasons =
                isRunning
                ? await self.timers.wait(for: event, until: end)
                : await event.wait(until: self.clock.instant(of: end), on: self.clock.sleeper)
            if reasons == .signal { continue }
            self.state.withLock { $0.senders.removeAll { $0 === event } }
            return false
        }
        return true
    }

    private func wakeSenders() {
        for event in self.state.withLock({ exchange(&$0.senders, with: []) }) { event.wake(.signal) }
    }

    /// Waits until all messages are sent, or until a time.
    ///
    /// A bus that fails is waited for only if a change was promised to a caller.
    func drained(by time: Int64) async {
        await self.timers.wait(for: self.progress, until: time) {
            self.state.withLock { $0.mustFlush || $0.sendError == nil && ($0.isSending || !$0.outbox.isEmpty) }
        }
    }

    private func send() async {
        while !Task.isCancelled {
            let messages = self.state.withLock { state in
                let messages = state.outbox.next(atMost: self.batching == nil ? 1 : Self.maximumBatch)
                state.isSending = !messages.isEmpty
                if messages.isEmpty { state.mustFlush = false }
                return messages
            }
            if !messages.isEmpty {
                await self.send(messages)
                self.wakeSenders()
            } else {
                self.progress.wake(.signal)
                _ = await self.wake.wait()
            }
        }
    }

    /// Sends messages until the bus has them; receivers ignore a message that they have already.
    private func send(_ messages: [BusMessage]) async {
        try? await CacheLimits.pausesOfRecovery.retrying(sleep: self.clock.sleep) {
            do {
                if let bus = self.batching {
                    try await bus.publish(all: messages.map(\.encoded))
                } else {
                    for message in messages { try await self.bus.publish(message.encoded) }
                }
                self.state.withLock { state in
                    state.sendError = nil
                    for cache in messages.map(\.namespace) {
                        state.sent[cache] = state.outbox.removalCounts(of: cache).removed
                    }
                }
            } catch  where !Task.isCancelled {
                self.state.withLock { $0.sendError = error }
                self.progress.wake(.signal)
                self.wakeSenders()
                throw error
            }
        }
    }

    private func listen(_ events: AsyncStream<CacheBusEvent>, onUpdate: @Sendable (Update) -> Void) async {
        var sequences = BusSequences()
        for await event in events {
            if self.hasDropped.exchange(false, ordering: .relaxed) { onUpdate(.messagesLost(.gap)) }
            switch event {
            case .listening:
                onUpdate(.messagesLost(.interruption))
                self.state.withLock { $0.runError = nil }
                // From now on entries in memory are served without a check, so readers must see the update first.
                self.listening.store(true, ordering: .releasing)
                self.state.withLock { $0.isConnecting = false }
                for waiter in self.state.withLock({ $0.waiters }) { waiter.wake(.signal) }
            case .interrupted:
                self.listening.store(false, ordering: .relaxed)
                self.state.withLock { $0.isConnecting = false }
                self.wakeSenders()
                onUpdate(.messagesLost(.interruption))
            case .message(let bytes):
                guard let message = BusMessage(bytes) else {
                    onUpdate(.messagesLost(.gap))
                    continue
                }
                guard message.concerns(self.keyspace) else { continue }
                guard message.origin != self.origin else {
                    onUpdate(.echo(message.changes, namespace: message.namespace))
                    continue
                }
                // All announcements of operators have the same sender and number.
                guard message.namespace != BusMessage.reportNamespace else {
                    onUpdate(.changes([], namespace: message.namespace))
                    continue
                }
                let verdict = sequences.take(origin: message.origin, sequence: message.sequence)
                if verdict == .repeated { continue }
                onUpdate(.changes(message.changes, namespace: message.namespace))
                if verdict == .gap || message.changes.contains(.unknown) { onUpdate(.messagesLost(.gap)) }
            }
        }
    }
}
