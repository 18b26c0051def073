// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import HoldfastTiers
import NIOCore
import Synchronization

/// Finds out what the masters of a tier have lost in a failover or a restart.
///
/// The result is the *minimum* of a namespace: caches use no entry whose version or generation is below it. It is stored
/// with the generations, so that it also holds for other processes and later masters. Three findings raise it:
///
/// - A master has started from a snapshot. Every process sees that in its ``ServerHistory``.
/// - A master lacks a change that this process has made or has heard of; see ``ChangeTrail``.
/// - A master was promoted, and no process has seen that; see ``Promotion``.
///
/// Each connection is checked before a cache uses what it has answered. A timer reads the offset after changes, and
/// checks a new master even if this process reads nothing. It sends nothing while there is neither.
final class LossDetector: Sendable {
    private typealias Namespace = [UInt8]

    /// What is known about one master.
    private struct Node {
        let master: RedisMaster
        /// The session of the connection in which it was checked.
        var session: Int?
        /// The run of the server at that time; `nil` if it refuses `INFO`.
        var run: String?
        var history: ServerHistory?
        var promotion: Promotion?
        var trails: [Namespace: ChangeTrail] = [:]
        /// Whether a change that is not checked may have gone to another server.
        var hasStrayChange = false
        /// The check in flight.
        var check: EventLoopFuture<Void>?

        var isConnectionChecked: Bool { self.session != nil && self.session == self.master.connection.session }
        var isTrusted: Bool { self.isConnectionChecked && !self.hasStrayChange }
    }

    private struct State {
        var nodes: [ObjectIdentifier: Node] = [:]
        /// The latest start of a master from a snapshot, which is a minimum of all namespaces.
        var restoredAt: UInt64 = 0
        var minimums: [Namespace: UInt64] = [:]
        /// The namespaces with a loss that the other processes have not been told of.
        var unreported: Set<Namespace> = []
        var hasSeenPromotion = false
        var timer: RepeatedTask?
        var subscription: SignalSubscription?

        subscript(master: RedisMaster) -> Node {
            get { self.nodes[ObjectIdentifier(master)] ?? Node(master: master) }
            _modify { yield &self.nodes[ObjectIdentifier(master), default: Node(master: master)] }
        }

        mutating func raise(_ namespace: Namespace, to minimum: UInt64) {
            if minimum > self.minimums[namespace] ?? self.restoredAt { self.minimums[namespace] = minimum }
        }
    }

    /// A copy of a trail from before a check, and the master that has it.
    private struct Subject: Sendable {
        let owner: RedisMaster
        let namespace: Namespace
        let trail: ChangeTrail
    }

    private static let interval: TimeAmount = .milliseconds(200)
    /// The number of namespaces whose changes are remembered for each master.
    private static let namespaces = 1024

    /// The number of the database and the prefix, by which messages name a tier.
    let keyspace: String
    private let access: RedisConnections
    private let prefix: String
    private let channel: String
    private let state = Mutex(State())

    init(_ connection: RedisCacheConnection, prefix: String) {
        (self.access, self.channel) = (connection.access, connection.channel)
        (self.prefix, self.keyspace) = (prefix, "\(connection.configuration.database)/\(prefix)")
        let subscription = connection.hub.add { [weak self] event in
            if case .message(let bytes) = event { self?.hear(bytes) }
        }
        self.state.withLock { $0.subscription = subscription }
    }

    deinit {
        self.state.withLock { state in
            state.timer?.cancel()
            state.subscription?.cancel()
        }
    }

    private var client: RedisClient { self.access.client }

    // MARK: - The minimum

    /// Returns the minimum of a namespace, after a check of new connections to the masters of some keys.
    ///
    /// An operator who only looks decides nothing about a promotion.
    func minimum(in namespace: String, checking keys: [String], mayDecide: Bool = true) async throws(LockError)
        -> UInt64
    {
        try await self.checkMasters(of: keys)
        if mayDecide, self.state.withLock({ $0.hasSeenPromotion }) {
            for master in self.masters(of: keys) { try await self.decide(about: Array(namespace.utf8), on: master) }
        }
        return self.minimum(in: namespace)
    }

