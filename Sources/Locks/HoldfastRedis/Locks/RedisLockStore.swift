// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient
import NIOCore
import NIOPosix
import Synchronization

/// A lock store on Redis 6.2 or later: one server, a master behind Sentinel, or a cluster.
///
/// It supports all lock modes. Resource `x` is held exactly while the string key `x` exists. Its value is the secret of
/// the exclusive holder. Locks of redis-py, redsync, node-redlock and other plain Redlock libraries therefore exclude
/// locks of this store with the same names, and vice versa. While a lock is held in shared, update or permit mode, the
/// value is `hf:shared`, and other libraries see a lock that is taken.
///
/// Waiting requests are notified by messages: a release hands the lock to the next waiters in the same round trip.
/// Behind a proxy that may distribute keys over several servers, the store sends a separate command for each lock.
///
/// **Limits.** If a server loses its data, by a restart without persistence or a failover, it loses the locks. Holders
/// learn this as soon as they reach the new server. Other libraries ignore the queue and lock delays of this store.
///
/// **Connections.** The store has one connection for commands and one for messages, and with
/// ``RedisConfiguration/replicas`` another one for commands that wait for replicas. Each is opened at its first use. On
/// a cluster, the store has these connections to each master that it uses, and all keys of a lock are in one slot.
///
/// With a server on the same machine, callers may poll for their replies; see ``RedisConfiguration/pollsForReplies``.
///
/// The Redis user needs only the permissions of ``RedisPermissions/rules(prefix:isCluster:database:)``, which
/// `holdfast doctor` shows.
///
/// **While a slot of a cluster migrates,** held locks are renewed, handed over and released. Requests that need keys on
/// both nodes wait within their timeout. Waiters poll every 100 ms if the lock had no queue before, and a queue can
/// lose its order. From Redis 7 on, notifications stay on one shard; older servers pass them to all nodes.
///
/// **Keys of other programs.** A request fails if its key contains other data. A forced release deletes a foreign key
/// only if its value looks like a lock: a random token, or a single word with an expiry.
///
/// **Managed services.** A server that reports its eviction policy neither by `CONFIG` nor in `INFO` is refused, unless
/// ``RedisConfiguration/allowsEviction`` is set. A plain server takes up to 32 locks in one command, and a proxy one.
public final class RedisLockStore: LockStore {
    private final class Replacements: Sendable { let count = Atomic(0) }

    /// The address and options of the server.
    public let configuration: RedisConfiguration

    private let connections: RedisConnections
    /// The connections for renewals, if tasks of callers can block the thread of the other connections.
    private let renewals: RedisConnections?
    private let loopExecutor: EventLoopExecutor?
    let commands: LockCommands
    let conversions = ConversionCounter()
    /// The channel on which all servers send messages to this store.
    let channel: String
    let handlers: SignalHandlers
    /// The requests that wait for holders of other libraries.
    private let foreignLocks: ForeignLocks
    /// The requests that wait and accept a hand-over without a claim.
    let localWaiters = Mutex(LocalWaiters())
    /// Whether any request has waited; until then, releases need not lock ``localWaiters``.
    let hasLocalWaiters = Atomic(false)
    /// Whether a release can hand the lock to a waiting request of this store without a claim.
    let handsOver: Bool
    /// How often a server was replaced.
    private let replacements: Replacements
    private let seen = Mutex(ObservedTokens())
    /// The requests that were sent twice or not answered, of which a late copy may still arrive.
    private let repeated = Mutex<Set<RequestID>>([])

    /// Creates a store from a URL, without connecting yet.
    ///
    /// - Parameter url: `redis://[user:password@]host[:port][/database][?prefix=…&timeout=…&name=…&eviction=allow]`, or
    ///   another URL of ``RedisConfiguration/init(url:)``.
    /// - Throws: ``LockError`` if the URL is invalid or needs a feature that this build does not contain.
    public convenience init(url: String) throws {
        try self.init(configuration: RedisConfiguration(url: url))
    }

