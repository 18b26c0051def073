// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import NIOCore
import Synchronization

/// Sends commands to one server, to the master that Sentinels report, or to the nodes of a cluster.
///
/// If a command fails and may be repeated, the client sends it again until the configured timeout ends.
package final class RedisClient: Sendable {
    /// The reply to a command that succeeded.
    package struct Answer: Sendable {
        /// The reply, never an error reply.
        package let reply: RedisReply
        /// Whether an earlier copy of the command may have taken effect.
        package let isRepeat: Bool
        /// How many replicas confirmed the command, if it asked for confirmations.
        package let confirmations: Int
        /// The receipt of a command that too few replicas confirmed.
        package fileprivate(set) var unconfirmed: ReplicationReceipt?
        /// The id of the run of the server that has answered an expiring command; `nil` if it does not tell.
        package fileprivate(set) var server: String?

        /// Creates an answer.
        package init(reply: RedisReply, isRepeat: Bool, confirmations: Int = 0) {
            (self.reply, self.isRepeat, self.confirmations) = (reply, isRepeat, confirmations)
        }
    }

    /// The node of a cluster that a command is for; it has no effect with a single server.
    package enum Destination: Sendable {
        /// Any master.
        case any
        /// The master that has the keys of a script call.
        case keys(any ScriptKeys)
        /// The master that has a slot, for one script call about several keys.
        ///
        /// While the slot migrates, the call fails, because the keys can be on different nodes.
        case severalKeys(in: RedisSlot)
        /// The master that has a slot.
        case slot(RedisSlot)
        /// A certain master.
        case master(RedisMaster)
        /// The master at which this process publishes.
        case publisher

        /// The slot of the keys, if the node depends on keys.
        fileprivate var slot: RedisSlot? {
            switch self {
            case .any, .master, .publisher: nil
            case .keys(let keys): keys.slot
            case .slot(let slot), .severalKeys(let slot): slot
            }
        }
    }

    /// The content of a command, which may be sent more than once.
    package enum Request: Sendable {
        /// A command that a closure writes.
        ///
        /// The flag tells whether the server is expected to know a script by its hash.
        case command(@Sendable (inout CommandEncoder, Bool) -> Void)
        /// A call of a script.
        case call(ScriptCall)

        /// Returns the command in the form for one attempt on one server.
        func encoded(as form: ScriptForm, keys encoding: KeyEncoding = .stable, isAlone: Bool = false) -> CommandRequest
        {
            let isKnown = if case .hash = form { true } else { false }
            if case .call(let call) = self, call.isBatchable, !isAlone, isKnown { return .call(call) }
            return .command { encoder in
                encoder.keyEncoding = encoding
                encoder.lostScripts = form
                switch self {
                case .command(let write): write(&encoder, isKnown)
                case .call(let call): call.encode(&encoder, isKnown: isKnown)
                }
                encoder.keyEncoding = .stable
            }
        }
    }

    enum Servers: Sendable {
        case one(CommandConnection, ConfirmingConnection?)
        case cluster(RedisCluster)
    }

    /// The addresses and options of the servers.
    package let configuration: RedisConfiguration
    private let loop: any EventLoop
    let servers: Servers
    private let isOneOfSeveral: Bool

    /// Creates a client of one server.
    ///
    /// - Parameters:
    ///   - connection: The connection.
    ///   - configuration: The address and options of the server.
    ///   - isOneOfSeveral: Whether other servers can replace this one, so that a command is sent only once.
    package init(connection: CommandConnection, configuration: RedisConfiguration, isOneOfSeveral: Bool = false) {
        self.configuration = configuration
        self.loop = connection.loop
        self.servers = .one(connection, nil)
        self.isOneOfSeveral = isOneOfSeveral
    }

    /// Creates a client of a master.
    init(master: RedisMaster, configuration: RedisConfiguration) {
        self.configuration = configuration
        self.loop = master.connection.loop
        self.servers = .one(master.connection, master.confirming)
        self.isOneOfSeveral = false
    }

    /// Creates a client of a cluster.
    init(cluster: RedisCluster, configuration: RedisConfiguration, loop: any EventLoop) {
        self.configuration = configuration
        self.loop = loop
        self.servers = .cluster(cluster)
        self.isOneOfSeveral = false
    }

    /// The time limit of a call that starts now.
    package var deadline: NIODeadline { .now() + .nanoseconds(self.configuration.timeout.nanoseconds) }

    /// Waits until the server is connected, without sending a command.
    ///
    /// Ends early if the task is cancelled. On a cluster, it does not wait, because the node depends on the command.
    ///
    /// - Parameter limit: How long to wait, at most the configured timeout.
    /// - Throws: ``LockError`` with the reason why there is no connection.
    package func awaitConnection(within limit: Duration) async throws(LockError) {
        guard case .one(let connection, _) = self.servers else { return }
        let limit = min(limit, self.configuration.timeout)
        try await connection.awaitOpening(by: .now() + .nanoseconds(limit.nanoseconds))
    }

    /// Runs a command whose parts are strings.
    package func run(_ command: [String], on destination: Destination = .any) async throws(LockError) -> RedisReply {
        try await self.send(to: destination) { encoder, _ in encoder.command(command) }.reply
    }

    /// Runs a command that a closure writes; see ``send(to:isRepeatable:awaitsReplicas:_:)``.
    package func send(
        to destination: Destination,
        isRepeatable: Bool = true,
        _ encode: @escaping @Sendable (inout CommandEncoder, Bool) -> Void
    ) async throws(LockError) -> Answer {
        try await self.send(to: destination, isRepeatable: isRepeatable, .command(encode))
    }

    // MARK: - One command

    /// Writes a script call whose last arguments are its window; the flag is that of ``Request/command(_:)``.
    package typealias ExpiringCommand = @Sendable (inout CommandEncoder, Bool, ExecutionWindow) -> Void

    private enum Content {
        case request(Request)
        case expiring(ExpiringCommand)
    }

    /// The state of a command that is being sent, possibly more than once.
    private struct Exchange {
        let content: Content
        let destination: Destination
        let isRepeatable: Bool
        let awaitsReplicas: Bool
        let deadline: NIODeadline
        var script = ScriptForm.hash
        /// Whether an earlier copy of the command may have taken effect.
        var isRepeat = false
        /// Whether a replica has refused an earlier copy.
        var hasMetReplica = false
        var route = ClusterRoute()
        /// The length of the window of an expiring command.
        var windowLength = ExecutionWindow.initialLength
        /// Until when the server may run a copy of the command that it has not answered.
        var mayRunUntil: NIODeadline?

        /// Returns the request for one attempt; `nil` if it needs the server's clock, which is unknown.
        func request(on connection: CommandConnection) -> Request? {
            switch self.content {
            case .request(let request): return request
            case .expiring(let encode):
                guard let clock = connection.serverClock.withLock({ $0 }) else { return nil }
                let (length, deadline) = (self.windowLength, self.deadline)
                // The window begins when the command is written, which can be after a wait for replicas.
                return .command { encoder, isKnown in
                    let now = NIODeadline.now()
                    encode(&encoder, isKnown, clock.window(from: now, to: min(now + length, deadline)))
                }
            }
        }
    }

    /// The next step after an attempt to send a command.
    private enum Step {
        case finish(Answer)
        case sendAgain
        /// Send the command again after a pause, or throw the error if there is no time for one.
        case sendLater(LockError)
    }

    /// The connection for a command, and whether the command waits for replicas there.
    private struct Target {
        let connection: CommandConnection
        let confirming: ConfirmingConnection?

        init(_ connection: CommandConnection, confirming: ConfirmingConnection?) {
            (self.connection, self.confirming) = (confirming?.connection ?? connection, confirming)
        }
    }

    /// Runs a command.
    ///
    /// - Parameters:
    ///   - destination: The node of a cluster that the command is for.
    ///   - isRepeatable: Whether the command may be sent again if its outcome is unknown.
    ///   - awaitsReplicas: Whether to wait for the replicas that the configuration requires.
    ///   - request: The command.
    /// - Returns: The reply, never an error reply.
    /// - Throws: ``LockError``.
    package func send(
        to destination: Destination,
        isRepeatable: Bool = true,
        awaitsReplicas: Bool = false,
        _ request: Request
    ) async throws(LockError) -> Answer {
        var exchange = Exchange(
            content: .request(request),
            destination: destination,
            isRepeatable: isRepeatable,
            awaitsReplicas: awaitsReplicas,
            deadline: self.deadline
        )
        return try await self.complete(&exchange)
    }

    /// Runs a script that has no effect after the call has ended, however it ends.
    ///
    /// Each copy of the command has an ``ExecutionWindow``, which ends within the timeout. If a copy gets no reply, the
    /// call lasts until its window has ended, also if the task is cancelled or a later copy has succeeded.
    ///
    /// The first call on a connection takes another round trip to read the server's clock.
    ///
    /// - Parameters:
    ///   - destination: The node of a cluster that the command is for.
    ///   - awaitsReplicas: Whether to wait for the replicas that the configuration requires.
    ///   - encode: Writes the command, whose script must check the window before it changes anything.
    /// - Returns: The reply, never an error reply.
    /// - Throws: ``LockError``.
    package func sendExpiring(
        to destination: Destination,
        awaitsReplicas: Bool = false,
        _ encode: @escaping ExpiringCommand
    ) async throws(LockError) -> Answer {
        var exchange = Exchange(
            content: .expiring(encode),
            destination: destination,
            isRepeatable: true,
            awaitsReplicas: awaitsReplicas,
            deadline: self.deadline
        )
        let outcome: Result<Answer, LockError>
        do throws(LockError) {
            outcome = .success(try await self.complete(&exchange))
        } catch {
            outcome = .failure(error)
        }
        if let end = exchange.mayRunUntil { await self.pause(until: end) }
        return try outcome.get()
    }

    /// Sends a command until it is answered or its time has ended.
    private func complete(_ exchange: inout Exchange) async throws(LockError) -> Answer {
        // A late reply closes the connection for all callers, so the last attempt must start slightly before the
        // deadline.
        let lastStart = exchange.deadline - .nanoseconds(min(10_000_000, self.configuration.timeout.nanoseconds / 10))
        var schedule: RetrySchedule?
        while true {
            switch try await self.attempt(&exchange) {
            case .finish(let answer): return answer
            case .sendAgain: continue
            case .sendLater(let error):
                guard let next = self.pause(after: &schedule), next < lastStart else { throw error }
                await self.pause(until: next)
                exchange.route.hops = 0
            }
        }
    }

    /// Sends a command once.
    private func attempt(_ exchange: inout Exchange) async throws(LockError) -> Step {
        let target: Target
        do {
            target = try await self.target(of: exchange)
        } catch {
            guard error.code == .storeUnavailable else { throw error }
            return .sendLater(error)
        }
        let sentAt = NIODeadline.now()
        guard sentAt < exchange.deadline else { throw self.nothingSent(to: target) }
        let request = exchange.request(on: target.connection)
        let outage = target.connection.outage
        let outcomes =
            if let outage {
                Outcomes(own: .failure(outage), confirmations: 0)
            } else if let request {
                await self.send(request, of: exchange, to: target)
            } else {
                Outcomes(own: await target.connection.send(.strings(["TIME"]), by: exchange.deadline), confirmations: 0)
            }
        switch outcomes.own {
        case .success(.error(let line)):
            let error = RedisErrorLine(line)
            if error.kind == ExecutionWindow.refusal {
                let time = line.split(separator: " ").last.flatMap { UInt64($0) }.flatMap { $0 < 1 << 60 ? $0 : nil }
                target.connection.serverClock.withLock { $0 = time.map { .init(time: $0, receivedAt: .now()) } }
                exchange.windowLength = min(exchange.windowLength * 2, exchange.deadline - sentAt)
                return .sendLater(error.error)
            }
            if error.kind == "NOSCRIPT", let form = exchange.script.next(on: target.connection, afterAttemptAt: sentAt)
            {
                exchange.script = form
                return .sendAgain
            }
            if try await self.follow(line, from: target.connection, exchange: &exchange) { return .sendAgain }
            if error.kind == "READONLY", self.hasOneEndpoint, !exchange.hasMetReplica {
                // The address may lead to the new master by now, so one further attempt takes a new connection.
                exchange.hasMetReplica = true
                target.connection.startAnew(ifOpenedBefore: sentAt)
                return .sendLater(error.error)
            }
            return .sendLater(try await self.retryReason(for: error, from: target.connection, sentAt: sentAt))
        case .success(let reply) where request == nil:
            let time = try reply.clock()
            target.connection.serverClock.withLock { $0 = ServerClockReading(time: time, receivedAt: .now()) }
            return .sendAgain
        case .success(let reply):
            var answer = Answer(reply: reply, isRepeat: exchange.isRepeat, confirmations: outcomes.confirmations)
            answer.unconfirmed = outcomes.unconfirmed
            if case .expiring = exchange.content { answer.server = target.connection.report.id }
            return .finish(answer)
        case .failure(let error) where error.code == .notRunning && self.isClusterOpen:
            exchange.route.reset()
            await self.refreshCluster(by: exchange.deadline)
            return .sendLater(
                LockError(
                    .storeUnavailable,
                    "Redis at \(target.connection.address) serves no slots any more; nothing was sent"
                )
            )
        case .failure(let error):
            guard error.code == .storeUnavailable, exchange.isRepeatable, !self.isOneOfSeveral else { throw error }
            if request != nil, outage == nil {
                exchange.isRepeat = true
                exchange.mayRunUntil = min(.now() + exchange.windowLength, exchange.deadline)
            }
            exchange.route.reset()
            await self.refreshCluster(by: exchange.deadline)
            return .sendLater(error)
        }
    }

    /// Whether the client knows only an address, and has neither Sentinels nor other servers to turn to.
    private var hasOneEndpoint: Bool {
        guard case .one = self.servers else { return false }
        return self.configuration.sentinels == nil && !self.isOneOfSeveral
    }

    private func target(of exchange: Exchange) async throws(LockError) -> Target {
        let master: RedisMaster
        switch self.servers {
        case .one(let connection, let confirming):
            return Target(connection, confirming: exchange.awaitsReplicas ? confirming : nil)
        case .cluster(let cluster):
            if let redirect = exchange.route.redirect {
                master = try cluster.node(at: redirect.address)
            } else if case .master(let one) = exchange.destination {
                master = one
            } else if case .publisher = exchange.destination, let publisher = cluster.publisher {
                master = publisher
            } else {
                master = try await cluster.master(of: exchange.destination.slot)
            }
        }
        return Target(master.connection, confirming: exchange.awaitsReplicas ? master.confirming : nil)
    }

    /// Returns an error for a command that was not sent before its deadline.
    private func nothingSent(to target: Target) -> LockError {
        target.confirming?.queueTimeout
            ?? LockError(
                .storeUnavailable,
                "found no node of \(self.configuration) within \(self.configuration.timeout); nothing was sent"
            )
    }

    private struct Outcomes {
        let own: CommandConnection.Outcome
        let confirmations: Int
        var unconfirmed: ReplicationReceipt?
    }

    /// Sends a command, after `ASKING` if a redirection requires it, and before `WAIT` if replicas must confirm it.
    private func send(_ request: Request, of exchange: Exchange, to target: Target) async -> Outcomes {
        let request = request.encoded(
            as: exchange.script,
            keys: exchange.route.encoding,
            isAlone: target.confirming != nil
        )
        let isAsking = exchange.route.redirect != nil
        guard isAsking || target.confirming != nil else {
            return Outcomes(own: await target.connection.send(request, by: exchange.deadline), confirmations: 0)
        }
        let commands = isAsking ? [.strings(["ASKING"]), request] : [request]
        guard let confirming = target.confirming else {
            let outcomes = await target.connection.send(all: commands, by: exchange.deadline)
            return Outcomes(own: outcomes[commands.count - 1], confirmations: 0)
        }
        let replies = await confirming.send(all: commands, by: exchange.deadline)
        var outcomes = Outcomes(own: replies.outcomes[commands.count - 1], confirmations: replies.confirmations ?? 0)
        guard outcomes.confirmations < self.configuration.replicas else { return outcomes }
        outcomes.unconfirmed =
            switch self.servers {
            case .one(let reader, _): ReplicationReceipt(of: replies, on: confirming, reader: reader, cluster: nil)
            case .cluster(let cluster): ReplicationReceipt(of: replies, on: confirming, reader: nil, cluster: cluster)
            }
        return outcomes
    }

    /// Decides whether another attempt may succeed after an error reply.
    ///
    /// - Returns: The error to throw if there is no time for another attempt.
    /// - Throws: The error, if another attempt cannot succeed.
    private func retryReason(
        for error: RedisErrorLine,
        from connection: CommandConnection,
        sentAt: NIODeadline
    ) async throws(LockError) -> LockError {
        if error.lacksReplicas, !self.configuration.waitsForMissingReplicas { throw error.error }
        switch self.servers {
        case .one:
            // The host name may now resolve to another server, which only a new connection can reach.
            if error.retry == .elsewhere { connection.startAnew(ifOpenedBefore: sentAt) }
            // Sentinels will report the new master, which may have been promoted only just now.
            if error.retry == .elsewhere, self.configuration.sentinels != nil {
                return LockError(.storeUnavailable, error.error.message, underlying: error)
            }
            guard error.retry == .here, !self.isOneOfSeveral else { throw error.error }
        case .cluster(let cluster):
            // The nodes redirected the command until the timeout ended: the cluster is being reconfigured.
            if error.kind == "ASK" || error.kind == "MOVED" {
                if error.kind == "MOVED" { _ = await cluster.refresh() }
                return LockError(.storeUnavailable, "the nodes of the cluster do not agree yet on the master of a slot")
            }
            guard error.retry != .never else { throw error.error }
            if error.kind != "TRYAGAIN" { _ = await cluster.refresh() }
        }
        return error.error
    }

    // MARK: - Several commands

    /// Returns whether a single server has all keys, so that one script call can be about several locks.
    ///
    /// Takes one round trip at the first call for each connection.
    package func hasAllKeys() async -> Bool {
        switch self.servers {
        case .one(let connection, _): await connection.hasAllKeys(by: self.deadline)
        case .cluster: false
        }
    }

    /// Reads with several commands on one connection, in order and with no other commands in between.
    ///
    /// This is for a single server only. Reads can always be repeated.
    ///
    /// - Parameters:
    ///   - connection: The connection to the server.
    ///   - commands: The commands, at least one.
    /// - Returns: A reply for each command, including error replies that another attempt would not change.
    /// - Throws: ``LockError``.
    package func read(
        on connection: CommandConnection,
        _ commands: [[String]]
    ) async throws(LockError) -> [RedisReply] {
        let deadline = self.deadline
        let commands = commands.map { CommandRequest.strings($0) }
        var schedule: RetrySchedule?
        while true {
            var replies: [RedisReply] = []
            var failure: LockError?
            let sentAt = NIODeadline.now()
            for outcome in await connection.send(all: commands, by: deadline) {
                switch outcome {
                case .success(let reply):
                    replies.append(reply)
                    guard case .error(let line) = reply, failure == nil else { continue }
                    let error = RedisErrorLine(line)
                    if error.retry != .never {
                        failure = try await self.retryReason(for: error, from: connection, sentAt: sentAt)
                    }
                case .failure(let error):
                    guard error.code == .storeUnavailable else { throw error }
                    failure = failure ?? error
                }
            }
            guard let failure else { return replies }
            guard let next = self.pause(after: &schedule), next < deadline else { throw failure }
            await self.pause(until: next)
        }
    }

    // MARK: - Pauses

    private func pause(after schedule: inout RetrySchedule?) -> NIODeadline? {
        var next = schedule ?? RetrySchedule(base: .milliseconds(5), cap: .milliseconds(200))
        var generator = SystemRandomNumberGenerator()
        defer { schedule = next }
        return .now() + .nanoseconds(next.next(using: &generator).nanoseconds)
    }

    /// Waits until a time, even if the caller's task is cancelled.
    @concurrent
    package func pause(until end: NIODeadline) async {
        await withCheckedContinuation { continuation in
            self.loop.scheduleTask(deadline: end) { continuation.resume() }
        }
    }
}

