// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import HoldfastSystem
import NIOCore
import Synchronization

/// One of the servers of a majority.
final class QuorumNode: Sendable {
    let configuration: RedisConfiguration
    let client: RedisClient
    let connection: CommandConnection
    let commands: LockCommands
    let subscription: Subscription
    let channel: String
    /// The requests that wait on this server for holders of other libraries.
    let foreignLocks: ForeignLocks
    private let pendingWithdrawals: PendingWithdrawals
    /// The latest time at which the server may have been emptied while it ran.
    private let emptiedBy = Mutex<ContinuousClock.Instant?>(nil)

    /// Requests that could not be withdrawn, with the time after which this is no longer necessary.
    private final class PendingWithdrawals: Sendable {
        private let open = Mutex<[GrantKey: ContinuousClock.Instant]>([:])

        func add(_ key: GrantKey, until end: ContinuousClock.Instant) {
            self.open.withLock { open in
                // A request that is dropped here ends with its lease.
                if open.count >= Limits.rememberedRequests { open = open.filter { $0.value > .now } }
                if open.count < Limits.rememberedRequests { open[key] = end }
            }
        }

        func take() -> [GrantKey: ContinuousClock.Instant] {
            self.open.withLock { open in
                defer { open = [:] }
                return open.filter { $0.value > .now }
            }
        }
    }

    /// The pause before a failed withdrawal is repeated while the server is reachable.
    private static let withdrawalPause: TimeAmount = .milliseconds(100)

    init(
        _ connector: Connector,
        channel: String,
        onEvent: @escaping @Sendable (Subscription.Event) -> Void,
        onChange: @escaping @Sendable (RequestID) -> Void
    ) {
        self.configuration = connector.configuration
        let foreignLocks = ForeignLocks(prefix: connector.configuration.prefix) { [loop = connector.loop] id, pause in
            loop.scheduleTask(in: .nanoseconds(pause.nanoseconds)) { onChange(id) }
        }
        self.foreignLocks = foreignLocks
        let owner = WeakReference<QuorumNode>()
        self.connection = CommandConnection(
            connector,
            failsFast: true,
            onOpen: { owner.value?.withdrawPending() },
            // Tracking ends with the connection that enabled it.
            onLoss: { foreignLocks.askAgain(forKeys: nil) }
        )
        self.client = RedisClient(
            connection: self.connection,
            configuration: connector.configuration,
            isOneOfSeveral: true
        )
        self.commands = LockCommands(prefix: connector.configuration.prefix)
        self.pendingWithdrawals = PendingWithdrawals()
        self.subscription = Subscription(connector, channel: channel, tracksKeys: true) { event in
            switch event {
            case .changed(let keys): foreignLocks.askAgain(forKeys: keys)
            case .interrupted, .rearranged:
                // All waiting requests ask again, which also makes the server track the keys again.
                foreignLocks.forgetAll()
                onEvent(event)
            case .began, .message, .lost: onEvent(event)
            }
        }
        self.channel = channel
        owner.set(self)
    }

    /// `host:port`.
    var address: String { self.configuration.displayAddress }

    /// Sends a command once, without repeating it.
    func run<Reply>(_ command: RedisCommand<Reply>, done: @escaping @Sendable (Result<Reply, LockError>) -> Void) {
        self.connection.run(command, by: self.client.deadline, done: done)
    }

    /// Sends a command for several locks.
    ///
    /// If a proxy or a cluster may have the locks on several servers, it sends a command for each lock.
    ///
    /// - Parameters:
    ///   - items: The items, at least one.
    ///   - command: Returns the command for some of the items, whose reply has an element for each.
    ///   - done: Called with the replies in order, or the first error.
    func run<Item: Sendable, Reply: Sendable>(
        for items: [Item],
        command: @escaping @Sendable ([Item]) -> RedisCommand<[Reply]>,
        done: @escaping @Sendable (Result<[Reply], LockError>) -> Void
    ) {
        guard items.count > 1 else { return self.run(command(items), done: done) }
        self.connection.findKeys(by: self.client.deadline) { isTogether in
            if isTogether { return self.run(command(items), done: done) }
            let answers = Answers<Reply>(count: items.count, done: done)
            for (index, item) in items.enumerated() { self.run(command([item])) { answers.put($0, at: index) } }
        }
    }

    /// Collects the replies to commands for one lock each.
    private final class Answers<Reply: Sendable>: Sendable {
        private let state: Mutex<[Result<[Reply], LockError>?]>
        private let done: @Sendable (Result<[Reply], LockError>) -> Void

        init(count: Int, done: @escaping @Sendable (Result<[Reply], LockError>) -> Void) {
            self.state = Mutex(Array(repeating: nil, count: count))
            self.done = done
        }

        func put(_ answer: Result<[Reply], LockError>, at index: Int) {
            let all = self.state.withLock { answers -> [Result<[Reply], LockError>]? in
                answers[index] = answer
                let there = answers.compactMap(\.self)
                return there.count == answers.count ? there : nil
            }
            guard let all else { return }
            self.done(
                Result { () throws(LockError) in
                    var replies: [Reply] = []
                    for answer in all { replies += try answer.get() }
                    return replies
                }
            )
        }
    }

