// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import NIOCore
import Synchronization

/// A pipelined connection for commands, shared by any number of callers.
///
/// Commands that arrive while the event loop is busy or asleep are sent with one write. The replies of one read are
/// matched to their commands under one lock. The connection opens at the first command, and reconnects while commands
/// wait. A caller that finds the connection idle writes its command itself (``DirectWriter``), and with a ``ReplyPoller``
/// also reads the reply.
package final class CommandConnection: RedisConnectionDelegate {
    /// The reply to a command, or the error if there is none.
    package typealias Outcome = Result<RedisReply, LockError>

    /// The maximum duration of polling for a reply: about as long as a processor needs to sleep and wake up.
    private static let longestAttention: TimeAmount = .microseconds(50)

    private let configuration: RedisConfiguration
    private let connection: RedisConnection
    private let inbox: Mutex<CommandInbox<ReplyPromise>>
    /// The commands that were sent or are ready to be sent; used on the event loop, except when the connection is
    /// closed.
    private let pending: Mutex<PendingCommands<ReplyPromise>>
    private let failsFast: Bool
    /// How long to poll for a reply before the thread sleeps; see ``awaitAwake(until:)``.
    private let attention: TimeAmount?
    private let poller: ReplyPoller?
    private let writer = DirectWriter()
    /// Whether this server has all keys, and the callers that wait for the answer.
    private let keyspace = Mutex(Keyspace())
    /// The promises of callers that wait for the connection.
    private let openings = Mutex<[ObjectIdentifier: EventLoopPromise<Void>]>([:])
    /// The clock of the connected server; `nil` until a command has needed it.
    let serverClock = Mutex<ServerClockReading?>(nil)
    let sentScripts = SentScripts()
    private let isAwake = Atomic(false)
    private let hasAnswered = Atomic(false)
    private let wasOpen = Atomic(false)
    private let onOpen: @Sendable () -> Void
    private let onLoss: @Sendable () -> Void

    /// Creates a connection, which opens at its first use.
    ///
    /// - Parameters:
    ///   - connector: The address and options of the server.
    ///   - failsFast: Whether commands fail at once while the server is known to be down. The connection then
    ///     reconnects even if no command waits.
    ///   - poller: Lets callers poll for their replies; `nil` if they must not.
    ///   - onOpen: Called on the event loop when the connection is ready.
    ///   - onLoss: Called on the event loop when a ready connection is lost, and with it all state that the server kept
    ///     for it.
    package init(
        _ connector: Connector,
        failsFast: Bool = false,
        poller: ReplyPoller? = nil,
        onOpen: @escaping @Sendable () -> Void = {},
        onLoss: @escaping @Sendable () -> Void = {}
    ) {
        self.configuration = connector.configuration
        self.failsFast = failsFast
        self.attention = connector.configuration.offersExecutor && System.coreCount > 1 ? Self.longestAttention : nil
        self.poller = poller
        self.onOpen = onOpen
        self.onLoss = onLoss
        self.connection = RedisConnection(connector)
        self.inbox = Mutex(CommandInbox(capacity: connector.configuration.maximumPending))
        self.pending = Mutex(PendingCommands(measuring: connector.configuration.statistics != nil))
        self.pending.withLock { $0.joinsCalls = false }
        self.connection.attach(self)
        connector.group?.add(commands: self)
    }

    /// The configured address of the server.
    package var address: RedisAddress { RedisAddress(host: self.configuration.host, port: self.configuration.port) }

    /// The address of the master that Sentinels reported last, if they are used.
    var found: RedisAddress? { self.connection.found }

    /// The address that the connection leads to, if Sentinels reported it.
    var target: RedisAddress? { self.connection.target }

    /// Asks the Sentinels, if they are used.
    var sentinels: SentinelClient? { self.connection.sentinels }

    /// The error for commands that were not sent because there is no connection.
    var unsent: LockError { self.connection.unsent }

    /// Whether commands can be sent now.
    package var isReady: Bool { self.connection.channel != nil }

    /// Whether the last attempt to connect has failed.
    var isUnreachable: Bool { self.connection.isUnreachable }

    /// Whether the last connected server reported that it is neither a node of a cluster nor a proxy.
    package var isStandalone: Bool { self.connection.isStandalone }

    /// A number that differs for each time that the connection is opened; `nil` if it is not ready.
    package var session: Int? { self.connection.session }

    /// The event loop of the connection.
    package var loop: any EventLoop { self.connection.loop }

    /// The known uptime of the connected server; `nil` while there is no connection.
    package var uptime: ServerUptime? { self.connection.uptime }

    /// The known uptime of the last connected server.
    package var lastUptime: ServerUptime? { self.connection.lastUptime }

    /// What the last connected server has reported about its run.
    package var report: ServerUptime.Report { self.connection.report }

    /// Waits until commands can be sent, without sending one.
    ///
    /// - Parameter deadline: When to stop waiting. Cancellation ends the wait too.
    /// - Throws: ``LockError`` with the reason why there is no connection.
    func awaitOpening(by deadline: NIODeadline) async throws(LockError) {
        guard !self.isReady else { return }
        if let outage = self.outage { throw outage }
        let opening = self.loop.makePromise(of: Void.self)
        let key = ObjectIdentifier(opening.futureResult)
        self.openings.withLock { $0[key] = opening }
        let end = { @Sendable in
            self.openings.withLock { $0.removeValue(forKey: key) }?.fail(self.unsent)
            return
        }
        self.loop.scheduleTask(deadline: deadline, end)
        self.loop.execute { if self.isReady { self.endOpenings() } else { self.connection.open() } }
        do {
            try await withTaskCancellationHandler {
                try await opening.futureResult.get()
            } onCancel: {
                end()
            }
        } catch {
            throw error as? LockError ?? self.unsent
        }
    }

    /// Resumes the callers that wait for the connection, with the reason if there will be none.
    private func endOpenings(with error: LockError? = nil) {
        let openings = self.openings.withLock { openings in
            defer { openings = [:] }
            return openings.values
        }
        for opening in openings { if let error { opening.fail(error) } else { opening.succeed() } }
    }

    /// Sends one command and waits for its reply until the deadline.
    ///
    /// Cancellation does not interrupt the call, because an unread reply could be a grant that nobody releases.
    ///
    /// - Parameters:
    ///   - request: The command.
    ///   - deadline: The time limit. If the command has been sent, a missing reply closes the connection.
    /// - Returns: The reply, which can be an error reply, or the error if there is none.
    @concurrent
    package func send(_ request: CommandRequest, by deadline: NIODeadline) async -> Outcome {
        if let outage = self.outage { return .failure(outage) }
        // Each promise is either in the inbox or among the pending commands, and is removed exactly when it is resumed.
        return unsafe await withUnsafeContinuation { continuation in
            self.submit(request, for: unsafe ReplyPromise(continuation), by: deadline, mayPoll: true)
        }
    }

    /// Sends several commands on one connection, with no other commands in between, and waits for all replies.
    ///
    /// - Parameters:
    ///   - commands: The commands, at least one.
    ///   - deadline: The time limit; see ``send(_:by:)``.
    /// - Returns: A reply for each command.
    @concurrent
    package func send(all commands: [CommandRequest], by deadline: NIODeadline) async -> [Outcome] {
        await withCheckedContinuation { continuation in
            self.submit(all: commands, by: deadline, mayPoll: true) { continuation.resume(returning: $0) }
        }
    }

    /// Sends several commands as ``send(all:by:)``, and passes the replies to a handler.
    ///
    /// - Parameters:
    ///   - commands: The commands, at least one.
    ///   - deadline: The time limit; see ``send(_:by:)``.
    ///   - mayPoll: Whether this thread may poll for the replies, because its task has nothing else to do.
    ///   - done: Called once with a reply for each command, on any thread; must not block.
    func submit(
        all commands: [CommandRequest],
        by deadline: NIODeadline,
        mayPoll: Bool = false,
        done: @escaping @Sendable ([Outcome]) -> Void
    ) {
        if let outage = self.outage { return done(commands.map { _ in .failure(outage) }) }
        let answers = Answers(count: commands.count, done: done)
        let queued = commands.indices.map { index in
            CommandInbox.QueuedCommand(commands[index], for: ReplyPromise { answers.put($0, at: index) }, by: deadline)
        }
        // Add all commands or none, because the first one can change the meaning of the others.
        self.settle(queued, as: self.inbox.withLock { $0.put(queued) }, mayPoll: mayPoll)
    }

    /// Collects the results of several commands, which can arrive in any order if the connection is closed meanwhile.
    private final class Answers: Sendable {
        private struct State {
            var outcomes: [Outcome]
            var missing: Int
        }

        private let state: Mutex<State>
        private let done: @Sendable ([Outcome]) -> Void

        init(count: Int, done: @escaping @Sendable ([Outcome]) -> Void) {
            self.state = Mutex(State(outcomes: Array(repeating: .success(.null), count: count), missing: count))
            self.done = done
        }

        func put(_ outcome: Outcome, at index: Int) {
            let all = self.state.withLock { state -> [Outcome]? in
                state.outcomes[index] = outcome
                state.missing -= 1
                return state.missing == 0 ? state.outcomes : nil
            }
            if let all { self.done(all) }
        }
    }

    /// Sends one command and passes its reply to a handler.
    ///
    /// - Parameters:
    ///   - request: The command.
    ///   - deadline: The time limit; see ``send(_:by:)``.
    ///   - done: Called once with the reply, which can be an error reply, or the error if there is none. It is called
    ///     on any thread and must not block.
    package func submit(
        _ request: CommandRequest,
        by deadline: NIODeadline,
        done: @escaping @Sendable (Outcome) -> Void
    ) {
        if let outage = self.outage { return done(.failure(outage)) }
        self.submit(request, for: ReplyPromise(done), by: deadline, mayPoll: false)
    }

    /// The reason why no command can succeed at the moment.
    var outage: LockError? { self.connection.refusal ?? (self.failsFast ? self.connection.outage : nil) }

    private func submit(_ request: CommandRequest, for promise: ReplyPromise, by deadline: NIODeadline, mayPoll: Bool) {
        let command = CollectionOfOne(CommandInbox.QueuedCommand(request, for: promise, by: deadline))
        self.settle(command, as: self.inbox.withLock { $0.put(command) }, mayPoll: mayPoll)
    }

    /// Performs the next step for commands that were added to the inbox.
    private func settle(
        _ queued: some Collection<CommandInbox<ReplyPromise>.QueuedCommand>,
        as submission: CommandInbox<ReplyPromise>.Submission,
        mayPoll: Bool
    ) {
        switch submission {
        case .queued: break
        case .scheduleBatch:
            if mayPoll, self.poller?.exchange(on: self) == true || self.writeDirectly() { return }
            self.connection.loop.execute { self.flush() }
        // Callers on other threads leave the write to the event loop, which is already awake.
        case .batchIsFull: if self.connection.loop.inEventLoop { self.flush() }
        case .full:
            let limit = self.configuration.maximumPending
            let error = LockError(.limitReached, "\(limit) commands wait for Redis already; nothing was sent")
            for command in queued { command.promise.resume(.failure(error)) }
        case .closed: for command in queued { command.promise.resume(.failure(Self.closed)) }
        }
    }

    /// Writes the commands in the inbox on this thread, if the connection is idle and its event loop reads.
    ///
    /// - Returns: Whether the event loop has nothing to write.
    private func writeDirectly() -> Bool {
        // Tasks on the event loop wake nobody, and their commands of one turn share a write.
        guard !self.connection.loop.inEventLoop else { return false }
        let (batch, needsLoop) = self.writer.write {
            self.poller?.hasLoan != true && self.awaited == 0 ? self.takeBatch(isConnected: true) : nil
        }
        if let batch { self.conclude(batch) }
        return !needsLoop
    }

    private static let closed = LockError(.notRunning, "the Redis store is closed; nothing was sent")

    /// Closes the connection and opens a new one; pending commands fail.
    ///
    /// - Parameter time: If the connection was opened after this time, the call has no effect.
    package func startAnew(ifOpenedBefore time: NIODeadline? = nil) {
        self.connection.loop.execute { self.connection.startAnew(ifOpenedBefore: time) }
    }

    /// Closes the connection if it leads to another server than the master.
    func startAnew(unlessAt master: RedisAddress) {
        self.connection.loop.execute { self.connection.startAnew(unlessAt: master) }
    }

    /// Closes the connection permanently; pending commands fail.
    package func close() {
        self.connection.close()
        self.writer.detach(isFinal: true)
        self.poller?.cancel()
        let error = LockError(.storeUnavailable, "the Redis store was closed; the outcome is unknown")
        Self.fail(self.inbox.withLock { $0.close() }, with: error)
        Self.fail(self.pending.withLock { $0.close() }, with: error)
        self.endOpenings(with: Self.closed)
    }

    // MARK: - Sending

    /// The commands of one write, and what remains to be done after it.
    struct Batch {
        /// The bytes to write; `nil` if there are no commands or there is no connection.
        var bytes: ByteBuffer?
        fileprivate var refused: [ReplyPromise] = []
        fileprivate var expired: [ReplyPromise] = []
        /// The deadline for a new timer.
        fileprivate var deadline: NIODeadline?
        fileprivate var couldJoin = false
    }

    /// Sends the commands in the inbox; must run on the event loop.
    private func flush() {
        self.poller?.takeBack()
        let channel = self.connection.channel
        var rest: ByteBuffer?
        let batch = self.writer.excludingCallers { unsent in
            rest = unsent.take()
            return self.takeBatch(isConnected: channel != nil)
        }
        // Write the bytes first. A resumed caller can send more commands, and replies arrive in the order of the
        // pending commands.
        if let channel {
            if let rest { channel.writeAndFlush(rest, promise: nil) }
            if let bytes = batch.bytes {
                channel.writeAndFlush(bytes, promise: nil)
                if let attention = self.attention, !self.isAwake.exchange(true, ordering: .relaxed) {
                    self.awaitAwake(until: .now() + attention)
                }
            }
        } else if let refusal = self.connection.refusal {
            self.fail(self.pending.withLock { $0.failAll() }, with: refusal)
        } else {
            self.connection.open()
        }
        self.conclude(batch)
    }

    /// Moves the commands in the inbox to the pending ones, and marks them as sent if there is a connection.
    func takeBatch(isConnected: Bool) -> Batch {
        let now = NIODeadline.now()
        let queued = self.inbox.withLock { $0.take() }
        return self.pending.withLock { pending in
            var batch = Batch()
            for command in queued where !pending.add(command.request, for: command.promise, by: command.deadline) {
                batch.refused.append(command.promise)
            }
            if isConnected {
                // These commands would time out after they were sent, and close the connection.
                batch.expired = pending.expireUnsent(at: now)
                batch.couldJoin = pending.couldJoin
                batch.bytes = pending.takeBatch(at: now)
            }
            batch.deadline = pending.deadlineToWatch()
            return batch
        }
    }

    /// Fails the commands that could not be sent with a batch, and watches the deadlines of the others.
    func conclude(_ batch: Batch) {
        if let bytes = batch.bytes { NetworkMeter.redis.sent(bytes: bytes.readableBytes) }
        if !batch.refused.isEmpty { self.fail(batch.refused, with: Self.closed) }
        if !batch.expired.isEmpty { self.fail(batch.expired, with: self.connection.unsent) }
        self.setTimer(batch.deadline)
        if batch.couldJoin { self.findKeys(by: .now() + .nanoseconds(self.configuration.timeout.nanoseconds)) { _ in } }
    }

    /// Keeps the event loop awake for a moment while replies are expected.
    ///
    /// This helps only if callers run on the event loop, because other threads must be woken anyway. The loop polls its
    /// sockets between two tasks, so a task that schedules itself again is sufficient.
    private func awaitAwake(until end: NIODeadline) {
        self.connection.loop.execute {
            if self.awaited > 0, NIODeadline.now() < end {
                self.awaitAwake(until: end)
            } else {
                self.isAwake.store(false, ordering: .relaxed)
            }
        }
    }

    private func setTimer(_ deadline: NIODeadline?) {
        guard let deadline else { return }
        self.connection.loop.scheduleTask(deadline: deadline) { self.checkDeadlines(deadline) }
    }

    private func checkDeadlines(_ fired: NIODeadline) {
        let now = NIODeadline.now()
        let (expired, isOverdue) = self.pending.withLock { pending in
            (pending.expireUnsent(at: now), pending.isOverdue(at: now))
        }
        if !expired.isEmpty { self.fail(expired, with: self.connection.unsent) }
        if isOverdue { self.connection.reset(.silent) }
        self.setTimer(self.pending.withLock { $0.watchAfter(fired) })
    }

    /// Fails commands that were already taken out of the inbox.
    private func fail(_ promises: [ReplyPromise], with error: LockError) {
        self.inbox.withLock { $0.settled(promises.count) }
        Self.fail(promises, with: error)
    }

    private static func fail(_ promises: [ReplyPromise], with error: LockError) {
        for promise in promises { promise.resume(.failure(error)) }
    }

    // MARK: - Receiving

    /// Replies and the callers that they belong to.
    struct Delivery {
        fileprivate let replies: [RedisReply]
        fileprivate let recipients: [PendingCommands<ReplyPromise>.Recipient]

        /// Passes each caller its reply.
        func resumeCallers() {
            for index in self.recipients.indices {
                switch self.recipients[index] {
                case .one(let promise): promise.resume(self.replies[index].outcome)
                case .several(let promises): Self.share(self.replies[index], among: promises)
                }
            }
        }

        /// Passes each caller its element of a reply, or all callers the same error.
        private static func share(_ reply: RedisReply, among promises: [ReplyPromise]) {
            if let elements = reply.elements, elements.count == promises.count {
                for index in promises.indices { promises[index].resume(.success(elements[index])) }
            } else {
                var all = RedisReply.null
                if case .error = reply { all = reply }
                for promise in promises { promise.resume(all.outcome) }
            }
        }
    }

    /// The number of expected replies.
    var awaited: Int { self.pending.withLock { $0.awaited } }

    /// The channel, if it is ready and no command waits.
    var idleChannel: (any Channel)? { self.isIdle ? self.connection.channel : nil }

    private var isIdle: Bool {
        self.pending.withLock { $0.awaited == 0 && !$0.hasUnsent } && !self.inbox.withLock { $0.hasCommands }
    }

    /// Removes the commands that replies belong to; `nil` if there are more replies than commands.
    func match(_ replies: [RedisReply]) -> Delivery? {
        guard let recipients = self.pending.withLock({ $0.answered(replies.count) }) else { return nil }
        NetworkMeter.redis.answered(commands: replies.count)
        if let statistics = self.configuration.statistics {
            let commands = self.pending.withLock { $0.takeMeasured(replies.count) }
            statistics.count(zip(commands, replies).lazy.map { (command: $0, reply: $1) }, at: .now())
        }
        self.inbox.withLock { $0.settled(recipients.reduce(0) { $0 + $1.count }) }
        return Delivery(replies: replies, recipients: recipients)
    }

    // MARK: - Several locks in one command

    private struct Keyspace {
        var finding = KeyspaceProbe.Finding.unknown
        /// When to probe again after the server could not answer.
        var nextProbe = NIODeadline.distantPast
        /// Callers that wait for the answer; `nil` while no probe is running.
        var waiting: [@Sendable (Bool) -> Void]?
    }

    /// The pause before another probe.
    private static let probeInterval: TimeAmount = .seconds(1)

    /// Returns whether a single server has all keys, so that one script call can be about several locks.
    ///
    /// Takes one round trip at the first call for each connection.
    ///
    /// - Parameter deadline: The time limit.
    /// - Returns: Whether it has; `false` while this is unknown.
    @concurrent
    func hasAllKeys(by deadline: NIODeadline) async -> Bool {
        await withCheckedContinuation { continuation in
            self.findKeys(by: deadline) { continuation.resume(returning: $0) }
        }
    }

    /// Returns whether keys are known to be on other servers than the one that has answered a `SCAN`.
    @concurrent
    func hasScatteredKeys(by deadline: NIODeadline) async -> Bool {
        guard !self.isStandalone, await !self.hasAllKeys(by: deadline) else { return false }
        return self.keyspace.withLock { $0.finding == .scattered }
    }

    /// Passes the result of ``hasAllKeys(by:)`` to a handler, which is called once, on any thread.
    package func findKeys(by deadline: NIODeadline, done: @escaping @Sendable (Bool) -> Void) {
        enum Step {
            case answer(Bool)
            case probe, join
        }
        let step = self.keyspace.withLock { keyspace -> Step in
            switch keyspace.finding {
            case .together: return .answer(true)
            case .apart, .scattered: return .answer(false)
            case .unknown: break
            }
            if keyspace.waiting != nil {
                keyspace.waiting?.append(done)
                return .join
            }
            guard keyspace.nextProbe <= .now() else { return .answer(false) }
            keyspace.waiting = [done]
            return .probe
        }
        switch step {
        case .answer(let answer): done(answer)
        case .join: break
        case .probe:
            let probe = KeyspaceProbe(prefix: self.configuration.prefix)
            self.submit(all: probe.commands, by: deadline) { outcomes in
                self.connection.loop.execute { self.found(probe.finding(outcomes)) }
            }
        }
    }

    /// Records the result of a probe; must run on the event loop, where connections open and close.
    private func found(_ finding: KeyspaceProbe.Finding) {
        let isReady = self.isReady
        let waiting = self.keyspace.withLock { keyspace in
            // A server that does not describe itself may be a proxy that distributes keys by rules that no probe finds.
            let finding = isReady ? finding == .together && !self.connection.isStandalone ? .apart : finding : .unknown
            keyspace.finding = finding
            keyspace.nextProbe = .now() + Self.probeInterval
            self.pending.withLock { $0.joinsCalls = finding == .together }
            defer { keyspace.waiting = nil }
            return (keyspace.waiting ?? [], finding == .together)
        }
        for done in waiting.0 { done(waiting.1) }
    }

    // MARK: - RedisConnectionDelegate

    var wantsConnection: Bool {
        self.failsFast || self.pending.withLock { $0.hasUnsent } || self.inbox.withLock { $0.hasCommands }
            || self.openings.withLock { !$0.isEmpty }
    }

    func connectionOpened() {
        self.wasOpen.store(true, ordering: .relaxed)
        if self.configuration.tls == nil, let channel = self.connection.channel { self.writer.attach(channel) }
        self.endOpenings()
        self.flush()
        self.onOpen()
    }

    func connectionReceived(_ replies: [RedisReply]) {
        // During a loan, the event loop reads only when the server has closed the connection. A caller may have read the
        // bytes before these.
        guard self.poller?.cancel() != true else { return self.connection.reset(.closedByServer) }
        guard let delivery = self.match(replies) else { return self.connection.reset(.unasked) }
        if !self.hasAnswered.load(ordering: .relaxed) {
            self.hasAnswered.store(true, ordering: .relaxed)
            self.connection.worked()
        }
        guard let poller = self.poller, self.isIdle, poller.becameIdle() else { return delivery.resumeCallers() }
        // After this read, because the channel may be about to read again, and before the callers send more commands.
        self.connection.loop.execute {
            self.writer.excludingCallers { _ in poller.lend(from: self) }
            delivery.resumeCallers()
        }
    }

    func connectionLost(_ error: LockError, isRefusal: Bool) {
        self.writer.detach()
        self.poller?.cancel()
        self.hasAnswered.store(false, ordering: .relaxed)
        // The next connection may lead to another server.
        self.keyspace.withLock { ($0.finding, $0.nextProbe) = (.unknown, .distantPast) }
        self.serverClock.withLock { $0 = nil }
        let promises = self.pending.withLock { pending in
            pending.joinsCalls = false
            return isRefusal || self.failsFast ? pending.failAll() : pending.connectionLost()
        }
        self.fail(promises, with: error)
        if isRefusal || self.failsFast { self.endOpenings(with: error) }
        if self.wasOpen.exchange(false, ordering: .relaxed) { self.onLoss() }
    }
}