    /// Returns the latest start of a master from a snapshot, or 0, after the same check.
    func restoredAt(checking keys: [String]) async throws(LockError) -> UInt64 {
        try await self.checkMasters(of: keys)
        return self.state.withLock { $0.restoredAt }
    }

    /// Returns the minimum after a lost change, until it is stored; otherwise 0.
    func unreportedMinimum(in namespace: String) -> UInt64 {
        self.state.withLock { $0.unreported.contains(Array(namespace.utf8)) } ? self.minimum(in: namespace) : 0
    }

    private func checkMasters(of keys: [String]) async throws(LockError) {
        for master in self.masters(of: keys) {
            // A check that is in flight may have begun on an earlier connection.
            for _ in 0..<2 where !self.state.withLock({ $0[master].isTrusted }) { try await self.check(master) }
        }
    }

    /// Returns the minimum of a namespace as far as it is known; 0 if nothing was lost.
    func minimum(in namespace: String) -> UInt64 {
        self.state.withLock { max($0.restoredAt, $0.minimums.isEmpty ? 0 : $0.minimums[Array(namespace.utf8)] ?? 0) }
    }

    /// Whether the present connection to a master has been checked.
    func trusts(_ master: RedisMaster) -> Bool { self.state.withLock { $0[master].isTrusted } }

    /// Records the minimum that is stored with the generations of a namespace.
    func learn(minimum: UInt64, in namespace: String) {
        if minimum > 0 { self.state.withLock { $0.raise(Array(namespace.utf8), to: minimum) } }
    }

    private func masters(of keys: [String]) -> [RedisMaster] {
        if case .one(let master) = self.access.servers { return [master] }
        var masters: [RedisMaster] = []
        for case let master? in keys.map(self.access.knownMaster) where !masters.contains(where: { $0 === master }) {
            masters.append(master)
        }
        return masters
    }

    // MARK: - Changes

    /// Records a change that a master has made.
    func note(_ change: ChangeTrail.Change, in namespace: String) {
        guard let master = self.access.knownMaster(of: change.key) else { return }
        let name = Array(namespace.utf8)
        self.state.withLock { state in
            if state[master].trails[name] == nil, state[master].trails.count >= Self.namespaces {
                _ = state[master].trails.popFirst()
            }
            let isStray = change.server != state[master].run
            let position = isStray ? nil : state[master].history
            state[master].trails[name, default: ChangeTrail(at: position)].add(change)
            if isStray { state[master].hasStrayChange = true }
            guard state.timer == nil else { return }
            let loop = master.connection.loop
            state.timer = loop.scheduleRepeatedAsyncTask(initialDelay: Self.interval, delay: Self.interval) {
                [weak self] _ in self?.tick(on: loop) ?? loop.makeSucceededVoidFuture()
            }
        }
    }

    /// Records the changes in a message of the bus.
    private func hear(_ bytes: [UInt8]) {
        guard let message = BusMessage(bytes), message.concerns(self.keyspace) else { return }
        let names = CacheKeys(prefix: self.prefix, namespace: message.namespace)
        for change in message.changes {
            let key: String
            let version: UInt64
            switch change {
            case .changed(let name, let number), .expired(let name, let number):
                (key, version) = (names.entry(name), number)
            case .invalidated(_, let generation): (key, version) = (names.generations, generation)
            case .refreshed, .unknown: continue
            }
            guard (1...CacheRecord.highestVersion).contains(version) else { continue }
            let server = self.access.knownMaster(of: key)?.connection.report.id
            self.note(.init(key: key, version: version, server: server, keptUntil: nil), in: message.namespace)
        }
    }