    /// Acquires the lock on this server, or queues the request.
    ///
    /// Takes one round trip. The first request that has to wait here takes two, because it can rely on messages only
    /// when the node has subscribed to them. Without a subscription, the request is queued and polls.
    func acquire(
        _ request: LockRequest,
        attempt number: Int = 1,
        minimumToken: Int64,
        done: @escaping @Sendable (Result<AcquireReply, LockError>) -> Void
    ) {
        NodeAcquire(node: self, request: request, number: number, minimumToken: minimumToken, done: done).start()
    }

    /// Undoes an attempt of a request on this server; the request stays in the queue.
    ///
    /// Calls `done` even if the server does not reply. If the command arrives there later, the server compares its
    /// attempt number with that of the next attempt.
    func yield(_ request: LockRequest, attempt number: Int, done: @escaping @Sendable () -> Void) {
        let attempt = LockCommands.Attempt(queues: true, channel: self.waitingChannel, number: number, isVote: true)
        self.run(self.commands.yield(request, as: attempt)) { _ in done() }
    }

    /// Withdraws a request; if the server cannot be reached, after the next connect.
    ///
    /// - Parameters:
    ///   - key: The request.
    ///   - time: How long the request may hold the lock on this server.
    ///   - done: Called with the reply or error.
    func withdraw(
        _ key: GrantKey,
        within time: Duration,
        done: @escaping @Sendable (Result<WithdrawReply, LockError>) -> Void = { _ in }
    ) {
        self.withdraw(key, until: .now.advanced(by: time), done: done)
    }

    private func withdraw(
        _ key: GrantKey,
        until end: ContinuousClock.Instant,
        done: @escaping @Sendable (Result<WithdrawReply, LockError>) -> Void
    ) {
        self.foreignLocks.forget(key)
        self.run(self.commands.withdraw(key)) { outcome in
            if case .failure(let error) = outcome { self.withdrawLater(key, until: end, after: error) }
            done(outcome)
        }
    }

    /// Releases a grant; if the server cannot be reached, after the next connect.
    func release(
        _ key: GrantKey,
        within time: Duration,
        done: @escaping @Sendable (Result<ReleaseReply, LockError>) -> Void
    ) {
        let end = ContinuousClock.now.advanced(by: time)
        self.run(self.commands.release(key)) { outcome in
            if case .failure(let error) = outcome { self.withdrawLater(key, until: end, after: error) }
            done(outcome)
        }
    }

    private func withdrawLater(_ key: GrantKey, until end: ContinuousClock.Instant, after error: LockError) {
        self.pendingWithdrawals.add(key, until: end)
        // If the connection is open, no reconnect will trigger the withdrawal.
        guard error.code == .storeUnavailable || error.code == .limitReached, self.connection.isReady else { return }
        self.connection.loop.scheduleTask(in: Self.withdrawalPause) { [weak self] in self?.withdrawPending() }
    }

    /// Withdraws the requests that could not be withdrawn before.
    private func withdrawPending() {
        for (key, end) in self.pendingWithdrawals.take() { self.withdraw(key, until: end) { _ in } }
    }

    /// Changes the mode of a grant.
    func convert(
        _ conversion: Conversion,
        number: Int64,
        done: @escaping @Sendable (Result<LockCommands.Converted, LockError>) -> Void
    ) {
        let waiting: LockCommands.Waiting =
            conversion.contention == .fail ? .none : self.waitingChannel.isEmpty ? .polling : .listening
        self.run(self.commands.convert(conversion, number: number, waiting: waiting), done: done)
    }

    /// The channel for messages to waiting requests; empty while there is no subscription.
    var waitingChannel: String { self.subscription.finalStatus == .listening ? self.channel : "" }

    /// The known time for which the server has kept its data; `nil` while it is not connected.
    var age: ServerUptime? { self.connection.uptime?.startingAgain(at: self.emptiedBy.withLock { $0 }) }

    /// The same at the last connection, also while the server cannot be reached; `nil` before the first one.
    var lastAge: ServerUptime? { self.connection.lastUptime?.startingAgain(at: self.emptiedBy.withLock { $0 }) }

    /// Records that the server was emptied some time ago.
    func noteEmptied(ago time: Duration) {
        let instant = ContinuousClock.now - time
        self.emptiedBy.withLock { $0 = max($0 ?? instant, instant) }
    }

    /// Asks whether the server was emptied, so that the restart guard begins without a request.
    ///
    /// A failure does no harm, because each grant says so too.
    func checkData(done: @escaping @Sendable () -> Void) {
        self.run(self.commands.timeSinceEmptied()) { outcome in
            if let time = try? outcome.get() { self.noteEmptied(ago: time) }
            done()
        }
    }

    /// Reads the server's clock, since 1970.
    func readTime(done: @escaping @Sendable (Result<Duration, LockError>) -> Void) {
        let command = RedisCommand<Duration> { encoder, _ in
            encoder.command(["TIME"])
        } read: { answer throws(LockError) in
            .microseconds(try answer.reply.clock())
        }
        self.run(command, done: done)
    }

    func close() {
        self.connection.close()
        self.subscription.close()
    }
}