    /// Creates a store, without connecting yet.
    ///
    /// - Parameter configuration: The address and options of the server.
    /// - Throws: ``LockError`` if a setting is out of its range.
    public init(configuration: RedisConfiguration) throws {
        try configuration.check()
        self.configuration = configuration
        let executor = configuration.offersExecutor ? EventLoopExecutor() : nil
        self.loopExecutor = executor
        let loop = executor?.loop ?? MultiThreadedEventLoopGroup.singleton.any()
        let handlers = SignalHandlers()
        var generator = SystemRandomNumberGenerator()
        let isCluster = configuration.cluster != nil
        // The scripts recognise channels of a cluster by the last character.
        self.channel = "hf:c:\(Hex.text(of: generator.next()))\(isCluster ? "~" : "")"
        self.handlers = handlers
        let foreignLocks = ForeignLocks(prefix: configuration.prefix) { handlers.emit(.check($0, after: $1)) }
        self.foreignLocks = foreignLocks
        self.handsOver = !isCluster && configuration.sentinels == nil && configuration.replicas == 0
        self.commands = LockCommands(prefix: configuration.prefix, isCluster: isCluster)
        let onEvent = { @Sendable (event: Subscription.Event) in
            switch event {
            case .message(let payload): if let signal = ScriptReplies.signal(payload) { handlers.emit(signal) }
            case .interrupted, .rearranged:
                // All waiting requests ask again, which also makes the server track the keys again.
                foreignLocks.forgetAll()
                handlers.emit(.interrupted)
            case .changed(let keys): foreignLocks.askAgain(forKeys: keys)
            case .began, .lost: break
            }
        }
        let replacements = Replacements()
        self.replacements = replacements
        let onChange = { @Sendable (change: MasterChange) in
            guard case .replaced(let address) = change else { return handlers.emit(.doubted) }
            replacements.count.add(1, ordering: .relaxed)
            handlers.emit(.serverReplaced(server: Self.number(ofServerAt: address)))
        }
        self.connections = try RedisConnections(
            configuration,
            loop: loop,
            channel: self.channel,
            onChange: onChange,
            onEvent: onEvent
        )
        let other = MultiThreadedEventLoopGroup.singleton.any()
        var plain = configuration
        (plain.offersExecutor, plain.pollsForReplies) = (false, false)
        self.renewals = try executor == nil ? nil : RedisConnections(plain, loop: other, channel: "") { _ in }
    }

    deinit {
        self.connections.close()
        self.renewals?.close()
    }

    var client: RedisClient { self.connections.client }
    var servers: RedisConnections.Servers { self.connections.servers }

    /// An executor that runs tasks on the thread of the store's connections.
    ///
    /// It is `nil` unless ``RedisConfiguration/offersExecutor`` is set.
    ///
    /// ```swift
    /// await withTaskExecutorPreference(store.executor) { … }
    /// ```
    ///
    /// Commands of such tasks and their replies need two thread switches less. A task that blocks or computes for a
    /// long time delays all commands of the store except renewals, which have their own connection and thread.
    public var executor: (any TaskExecutor)? { self.loopExecutor }

    /// All modes, conversions, a queue, lock delays, and information about waits.
    public var capabilities: StoreCapabilities { Self.capabilities }

    private static let capabilities = StoreCapabilities(
        name: "redis",
        scope: .network,
        modes: Set(LockMode.Kind.allCases),
        converts: true,
        showsWaits: true
    ).backdating

    // MARK: - Acquiring

    /// Acquires a lock or queues the request; see ``LockStore/acquire(_:)``.
    ///
    /// Takes one round trip. The first request that has to wait takes two, because it can rely on messages only when
    /// the store has subscribed to them. The reply contains at most 100 of the blocking holders: those whose leases end
    /// first.
    ///
    /// - Parameter request: The request.
    /// - Returns: Whether the lock is granted, or the position of the request in the queue.
    /// - Throws: ``LockError``; it is unknown then whether the request took effect, unless the message says so.
    public func acquire(_ request: LockRequest) async throws -> AcquireReply {
        try Self.capabilities.check(request)
        guard request.contention == .queue else { return try await self.tryWithoutQueueing(request) }
        let master = try await self.master(of: request.resource)
        guard let status = master.subscription.finalStatus else {
            return try await self.subscribeAndEnqueue(request, on: master)
        }
        return try await self.enqueue(request, on: master, subscription: status)
    }

    /// Sends a request that joins the queue unless it is granted at once.
    private func enqueue(
        _ request: LockRequest,
        on master: RedisMaster,
        subscription status: Subscription.Status
    ) async throws -> AcquireReply {
        switch status {
        case .listening:
            let reply = try await self.send(request, queues: true, channel: master.channel)
            guard case .waiting(let waiting) = reply else { return reply }
            return .waiting(await self.foreignLocks.watch(waiting, for: request, on: master, by: self.client.deadline))
        case .forbidden:
            // Without a channel, the server still hands over the lock, and the request polls.
            return try await self.send(request, queues: true, channel: "")
        case .late, .refused:
            throw LockError(
                .storeUnavailable,
                "no connection for messages to \(self.configuration) yet, so the request was not queued; try again"
            )
        }
    }