    /// Starts the checks and reports that are due; `nil` if there are none.
    private func tick(on loop: any EventLoop) -> EventLoopFuture<Void>? {
        let (nodes, hasUnreported) = self.state.withLock { (Array($0.nodes.values), !$0.unreported.isEmpty) }
        let due = nodes.flatMap { node -> [RedisMaster] in
            if self.access.isRetired(node.master) { return self.masters(of: node.trails.values.map(\.key)) }
            let isTrusted = node.isTrusted
            return node.trails.values.allSatisfy { isTrusted && $0.isChecked } ? [] : [node.master]
        }
        guard !due.isEmpty || hasUnreported else { return nil }
        // What fails stays due. Calls of the tier report the outage.
        return loop.makeFutureWithTask {
            _ = try? await self.client.atOnce(due) { master throws(LockError) in try await self.check(master) }
            for namespace in self.state.withLock({ $0.unreported }) { try? await self.report(namespace) }
            for master in due where self.trusts(master) {
                for namespace in self.state.withLock({ $0[master].trails.keys }) {
                    try? await self.decide(about: namespace, on: master)
                }
            }
        }
    }

    /// Stores a minimum with the generations of a namespace.
    func store(minimum: UInt64, in namespace: String) async throws(LockError) {
        let names = CacheKeys(prefix: self.prefix, namespace: namespace)
        _ = try await self.client.run(
            CacheScripts.epoch,
            keys: [names.generations, names.index],
            arguments: ["write", String(minimum)]
        )
    }

    /// Stores the minimum of a namespace, and tells the processes that may have read a lost entry meanwhile.
    private func report(_ name: Namespace) async throws(LockError) {
        let namespace = String(decoding: name, as: UTF8.self)
        let minimum = self.minimum(in: namespace)
        try await self.store(minimum: minimum, in: namespace)
        var message = BusMessage(
            origin: .random(in: 1 ... .max),
            sequence: 1,
            namespace: namespace,
            changes: [.invalidated(.all, generation: minimum)]
        )
        message.keyspace = self.keyspace
        do throws(LockError) {
            try await self.client.publish(message.encoded, on: self.channel)
        } catch  where error.isLastingRefusal {
            // The user has no bus on this server.
        }
        self.state.withLock { if $0.minimums[name] ?? 0 <= minimum { $0.unreported.remove(name) } }
    }

    /// Makes sure that some process has decided whether a namespace keeps its entries after the promotion of a master.
    private func decide(about name: Namespace, on master: RedisMaster) async throws(LockError) {
        guard let promotion = self.state.withLock({ $0[master].promotion }), !promotion.decided.contains(name) else {
            return
        }
        let names = CacheKeys(prefix: self.prefix, namespace: String(decoding: name, as: UTF8.self))
        if !promotion.isWitnessed, try await !promotion.isRecorded(in: names, by: self.client) {
            let time = try await self.time(of: master)
            self.state.withLock { state in
                state.raise(name, to: time)
                state.unreported.insert(name)
            }
        }
        if self.state.withLock({ $0.unreported.contains(name) }) {
            // A server that takes no writes must still be read.
            guard (try? await self.report(name)) != nil else { return self.noteDecision(about: name, on: master) }
        }
        await promotion.record(in: names, by: self.client)
        self.noteDecision(about: name, on: master)
    }

    private func noteDecision(about name: Namespace, on master: RedisMaster) {
        self.state.withLock { _ = $0[master].promotion?.decided.insert(name) }
    }

    /// Reads the clock of a master, in µs.
    private func time(of master: RedisMaster) async throws(LockError) -> UInt64 {
        try await self.client.run(["TIME"], on: .master(master)).clock()
    }

    // MARK: - Checking a master

    /// Checks a master, or waits for the check that is in flight.
    private func check(_ master: RedisMaster) async throws(LockError) {
        let check = self.state.withLock { state in
            let check =
                state[master].check
                ?? master.connection.loop.makeFutureWithTask {
                    defer { self.state.withLock { $0.nodes[ObjectIdentifier(master)]?.check = nil } }
                    try await self.runCheck(of: master)
                }
            state[master].check = check
            return check
        }
        do { try await check.get() } catch { throw error as? LockError ?? CacheFailure.unreadable }
    }

