// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import NIOCore
import Synchronization

/// The nodes of a Redis Cluster, their slots, and the connections to them.
///
/// The cluster reads the slot map from several nodes at the same time, and uses the one that most of them report; see
/// ``SlotMapVote``, and "Redirection and resharding" in the Redis Cluster specification.
package final class RedisCluster: Sendable {
    /// Who learns of the events of the nodes.
    struct Handlers: Sendable {
        /// Called when a master may lack what it has confirmed before.
        let onChange: @Sendable (MasterChange) -> Void
        /// Called with messages, and when some may have been lost.
        let onEvent: @Sendable (Subscription.Event) -> Void
    }

    private struct State {
        var map: SlotMap?
        var nodes: [RedisAddress: RedisMaster] = [:]
        /// The masters of the last chosen map; a redirection can name a node of another cluster, which gets no vote.
        var voters: [RedisAddress] = []
        var rearrangements = 0
        var failovers = 0
        var isRefreshing = false
        /// Whether another attempt to subscribe is scheduled.
        var listensLater = false
        var refreshedAt: ContinuousClock.Instant?
        /// Whether to ask replicas and the nodes of the URL too, because the last refresh failed.
        var asksEverybody = true
        var waiting: [@Sendable (LockError?) -> Void] = []
        var isWatching = false
        /// Whether a subscription is needed permanently.
        var isListening = false
        var isClosed = false
    }

    /// The interval of refreshes, because neither a waiting request nor a node of another cluster reports a change.
    private static let interval: TimeAmount = .seconds(5)
    /// The part of the timeout for which a vote without a majority waits for further replies.
    private static let graceDivisor: Int64 = 4
    /// The minimum time between two refreshes.
    private static let shortestPause: Duration = .milliseconds(100)
    /// The pause before another attempt to subscribe if no node serves slots.
    private static let secondRefresh: TimeAmount = .milliseconds(500)
    /// How many nodes of each kind to ask at the same time: masters, replicas, and nodes of the URL.
    private static let asked = 5

    private let connector: Connector
    private let seeds: [RedisAddress]
    private let channel: String
    private let tracksKeys: Bool
    private let onChange: @Sendable (MasterChange) -> Void
    private let onEvent: @Sendable (Subscription.Event) -> Void
    private let state = Mutex(State())
    private let reachedQuorum = Atomic(true)

    /// Creates a cluster, without connecting yet.
    ///
    /// - Parameters:
    ///   - connector: The options of the connections; host and port are ignored.
    ///   - seeds: The nodes to ask first.
    ///   - channel: The channel for messages; see ``Subscription``.
    ///   - tracksKeys: See ``RedisConnections``.
    ///   - handlers: Who learns of the events of the nodes.
    /// - Throws: ``LockError`` if a file for TLS cannot be read.
    init(
        _ connector: Connector,
        seeds: [RedisAddress],
        channel: String,
        tracksKeys: Bool,
        handlers: Handlers
    ) throws(LockError) {
        self.connector = connector
        self.seeds = seeds
        self.channel = channel
        self.tracksKeys = tracksKeys
        self.onChange = handlers.onChange
        self.onEvent = handlers.onEvent
        for seed in seeds { _ = try self.node(at: seed) }
    }

    func close() {
        let (nodes, waiting) = self.state.withLock { state in
            state.isClosed = true
            defer { (state.nodes, state.waiting) = ([:], []) }
            return (state.nodes, state.waiting)
        }
        for node in nodes.values { node.close() }
        for done in waiting { done(LockError(.notRunning, "the Redis store is closed")) }
    }

    // MARK: - Nodes

    /// Returns the node at an address.
    ///
    /// - Throws: ``LockError`` if a file for TLS cannot be read.
    func node(at address: RedisAddress) throws(LockError) -> RedisMaster {
        if let node = self.state.withLock({ $0.nodes[address] }) { return node }
        var configuration = self.connector.configuration
        configuration.cluster = nil
        (configuration.host, configuration.port) = (address.host, address.port)
        configuration.isClusterNode = true
        let onChange = self.onChange
        let connector = try Connector(configuration, loop: self.connector.loop) {
            onChange(.replaced(address))
        }
        var shard: (@Sendable () -> String?)?
        if self.tracksKeys { shard = { [weak self] in self?.shard(on: address) } }
        let onLoss = { @Sendable [tracksKeys, onEvent] in
            // Tracking ends with the connection that enabled it.
            if tracksKeys { onEvent(.changed(nil)) }
            onChange(.disconnected)
        }
        let node = RedisMaster(
            configuration: configuration,
            connection: CommandConnection(connector, failsFast: true, onLoss: onLoss),
            subscription: Subscription(
                connector,
                channel: self.channel,
                tracksKeys: self.tracksKeys,
                shard: shard
            ) { [weak self] event in
                guard let self else { return }
                if case .lost = event { self.refresh(after: .zero) { _ in } }
                self.onEvent(event)
            },
            confirming: ConfirmingConnection(connector, failsFast: true)
        )
        let (kept, isClosed) = self.state.withLock { state in
            if let other = state.nodes[address] { return (other, state.isClosed) }
            if !state.isClosed { state.nodes[address] = node }
            return (node, state.isClosed)
        }
        if isClosed || kept !== node { node.close() }
        return kept
    }

    /// Returns the name of a shard channel in a slot of a node.
    private func shard(on address: RedisAddress) -> String? {
        self.state.withLock { $0.map }?.tag(on: address).map { "\(self.channel){\($0)}" }
    }

    /// Returns the master of a slot, or any master for `nil`; `nil` if it is not known.
    package func knownMaster(of slot: RedisSlot?) -> RedisMaster? {
        let address = self.state.withLock { state -> RedisAddress? in
            guard let map = state.map else { return nil }
            if let slot { return map.owner(of: slot) }
            let missing = PartialListing.current?.missing ?? []
            return map.masters.filter { missing.isEmpty || !missing.contains("\($0)") }.randomElement()
        }
        return address.flatMap { try? self.node(at: $0) }
    }

    /// Returns the master of a slot, or any master for `nil`, and reads the slot map if necessary.
    package func master(of slot: RedisSlot?) async throws(LockError) -> RedisMaster {
        if let master = self.knownMaster(of: slot) { return master }
        if let error = await self.refresh(after: Self.shortestPause) { throw error }
        if let master = self.knownMaster(of: slot) { return master }
        if let closed = self.state.withLock({ $0.map })?.closedHost(of: slot) { throw self.noPort(on: closed) }
        throw LockError(
            .storeUnavailable,
            "no node of \(self.connector.configuration) serves slot \(slot?.description ?? "0"); see CLUSTER INFO"
        )
    }

    /// Returns an error for a node without a port for connections of the configured kind, encrypted or unencrypted.
    private func noPort(on host: String) -> LockError {
        let (those, url) =
            self.connector.configuration.tls == nil
            ? ("encrypted", "rediss+cluster://") : ("unencrypted", "redis+cluster://")
        return LockError(
            .storeRefused,
            "the node of this lock (\(host)) takes \(those) connections only; write \(url), or wait until all nodes take the same"
        )
    }

    /// The reason why some slots cannot be reached, if their node has no port for connections of the configured kind.
    package var closedReason: LockError? {
        self.state.withLock { $0.map }?.closedHost(of: nil).map { self.noPort(on: $0) }
    }

    /// The ids of the masters and replicas, as far as they are known.
    package var nodeIDs: Set<String> { self.state.withLock { $0.map?.nodeIDs } ?? [] }

    /// Returns all masters in the order of their addresses; in a ``PartialListing``, those that answer.
    package func masters() async throws(LockError) -> [RedisMaster] {
        if self.state.withLock({ $0.map }) == nil, let error = await self.refresh(after: Self.shortestPause) {
            throw error
        }
        var masters: [RedisMaster] = []
        let addresses = self.state.withLock { $0.map?.masters } ?? []
        for address in addresses.sorted(by: { ($0.host, $0.port) < ($1.host, $1.port) }) {
            masters.append(try self.node(at: address))
        }
        guard let listing = PartialListing.current else { return masters }
        var answering: [RedisMaster] = []
        for master in masters where await listing.includes("\(master.address)", ifItAnswers: master.answers) {
            answering.append(master)
        }
        return answering
    }

    /// Whether the cluster is in use; a closed connection then belonged to a node that lost its slots.
    package var isOpen: Bool { self.state.withLock { !$0.isClosed } }

    /// The master whose subscription is started; `nil` before ``listen()``, and while no master is known.
    package var listener: RedisMaster? {
        self.state.withLock { Array($0.nodes.values) }.first { $0.subscription.isStarted }
    }

    /// The master to publish at: the listener, or else the first one that is not down.
    ///
    /// Messages keep their order while they pass through one node.
    package var publisher: RedisMaster? {
        if let listener = self.listener, listener.connection.outage == nil { return listener }
        let masters = self.state.withLock { $0.voters }.lazy.compactMap { try? self.node(at: $0) }
        return masters.first { $0.connection.outage == nil }
    }

    /// How many slots have a master.
    package var covered: Int { self.state.withLock { $0.map }?.covered ?? 0 }

    /// Records a redirection.
    func moved(_ redirect: ClusterRedirect) {
        if self.state.withLock({ $0.map?.isReplica(redirect.address) }) == true { self.promoted([redirect.address]) }
        self.state.withLock { state in
            state.map?.move(redirect.slot, to: redirect.address)
            state.rearrangements += 1
        }
    }

    /// Reports masters that have taken over, before the map leads commands to them.
    private func promoted(_ successors: [RedisAddress]) {
        self.state.withLock { $0.failovers += successors.count }
        for address in successors { self.onChange(.replaced(address)) }
    }

    /// How many masters have taken over from others.
    var failovers: Int { self.state.withLock { $0.failovers } }

    /// Whether so many masters have answered the last refresh that the others cannot elect a new one.
    var hasQuorum: Bool { self.reachedQuorum.load(ordering: .relaxed) }

    /// How often slots have got another master.
    var rearrangements: Int { self.state.withLock { $0.rearrangements } }

    /// The nodes that are in use.
    package var knownNodes: [RedisMaster] { self.state.withLock { Array($0.nodes.values) } }

    // MARK: - Reading the slot map

    /// Reads the slot map again, unless it was read recently.
    ///
    /// - Parameter pause: The age up to which the map is recent.
    /// - Returns: The error if no node could be asked.
    @concurrent
    func refresh(after pause: Duration = RedisCluster.shortestPause) async -> LockError? {
        await withCheckedContinuation { continuation in
            self.refresh(after: pause) { continuation.resume(returning: $0) }
        }
    }

    /// Starts to read the slot map again, without waiting for it.
    package func refreshSoon() { self.refresh(after: Self.shortestPause) { _ in } }

    private func refresh(after pause: Duration, done: @escaping @Sendable (LockError?) -> Void) {
        enum Step {
            case ask([RedisAddress])
            case join, skip
        }
        let step = self.state.withLock { state -> Step in
            if state.isClosed { return .skip }
            if let last = state.refreshedAt, state.map != nil, last.duration(to: .now) < pause { return .skip }
            state.waiting.append(done)
            if state.isRefreshing { return .join }
            state.isRefreshing = true
            var asked = state.voters.shuffled().prefix(Self.asked)
            if state.asksEverybody || asked.isEmpty {
                asked += state.map?.replicas.shuffled().prefix(Self.asked) ?? []
                asked += self.seeds.shuffled().prefix(Self.asked)
            }
            return .ask(Array(Set(asked)))
        }
        switch step {
        case .skip: done(nil)
        case .join: break
        case .ask(let addresses): self.ask(addresses, areOfURL: false)
        }
    }

    private func ask(_ addresses: [RedisAddress], areOfURL: Bool) {
        let present = self.state.withLock { $0.map }
        let vote = SlotMapVote(voters: addresses.count, present: present, isOfURL: areOfURL)
        let collector = SlotMapCollector(vote) { vote in
            self.reachedQuorum.store(vote.hasQuorum, ordering: .relaxed)
            self.took(vote.outcome)
        }
        let timeout = self.connector.configuration.timeout.nanoseconds
        let deadline = NIODeadline.now() + .nanoseconds(timeout)
        for address in addresses {
            guard let node = try? self.node(at: address) else {
                collector.put(.failure(LockError(.storeUnavailable, "cannot connect to Redis at \(address)")))
                continue
            }
            node.connection.submit(.strings(["CLUSTER", "SLOTS"]), by: deadline) { outcome in
                collector.put(
                    Result { () throws(LockError) in
                        let reply = try outcome.get()
                        if case .error(let line) = reply { throw Self.refusal(line, from: address) }
                        return try SlotMap(reply, from: address)
                    }
                )
                self.connector.loop.scheduleTask(in: .nanoseconds(timeout / Self.graceDivisor)) {
                    collector.closeIfAnswered()
                }
            }
        }
    }

    private static func refusal(_ line: String, from address: RedisAddress) -> LockError {
        if line.contains("cluster support disabled") {
            return LockError(.storeRefused, "Redis at \(address) is not a node of a cluster; write redis://\(address)")
        }
        return RedisErrorLine(line).error
    }

    private func took(_ outcome: SlotMapVote.Outcome) {
        switch outcome {
        case .askURL: self.ask(Array(Set(self.seeds).prefix(Self.asked)), areOfURL: true)
        case .failed(let error): self.endRefresh(with: nil, error: error)
        case .chosen(let map) where map.masters.isEmpty:
            let advice = "no node of \(self.connector.configuration) serves any slot; see CLUSTER INFO"
            let error = map.closedHost(of: nil).map { self.noPort(on: $0) } ?? LockError(.storeUnavailable, advice)
            self.endRefresh(with: nil, error: error)
        case .chosen(let map): self.endRefresh(with: map, error: nil)
        }
    }

    private func endRefresh(with found: SlotMap?, error: LockError?) {
        if let found, let present = self.state.withLock({ $0.map }) { self.promoted(found.successors(since: present)) }
        let (waiting, retired, isChanged) = self.state.withLock { state in
            state.isRefreshing = false
            state.refreshedAt = .now
            state.asksEverybody = found == nil
            var retired: [RedisMaster] = []
            let isChanged = found.map { $0 != state.map } ?? false
            if let found {
                if state.map?.hasOwners(of: found) == false { state.rearrangements += 1 }
                state.map = found
                state.voters = found.masters
                let gone = state.nodes.filter { !found.masters.contains($0.key) }
                for (address, node) in gone {
                    state.nodes[address] = nil
                    retired.append(node)
                }
            }
            defer { state.waiting = [] }
            return (state.waiting, retired, isChanged)
        }
        for node in retired { self.close(retired: node) }
        self.refreshPeriodically()
        for done in waiting { done(error) }
        if self.state.withLock({ $0.isListening }) { if error == nil { self.listen() } else { self.listenLater() } }
        guard isChanged else { return }
        for node in self.state.withLock({ Array($0.nodes.values) }) { node.subscription.joinShard() }
        // Messages about locks that moved may have been lost.
        self.onEvent(.rearranged)
    }

    private func close(retired node: RedisMaster) {
        let wasListening = node.subscription.finalStatus == .listening
        node.close()
        if wasListening { self.onEvent(.lost) }
    }

    /// Subscribes to messages at any master that can be reached, because the nodes forward all messages to each other.
    package func listen() {
        self.state.withLock { $0.isListening = true }
        let listeners = self.knownNodes.filter(\.subscription.isStarted)
        guard listeners.allSatisfy(\.connection.isUnreachable) else { return }
        let masters = self.state.withLock { state in state.voters.compactMap { state.nodes[$0] } }
        guard let master = masters.filter(\.connection.isReady).randomElement() else {
            guard listeners.isEmpty else { return }
            return self.knownMaster(of: nil)?.subscription.start() ?? self.refresh(after: .zero) { _ in }
        }
        // Two subscriptions would deliver each message twice, but waiters need one at the master of their lock.
        for listener in listeners where !self.tracksKeys {
            self.state.withLock { $0.nodes[listener.address] = nil }
            self.close(retired: listener)
        }
        master.subscription.start()
    }

    /// Tries to subscribe again after a pause, because no node was found.
    private func listenLater() {
        let isPlanned = self.state.withLock { state in
            defer { state.listensLater = true }
            return state.listensLater || state.isClosed
        }
        if isPlanned { return }
        self.connector.loop.scheduleTask(in: Self.secondRefresh) { [weak self] in
            guard let self else { return }
            self.state.withLock { $0.listensLater = false }
            self.listen()
        }
    }

    private func refreshPeriodically() {
        let isNew = self.state.withLock { state in
            defer { state.isWatching = true }
            return !state.isWatching
        }
        if isNew { self.refreshLater() }
    }

    private func refreshLater() {
        self.connector.loop.scheduleTask(in: Self.interval) { [weak self] in
            guard let self, !self.state.withLock({ $0.isClosed }) else { return }
            self.refresh(after: .zero) { _ in }
            self.refreshLater()
        }
    }
}

/// Collects the replies of a vote from several threads, and reports its end once.
private final class SlotMapCollector: Sendable {
    private let vote: Mutex<SlotMapVote?>
    private let done: @Sendable (SlotMapVote) -> Void

    init(_ vote: SlotMapVote, done: @escaping @Sendable (SlotMapVote) -> Void) {
        self.vote = Mutex(vote)
        self.done = done
    }

    /// Adds the reply of a node, and ends the vote if that decides it.
    func put(_ reply: Result<SlotMap, LockError>) {
        self.vote.withLock { $0?.add(reply) }
        self.close(if: \.isDecided)
    }

    /// Ends the vote if any node has reported a map.
    func closeIfAnswered() { self.close(if: \.hasVotes) }

    private func close(if isOver: (SlotMapVote) -> Bool) {
        if let vote = self.vote.withLock({ $0.map(isOver) == true ? $0.take() : nil }) { self.done(vote) }
    }
}