    /// Runs `acquire.lua`, and records what its reply says.
    ///
    /// Cancellation does not interrupt the call, because an unread reply could be a grant that nobody releases.
    private func send(_ request: LockRequest, queues: Bool, channel: String) async throws -> AcquireReply {
        let minimum = self.isAlone ? nil : self.seen.withLock { $0.minimum(for: request.id) }
        let attempt = LockCommands.Attempt(queues: queues, channel: channel, minimum: minimum)
        let command = self.commands.acquire(request, as: attempt)
        let awaitsReplicas = self.configuration.replicas > 0 && !request.isExpendable
        let answer: RedisClient.Answer
        do throws(LockError) {
            answer = try await self.client.send(
                to: command.destination,
                isRepeatable: true,
                awaitsReplicas: awaitsReplicas,
                command.request
            )
        } catch {
            // A late copy of the request may arrive after the release.
            if error.code == .storeUnavailable { self.remember(request.id) }
            throw error
        }
        let reply = try command.read(answer)
        if answer.isRepeat { self.remember(request.id) }
        if let minimum { self.seen.withLock { $0.observe(reply, to: request.id, minimum: minimum) } }
        self.note(reply, to: request)
        if case .granted = reply {
            self.foreignLocks.forget(request.key)
            if awaitsReplicas || !self.isAlone && !request.isExpendable { try await self.confirm(request, by: answer) }
        }
        return reply
    }

    /// Sends a request that does not wait.
    private func tryWithoutQueueing(_ request: LockRequest) async throws -> AcquireReply {
        if case .cluster = self.servers {
            // Without a subscription, a message to the new holder would be lost. On a cluster, subscribing takes much
            // longer than the request.
            let master = try await self.master(of: request.resource)
            if master.subscription.finalStatus == nil { _ = try await self.listening(for: request.resource) }
        }
        let channel = self.knownMaster(of: request.resource)?.channel ?? self.channel
        return try await self.send(request, queues: false, channel: channel)
    }

    /// Sends a request that may wait, while the store has no subscription to the master.
    private func subscribeAndEnqueue(_ request: LockRequest, on master: RedisMaster) async throws -> AcquireReply {
        var master = master
        if case .cluster = self.servers {
            let (listener, status) = try await self.listening(for: request.resource)
            if status == .listening { return try await self.enqueue(request, on: listener, subscription: status) }
            master = listener
        } else {
            master.subscription.start()
        }
        // Without a subscription, a hand-over cannot be reported. Most locks are free, so try once before waiting for
        // the subscription.
        let reply = try await self.send(request, queues: false, channel: master.channel)
        guard case .busy = reply else { return reply }
        let (listener, status) = try await self.listening(for: request.resource)
        return try await self.enqueue(request, on: listener, subscription: status)
    }

    // MARK: - Failovers and late copies

    /// The minimum of new tokens on servers where a new master may lack the latest ones; otherwise `nil`.
    var minimumToken: Int64? { self.isAlone ? nil : self.seen.withLock { $0.minimum } }

    private var isAlone: Bool { self.configuration.sentinels == nil && self.configuration.cluster == nil }

    /// Records a token, so that later tokens exceed it.
    func observe(_ token: FencingToken) { if !self.isAlone { self.seen.withLock { $0.observe(token) } } }

    /// Releases a grant again that a failover is likely to lose.
    private func confirm(_ request: LockRequest, by answer: RedisClient.Answer) async throws {
        do {
            try await self.confirm("grant", by: answer)
        } catch {
            _ = try? await self.withdraw(request.key)
            throw error
        }
    }

    /// Checks that enough replicas have confirmed a change, or else that its server was the master at the last poll.
    func confirm(_ what: String, by answer: RedisClient.Answer) async throws {
        let needed = self.configuration.replicas
        guard needed > 0 else { return try await self.client.confirmMaster(of: "the \(what)", asOf: .lastPoll) }
        guard answer.confirmations < needed else { return }
        throw LockError(
            .storeUnavailable,
            """
            \(answer.confirmations) of \(needed) replicas had the \(what) within \(self.configuration.replicaTimeout.brief), \
            so it was undone; check the replicas of \(self.configuration), or lower replicas=
            """
        )
    }

    /// Remembers a request of which a late copy may arrive.
    private func remember(_ id: RequestID) {
        self.repeated.withLock { repeated in
            // Requests that are never released here must not accumulate. Their copies have arrived long ago.
            if repeated.count >= Limits.rememberedRequests { repeated = [] }
            repeated.insert(id)
        }
    }

    // MARK: - Renewing and releasing