    private func runCheck(of master: RedisMaster) async throws(LockError) {
        // The trails are copied first, so that the offset is past their changes.
        let (node, nodes) = self.state.withLock { ($0[master], Array($0.nodes.values)) }
        let (history, session) = try await self.history(of: node)
        let run = master.connection.report.id
        let subjects = self.subjects(among: nodes, of: master, history: history)
        for subject in subjects {
            let isNew = session != node.session || subject.owner !== master
            let verdict = subject.trail.verdict(by: history, isNewConnection: isNew)
            if verdict != .kept { try await self.examine(subject, verdict: verdict, on: master, history: history) }
        }
        let isWitness = nodes.contains { other in
            other.history.map {
                other.master === master || $0.id == history?.formerID || self.access.isRetired(other.master)
            } ?? false
        }
        self.state.withLock { state in
            state[master].promotion = Promotion(of: history, after: state[master].promotion, isWitnessed: isWitness)
            if state[master].promotion != nil { state.hasSeenPromotion = true }
            if case .snapshot(let limit)? = history?.source { state.restoredAt = max(state.restoredAt, limit) }
            for subject in subjects { Self.advance(subject, to: history, on: master, in: &state) }
            state[master].history = history
            state[master].run = run
            // The connection may have changed since the reply.
            state[master].session = history == nil || history?.run == run ? session : nil
            state[master].hasStrayChange = state[master].trails.values.contains { $0.hasUncheckedChange(outside: run) }
            state.nodes = state.nodes.filter { !$1.trails.isEmpty || !self.access.isRetired($1.master) }
        }
    }

    /// Reads the history of a master, and the session of the connection that has reported it.
    private func history(of node: Node) async throws(LockError) -> (ServerHistory?, session: Int?) {
        let connection = node.master.connection
        if node.isConnectionChecked {
            guard let known = node.history else { return (nil, node.session) }
            let later = known.advanced(to: try await self.ask(node.master, for: ["INFO", "replication"]), at: .now)
            if let later, node.isConnectionChecked { return (later, node.session) }
        }
        // The server has refused `INFO` in the handshake.
        if let session = connection.session, connection.report.id == nil {
            // The end of the connection then tells of a restart, unless a proxy keeps it; its clock gives that away.
            _ = try await self.time(of: node.master)
            return (nil, session)
        }
        var history = ServerHistory(try await self.ask(node.master, for: ["INFO"]), at: .now)
        if history == nil, connection.report.id != nil, !connection.isStandalone { throw RedisProxy.hidesServer }
        if let reported = history { history?.source = try await self.source(of: reported, on: connection) }
        return (connection.report.id == nil ? nil : history, connection.session)
    }

    /// Returns where a server has its data from, also after `CONFIG RESETSTAT`.
    ///
    /// Only a counter tells a promoted replica from a master that has read a snapshot. Whoever sees that counter therefore
    /// leaves a script with the id of the run. Unlike a key, that needs no slot of a cluster and no free memory.
    private func source(of history: ServerHistory, on connection: CommandConnection) async throws(LockError)
        -> ServerHistory.Source
    {
        let run = FNV1a.hash(history.run.utf8)
        let note = RedisScript("return 1 -- Holdfast: run \(run) has followed a master", keys: 0, arguments: 0)
        switch history.source {
        case .master: _ = await connection.send(.strings(["EVAL", note.source, "0"]), by: self.client.deadline)
        case .snapshot:
            let reply = try await connection.send(.strings(["EVALSHA", note.hash, "0"]), by: self.client.deadline).get()
            if reply == .integer(1) { return .master }
        case .nothing, .appendOnlyFile: break
        }
        return history.source
    }