// MARK: - Redirections

/// The redirections of a command so far.
private struct ClusterRoute {
    /// How many redirections a command follows before it pauses.
    static let maximumHops = 5

    var redirect: ClusterRedirect?
    var encoding = KeyEncoding.stable
    var hops = 0

    mutating func reset() { (self.redirect, self.encoding) = (nil, .stable) }
}

extension RedisClient {
    /// Follows `MOVED` and `ASK` redirections, and locates the keys of a script call whose slot migrates.
    ///
    /// - Returns: Whether to send the command again at once.
    /// - Throws: ``LockError`` for a call about several locks whose slot migrates.
    private func follow(
        _ line: String,
        from source: CommandConnection,
        exchange: inout Exchange
    ) async throws(LockError) -> Bool {
        guard case .cluster(let cluster) = self.servers else { return false }
        let error = RedisErrorLine(line)
        let (wasRedirected, encoding) = (exchange.route.redirect != nil, exchange.route.encoding)
        exchange.route.reset()
        if error.isMigrating, case .severalKeys = exchange.destination { throw error.error }
        if error.isMigrating, case .keys(let keys) = exchange.destination {
            exchange.route.hops += 1
            guard !wasRedirected, exchange.route.hops <= ClusterRoute.maximumHops else { return false }
            if encoding == .stable, error.kind == "TRYAGAIN" {
                exchange.route.encoding = .migrating
                return true
            }
            // Versions before Redis 7 reply with `ASK` even if the node has all keys.
            let location = await keys.locate(migratingFrom: source, by: exchange.deadline) { redirect in
                (try? cluster.node(at: redirect.address))?.connection
            }
            switch location {
            case .source where encoding == .stable: exchange.route.encoding = .migrating
            case .target(let redirect): (exchange.route.redirect, exchange.route.encoding) = (redirect, .importing)
            case .source, .unknown: return false
            }
            return true
        }
        guard let redirect = ClusterRedirect(line, from: source.address) else { return false }
        exchange.route.hops += 1
        if !redirect.isOnce { cluster.moved(redirect) }
        guard exchange.route.hops <= ClusterRoute.maximumHops else { return false }
        if redirect.isOnce { exchange.route.redirect = redirect }
        return true
    }

    /// Reads the slot map of a cluster again, because another node may have taken over slots.
    private func refreshCluster(by deadline: NIODeadline) async {
        guard case .cluster(let cluster) = self.servers else { return }
        // A command whose deadline has passed does not wait for the map.
        if .now() < deadline { _ = await cluster.refresh() } else { cluster.refreshSoon() }
    }

    /// Whether the cluster is in use, so that a closed connection belonged to a node that lost its slots.
    private var isClusterOpen: Bool {
        if case .cluster(let cluster) = self.servers { cluster.isOpen } else { false }
    }
}