    /// Renews grants; see ``LockStore/renew(_:)``.
    ///
    /// Takes one round trip. On a cluster, the store sends a command for each slot, all at the same time. Under Sentinel
    /// and on a cluster, a second round trip makes sure that the server is still the master.
    ///
    /// - Parameter renewals: The renewals, at most ``Limits/maximumRenewalBatch``.
    /// - Returns: A reply for each renewal, in order.
    /// - Throws: ``LockError`` if the results of all renewals are unknown.
    public func renew(_ renewals: [Renewal]) async throws -> [RenewReply] {
        guard !renewals.isEmpty else { return [] }
        guard renewals.count <= Limits.maximumRenewalBatch else {
            throw LockError(.invalidArgument, "at most \(Limits.maximumRenewalBatch) grants can be renewed at once")
        }
        let client = self.renewals?.client ?? self.client
        let minimum = self.minimumToken
        let replies = try await self.perSlot(renewals, resource: \.key.resource, orElse: .unknown, by: client) {
            self.commands.renew($0, minimumToken: minimum)
        }
        guard !self.isAlone else { return replies }
        do {
            try await client.confirmMaster(of: "the renewal", asOf: .now)
            return replies
        } catch {
            let losses = replies.map { reply -> RenewReply in if case .lost = reply { reply } else { .unknown } }
            if losses.allSatisfy({ $0 == .unknown }) { throw error }
            return losses
        }
    }

    /// Releases a lock; see ``LockStore/release(_:)``.
    ///
    /// Takes one round trip. It takes two if the acquire request was sent twice or not answered at first, so that a
    /// late copy of it cannot acquire the lock again.
    ///
    /// - Parameter grant: The grant.
    /// - Returns: Whether the lock was released or already lost; `unknown` if a reply was lost, and the lock has
    ///   passed on too often since.
    /// - Throws: ``LockError``; the lease then expires by itself unless the release took effect.
    public func release(_ grant: GrantKey) async throws -> ReleaseReply {
        let replacements = self.replacements.count.load(ordering: .relaxed)
        var reply = try await self.releaseAndHandOver(grant)
        // A server that has taken over knows neither the lock nor its release, and may have granted it to another.
        if reply == .unknown, self.replacements.count.load(ordering: .relaxed) != replacements { reply = .alreadyLost }
        // A master that is cut off may be the only one that has ever known the lock.
        if reply == .released, !self.isAlone {
            do { try await self.client.confirmMaster(of: "the release", asOf: .lastPoll) } catch {
                reply = .alreadyLost
            }
        }
        if self.repeated.withLock({ $0.remove(grant.id) }) != nil { _ = try? await self.withdraw(grant) }
        return reply
    }

    /// Withdraws a request; see ``LockStore/withdraw(_:)``.
    ///
    /// Takes one round trip. For one minute, the server answers a late copy of the request with
    /// ``AcquireReply/finished``.
    ///
    /// - Parameter request: The request.
    /// - Returns: Whether the request was withdrawn, released or not found.
    /// - Throws: ``LockError``; the request then leaves the queue at its wait limit or claim timeout.
    public func withdraw(_ request: GrantKey) async throws -> WithdrawReply {
        self.foreignLocks.forget(request)
        self.forgetLocalWaiter(request)
        let reply = try await self.client.run(self.commands.withdraw(request, minimumToken: self.minimumToken))
        _ = self.repeated.withLock { $0.remove(request.id) }
        if !self.isAlone { self.seen.withLock { $0.forget(request.id) } }
        return reply
    }

    // MARK: - Signals

    /// Subscribes to signals; see ``LockStore/subscribe(_:)``.
    ///
    /// The handler runs on the event loop of the store's connections.
    ///
    /// - Parameter handler: The handler.
    /// - Returns: The subscription, which can be cancelled.
    public func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        self.handlers.add(handler)
    }

    /// Listens for messages until the task is cancelled.
    ///
    /// If the server cannot be reached, the store keeps trying. If the server refuses the connection, it throws.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/storeRefused`` for a wrong password, a missing permission to
    ///   connect, or a server that evicts keys.
    public func run() async throws {
        switch self.servers {
        case .one(let master): master.subscription.start()
        case .cluster(let cluster): cluster.listen()
        }
        do {
            try await self.client.awaitConnection(within: self.configuration.timeout)
            _ = try await self.client.run(["PING"])
        } catch  where error.isLastingRefusal {
            throw error
        } catch {
            // The server may start or accept writes later. Each call reports that by itself.
        }
        while !Task.isCancelled { try? await Task.sleep(for: .seconds(3600)) }
    }
}

extension RedisLockStore: ConnectingStore {
    package func awaitConnection(within limit: Duration) async throws {
        try await self.client.awaitConnection(within: limit)
    }
}