    /// Runs `INFO`; a server that refuses it has no fields.
    private func ask(_ master: RedisMaster, for command: [String]) async throws(LockError) -> ServerInfo {
        do throws(LockError) {
            return ServerInfo(try await self.client.run(command, on: .master(master)).text ?? "")
        } catch  where error.isLastingRefusal && master.connection.isReady {
            return ServerInfo("")
        }
    }

    /// Returns the trails that a master must have: its own, and on a cluster those of its predecessor.
    private func subjects(among nodes: [Node], of master: RedisMaster, history: ServerHistory?) -> [Subject] {
        if case .cluster(let cluster) = self.access.servers, history?.isMaster == false {
            cluster.refreshSoon()
            return []
        }
        return nodes.flatMap { node in
            let isRetired = self.access.isRetired(node.master)
            return node.trails.filter { _, trail in
                node.master === master || trail.position.map { $0.id == history?.formerID } ?? false
                    || isRetired && self.access.knownMaster(of: trail.key) === master
            }.map { Subject(owner: node.master, namespace: $0, trail: $1) }
        }
    }

    /// Looks at the keys of the last changes, and raises the minimum if changes are lost.
    private func examine(
        _ subject: Subject,
        verdict: ServerHistory.Verdict,
        on master: RedisMaster,
        history: ServerHistory?
    ) async throws(LockError) {
        let time = try await self.time(of: master)
        // A message can have a version of another kind of tier.
        let witnesses = subject.trail.witnesses(for: history).filter { $0.version <= time + CacheRecord.furthestAhead }
        // The clock of the former master may have been ahead.
        let pastChanges = witnesses.map { $0.version + 1 }.max() ?? 0
        guard verdict != .restarted else {
            guard case .snapshot? = history?.source else { return }
            return self.state.withLock { $0.raise(subject.namespace, to: pastChanges) }
        }
        let names = CacheKeys(prefix: self.prefix, namespace: String(decoding: subject.namespace, as: UTF8.self))
        let versions = try await self.client.atOnce(witnesses) { change throws(LockError) in
            // A server that does not tell its history may be the same one, and have evicted the key.
            let mustExist = history != nil && change.keptUntil.map { $0 > .now } ?? false
            if let version = try await self.version(at: change.key) { return UInt64?.some(version) }
            // The lowest generation of all tags stands in for a tag that was trimmed.
            if names.isTag(change.key), try await self.version(at: names.index) ?? 0 >= change.version { return nil }
            return mustExist ? 0 : nil
        }
        guard ChangeTrail.isLost(verdict, found: zip(witnesses, versions).map { ($0, $1) }) else { return }
        self.state.withLock { state in
            state.raise(subject.namespace, to: max(time, pastChanges))
            state.unreported.insert(subject.namespace)
        }
    }

    /// Reads the version of an entry or the generation at a key; `nil` if it has none.
    private func version(at key: String) async throws(LockError) -> UInt64? {
        let command = RedisCacheTier.get(key, upTo: CacheRecord.longestHead - 1)
        do throws(LockError) {
            guard case .string(let head) = try await self.client.run(command, on: .slot(RedisSlot(of: key))) else {
                return nil
            }
            guard let record = CacheRecord(head) else { return GenerationRecord.generation(atStartOf: head) }
            if case .placeholder = record.kind { return nil }
            return record.version
        } catch  where error.code != .storeUnavailable {
            return nil
        }
    }

    private static func advance(
        _ subject: Subject,
        to history: ServerHistory?,
        on master: RedisMaster,
        in state: inout State
    ) {
        state[subject.owner].trails[subject.namespace]?.advance(past: subject.trail, to: history)
        guard subject.owner !== master else { return }
        // The successor takes the trail over. One of its own has been checked by the same reply, or will be.
        guard let trail = state[subject.owner].trails[subject.namespace], trail.isChecked else { return }
        state[subject.owner].trails[subject.namespace] = nil
        if state[master].trails[subject.namespace] == nil { state[master].trails[subject.namespace] = trail }
    }
}
