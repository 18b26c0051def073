// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The state machine for the requests of one store in the queues of their locks.
///
/// The type is a pure value without side effects. The servers decide who holds a lock: the nodes below the lock's node
/// are its queue, and ``QueueView`` interprets them. The machine knows which node belongs to which request of the
/// store. It receives events and returns effects, which the store performs:
///
///     request -> create -> created: first in the queue?  yes: granted
///                                                        no:  watch the node before it
///     changed -> list   -> listed:  first in the queue?  the same
///     release -> delete, list for the next request of this store
///
/// Nodes of this store need no watch, because the store itself deletes them. In the same round trip as the delete, it
/// lists the queue for the requests that waited for the node.
///
/// A list can be outdated when it arrives, but it is never older than the node of the request that asked for it. An
/// attempt belongs to one session and ends with it.
struct QueueMachine: Sendable {
    typealias Instant = ContinuousClock.Instant

    /// An event for the machine.
    enum Event: Sendable {
        /// A caller asks for a lock, possibly again; `epoch` is the session to use.
        case request(LockRequest, parent: String, epoch: Int, asker: Asker<AcquireResult>)
        /// A caller asks whether a request holds its lock.
        case isGranted(RequestID, asker: Asker<Bool>)
        /// A holder releases its lock; if `isConfirmed` is `true`, the caller waits until the node is deleted.
        case release(RequestID, isConfirmed: Bool, asker: Asker<RemovalResult>)
        /// A caller withdraws a request.
        case withdraw(RequestID, asker: Asker<RemovalResult>)
        /// A request that does not wait leaves the queue; it can be sent again.
        case leave(RequestID)
        /// The replies to ``Effect/create(_:)``; without a list, the queue has yet to be listed.
        case created(Attempt, node: CallReply, list: CallReply?)
        /// The reply to ``Effect/list(parent:for:)``.
        case listed([Attempt], CallReply)
        /// The reply to ``Effect/watch(node:for:)``, or to another read of a node, which then has no watch.
        case read(Attempt, node: String, watch: UInt?, CallReply)
        /// A watched node was changed or deleted.
        case changed(Attempt, node: String, isDeleted: Bool)
        /// The reply to ``Effect/readLock(_:)``.
        case lockRead(Attempt, CallReply)
        /// The reply to ``Effect/writeLock(_:data:version:)``.
        case lockWritten(Attempt, CallReply)
        /// A search has shown whether the node of an attempt exists.
        case resolved(Attempt, Node?)
        /// A step in the change of a grant's mode; see ``ConversionStep``.
        case conversion(Attempt, ConversionStep)
        /// A caller asks which node a grant has, because the reply to a replacement was lost.
        case settle(RequestID, asker: Asker<ServerCode>)
        /// A caller asks for the other holders of a grant's lock, whose node is an upgrade node.
        case listHolders(RequestID, asker: Asker<GrantResult<[LockName]>>)
        /// A caller makes a grant exclusive, because there is no other holder.
        case upgrade(RequestID, asker: Asker<GrantResult<FencingToken>>)
        /// The reply to ``Effect/settle(_:successor:)``.
        case settled(Attempt, successor: LockName, CallReply)
        /// The reply to ``Effect/listHolders(_:)``.
        case holdersListed(Attempt, CallReply)
        /// The replies to ``Effect/readHolders(_:_:for:)``.
        case holdersRead([String], QueueView, Attempt, [CallReply])
        /// The servers may still have the nodes of a session that is about to end.
        case sessionAbandoned(epoch: Int)
        case sessionEnded(epoch: Int)
        /// The timer has fired.
        case tick
        /// The store is being destroyed.
        case close
    }

    /// An effect that the store has to perform.
    ///
    /// Rare cases with much data are indirect, to keep the type small.
    enum Effect: Sendable {
        /// Create the attempt's node, and list the queue directly after it.
        case create(Attempt)
        case list(parent: String, for: [Attempt])
        /// Read a node in the attempt's queue, and watch it.
        case watch(node: String, for: Attempt)
        case unwatch(UInt)
        /// Delete a node, and repeat that until it is gone; the asker gets the first reply.
        case delete(path: String, asker: Asker<RemovalResult>? = nil)
        /// Search for the node of an attempt, and delete it if it exists.
        case search(Attempt)
        /// Read the lock's own node.
        case readLock(Attempt)
        /// Write to the lock's own node if it has the given version.
        case writeLock(Attempt, data: [UInt8], version: Int32)
        /// Write to the node of a grant if it has the given version.
        indirect case write(NodeData, node: String, version: Int32, for: Attempt)
        /// List the queue of a grant whose mode is being changed.
        case listHolders(Attempt)
        /// Read some of the nodes in that queue.
        indirect case readHolders([String], QueueView, for: Attempt)
        /// Find out whether a node has replaced the node of a grant.
        indirect case settle(Attempt, successor: LockName)
        case answer(Answer)
        case signal(StoreSignal)
    }

    let layout: ZooKeeperConfiguration.Layout
    /// The 64 random bits that all GUIDs of this store contain.
    ///
    /// A GUID is part of the node's name and therefore public. It only has to be unique.
    private let origin: UInt64
    private var serial: UInt32 = 0

    var entries: [RequestID: Entry] = [:]
    /// The requests by the names of their nodes, which are unique.
    var owners: [String: RequestID] = [:]
    /// The callers that wait for a change of a grant's mode.
    var conversionAskers: [RequestID: ConversionAskers] = [:]
    private var finished = RecentRequests(capacity: Limits.rememberedRequests)
    /// The number of the last session that ended.
    private var lastEnded = -1
    /// The locks that had many nodes when they were last listed.
    private var crowded: Set<String> = []
    /// Whether there was an event since the last tick that did any work; if not, ticks do nothing until ``nextTick``.
    private var hasChanged = false
    private var nextTick: Instant?
    /// The effects of the current event.
    var effects: [Effect] = []

    /// The number of nodes from which a lock's nodes are counted before another one is created.
    static let manyNodes = 5000
    /// The time after which the node of a grant is watched, so that short locks need no watch.
    static let watchAfter: Duration = .milliseconds(50)

    /// The minimum wait that is recorded in the node of a grant.
    private static let shortestNotedWait: Duration = .milliseconds(500)

    init(layout: ZooKeeperConfiguration.Layout, origin: UInt64) {
        self.layout = layout
        self.origin = origin
    }

    /// Handles an event.
    ///
    /// - Returns: The effects, in the order in which to perform them.
    mutating func handle(_ event: Event, at now: Instant) -> [Effect] {
        if case .tick = event {} else { self.hasChanged = true }
        switch event {
        case .request(let request, let parent, let epoch, let asker):
            self.take(request, parent: parent, epoch: epoch, question: .acquire(asker), at: now)
        case .isGranted(let id, let asker): self.check(id, for: .isGranted(asker))
        case .release(let id, let isConfirmed, let asker):
            self.release(id, isConfirmed: isConfirmed, asker: asker, at: now)
        case .withdraw(let id, let asker): self.withdraw(id, asker: asker)
        case .leave(let id): self.remove(id)
        case .created(let attempt, let node, let list): self.created(attempt, node: node, list: list, at: now)
        case .listed(let attempts, let reply): self.listed(reply, for: attempts, at: now)
        case .read(let attempt, let node, let watch, let reply):
            self.read(reply, of: node, watch: watch, for: attempt, at: now)
        case .changed(let attempt, let node, let isDeleted): self.changed(node, isDeleted: isDeleted, for: attempt)
        case .lockRead(let attempt, let reply): self.readLock(reply, for: attempt, at: now)
        case .lockWritten(let attempt, let reply): self.wroteLock(reply, for: attempt, at: now)
        case .resolved(let attempt, let node): self.resolved(attempt, node: node)
        case .conversion(let attempt, let step): self.convert(attempt, step: step)
        case .settle(let id, let asker): self.settle(id, asker: asker)
        case .listHolders(let id, let asker): self.listHolders(beside: id, asker: asker)
        case .upgrade(let id, let asker): self.upgrade(id, asker: asker)
        case .settled(let attempt, let successor, let reply): self.settled(attempt, successor: successor, reply: reply)
        case .holdersListed(let attempt, let reply): self.listedHolders(reply, beside: attempt, at: now)
        case .holdersRead(let names, let view, let attempt, let replies):
            self.found(view, nodes: Array(zip(names, replies)), beside: attempt, at: now)
        case .sessionAbandoned(let epoch):
            for entry in self.entries.values where entry.attempt.epoch <= epoch { self.deleteNodes(of: entry) }
        case .sessionEnded(let epoch): self.endSession(epoch)
        case .tick: self.tick(at: now)
        case .close: for id in Array(self.entries.keys) { self.remove(id) }
        }
        defer { self.effects = [] }
        return self.effects
    }

    // MARK: - Acquiring

    private mutating func take(_ request: LockRequest, parent: String, epoch: Int, question: Question, at now: Instant)
    {
        let id = request.id
        guard !self.finished.contains(id) else { return self.answer(question, with: .finished) }
        guard epoch > self.lastEnded else { return self.answer(question, with: .notCreated(.sessionExpired)) }
        if let entry = self.entries[id], entry.attempt.epoch == epoch {
            switch entry.phase {
            case .creating, .waiting:
                self.entries[id]?.startWait(of: request, at: now)
                return self.check(id, for: question)
            case .unresolved: return self.answer(question, with: .unresolved(entry.attempt))
            case .held(let hold) where hold.expires > now:
                guard !hold.isAccepted else { return self.answer(question, with: .held(hold.token)) }
                self.entries[id]?.hold?.isAccepted = true
                self.entries[id]?.hold?.expires = now.advanced(by: request.lease)
                return self.answer(question, with: .granted(hold.token))
            case .held: break
            }
        }
        // An earlier attempt of the same request can have left a node.
        self.remove(id)
        let guid = self.nextGUID(for: id)
        let attempt = Attempt(request: request, parent: parent, guid: guid, epoch: epoch, since: now)
        self.entries[id] = Entry(attempt: attempt, questions: [question])
        self.effects.append(.create(attempt))
    }

    private mutating func created(_ attempt: Attempt, node: CallReply, list: CallReply?, at now: Instant) {
        let id = attempt.request.id
        let isWanted = self.entries[id]?.attempt === attempt
        switch node.code {
        case .ok:
            guard isWanted, let created = Node(node, layout: self.layout) else {
                // The request was withdrawn, or its session ended, during the creation of the node.
                self.effects.append(.delete(path: node.path))
                if isWanted { self.remove(id) }
                return
            }
            self.owners[created.name.text] = id
            self.entries[id]?.node = created
            self.entries[id]?.phase = .waiting
            guard let list else { return self.list(CollectionOfOne(id), below: attempt.parent) }
            self.entries[id]?.calls = 1
            self.listed(list, for: [attempt], at: now)
        case .noNode: if isWanted { self.remove(id, answer: .noParent) }
        case _ where node.code.hadNoEffect: if isWanted { self.remove(id, answer: .notCreated(node.code)) }
        default:
            guard isWanted else { return self.effects.append(.search(attempt)) }
            self.entries[id]?.phase = .unresolved
            self.answerAll(of: id, with: .notCreated(node.code))
        }
    }

    private mutating func resolved(_ attempt: Attempt, node: Node?) {
        let id = attempt.request.id
        guard let entry = self.entries[id], entry.attempt === attempt, case .unresolved = entry.phase else { return }
        guard let node else {
            self.entries[id] = nil
            return
        }
        self.owners[node.name.text] = id
        self.entries[id]?.node = node
        self.entries[id]?.phase = .waiting
        self.entries[id]?.hasWaited = true
    }

    // MARK: - Waiting

    /// Answers a question about the state of a request, at once or after the queue was listed.
    private mutating func check(_ id: RequestID, for question: Question) {
        guard let entry = self.entries[id] else { return self.answer(question, with: .gone) }
        switch entry.phase {
        case .held(let hold): self.answer(question, with: .held(hold.token))
        case .unresolved: self.answer(question, with: .unresolved(entry.attempt))
        case .creating: self.entries[id]?.questions.append(question)
        case .waiting:
            self.entries[id]?.questions.append(question)
            self.list(CollectionOfOne(id), below: entry.attempt.parent)
        }
    }

    /// Lists a queue for requests that wait in it.
    private mutating func list(_ ids: some Collection<RequestID>, below parent: String) {
        var attempts: [Attempt] = []
        for id in ids {
            guard let entry = self.entries[id], case .waiting = entry.phase else { continue }
            self.entries[id]?.calls += 1
            attempts.append(entry.attempt)
        }
        if !attempts.isEmpty { self.effects.append(.list(parent: parent, for: attempts)) }
    }

    private mutating func listed(_ reply: CallReply, for attempts: [Attempt], at now: Instant) {
        guard reply.code == .ok || reply.code == .noNode else {
            for attempt in attempts where self.endCall(for: attempt) {
                self.failed(attempt.request.id, with: reply.code, at: now)
            }
            return
        }
        if let parent = attempts.first?.parent { self.note(nodes: reply.children.count, below: parent) }
        let view = QueueView(reply.children, layout: self.layout)
        for attempt in attempts where self.endCall(for: attempt) {
            self.grantOrWait(attempt, in: view, modified: reply.stat?.modified ?? .min, at: now)
        }
    }

    /// Records the end of a call that determines the position of a waiting request.
    ///
    /// - Returns: Whether the reply is the one that counts.
    private mutating func endCall(for attempt: Attempt) -> Bool {
        let id = attempt.request.id
        guard let entry = self.entries[id], entry.attempt === attempt, case .waiting = entry.phase else { return false }
        self.entries[id]?.calls = entry.calls - 1
        return entry.calls == 1
    }

    /// Grants the lock to a request or lets it wait, depending on the queue.
    ///
    /// - Parameters:
    ///   - attempt: The request's attempt.
    ///   - view: The queue.
    ///   - modified: The ID of the last transaction that wrote to the lock's own node to take a token.
    ///   - now: The time.
    private mutating func grantOrWait(_ attempt: Attempt, in view: QueueView, modified: Int64, at now: Instant) {
        let id = attempt.request.id
        if let stranger = view.stranger { return self.refuse(id, stranger: stranger, at: now) }
        guard let node = self.entries[id]?.node, let index = view.index(of: node.name.text) else {
            return self.lose(id)
        }
        switch view.verdict(at: index) {
        case .granted where node.created > modified:
            self.grant(id, token: FencingToken(rawValue: UInt64(clamping: node.created)), at: now)
        case .granted:
            self.entries[id]?.calls = 1
            self.effects.append(.readLock(attempt))
        case .blocked(let position, let indices):
            self.wait(id, behind: indices.map { view.contenders[$0] })
            self.answerAll(of: id, with: .waiting(QueuePosition(node: node, position: position, view: view)))
        }
    }

    /// Lets a request wait until one of the given nodes is deleted.
    private mutating func wait(_ id: RequestID, behind names: [LockName]) {
        guard let entry = self.entries[id], entry.blockers.map(\.name) != names else { return }
        self.stopWaiting(id)
        self.entries[id]?.hasWaited = true
        for name in names {
            // For a node that is being replaced, only a watch reports the change.
            if let other = self.owners[name.text], let owner = self.entries[other], owner.hold?.successor == nil {
                self.entries[other]?.followers.insert(id)
                self.entries[id]?.blockers.append(Blocker(name: name, request: other))
                if let created = owner.node?.created, entry.mustStepBack(behind: name, created: created) {
                    return self.stepBack(id)
                }
            } else {
                self.entries[id]?.blockers.append(Blocker(name: name))
                self.effects.append(.watch(node: name.text, for: entry.attempt))
            }
        }
    }

    private mutating func stopWaiting(_ id: RequestID) {
        guard let blockers = self.entries[id]?.blockers, !blockers.isEmpty else { return }
        self.entries[id]?.blockers = []
        self.release(blockers, of: id)
    }

    private mutating func release(_ blockers: [Blocker], of id: RequestID) {
        for blocker in blockers {
            if let other = blocker.request { self.entries[other]?.followers.remove(id) }
            self.unwatch(blocker.watch)
        }
    }

    /// Handles the reply to the read of a node, which belongs to the request itself or to one that it waits for.
    private mutating func read(
        _ reply: CallReply,
        of node: String,
        watch: UInt?,
        for attempt: Attempt,
        at now: Instant
    ) {
        let id = attempt.request.id
        guard let entry = self.entries[id], entry.attempt === attempt else { return self.unwatch(watch) }
        if node == entry.node?.name.text { return self.readOwnNode(reply, watch: watch, of: id) }
        if node == entry.hold?.upgrade?.blocker {
            return self.readUpgradeBlocker(reply, watch: watch, for: attempt, at: now)
        }
        guard let index = entry.blockers.firstIndex(where: { $0.name.text == node && $0.watch == nil }) else {
            return self.unwatch(watch)
        }
        guard reply.code == .ok else {
            self.unwatch(watch)
            self.stopWaiting(id)
            if reply.code == .noNode {
                self.list(CollectionOfOne(id), below: attempt.parent)
            } else {
                self.failed(id, with: reply.code, at: now)
            }
            return
        }
        self.entries[id]?.blockers[index].watch = watch
        if let created = reply.stat?.created, entry.mustStepBack(behind: entry.blockers[index].name, created: created) {
            self.stepBack(id)
        }
    }

    /// Moves a request to the end of the queue with a new attempt.
    private mutating func stepBack(_ id: RequestID) {
        let isAsked = self.entries[id]?.questions.isEmpty == false
        self.remove(id)
        if !isAsked { self.effects.append(.signal(.check(id, after: .zero))) }
    }

    private mutating func changed(_ node: String, isDeleted: Bool, for attempt: Attempt) {
        let id = attempt.request.id
        guard let entry = self.entries[id], entry.attempt === attempt else { return }
        if node == entry.node?.name.text {
            self.changedOwnNode(isDeleted: isDeleted, of: id)
        } else if node == entry.hold?.upgrade?.blocker {
            self.listHolders(beside: id)
        } else if entry.blockers.contains(where: { $0.name.text == node }) {
            self.stopWaiting(id)
            self.list(CollectionOfOne(id), below: attempt.parent)
        }
    }

    /// Records that the position of a request could not be determined; a later tick repeats the check.
    private mutating func failed(_ id: RequestID, with code: ServerCode, at now: Instant) {
        let isAsked = self.entries[id]?.questions.isEmpty == false
        self.answerAll(of: id, with: .notListed(code))
        guard !code.isTransient else { return }
        self.pause(id, at: now)
        // Without a pending question, the signal makes the caller ask again, and the answer is then the error.
        if !isAsked { self.effects.append(.signal(.check(id, after: .zero))) }
    }

    /// Handles a queue that contains nodes of another layout; the caller gets the error when it asks.
    private mutating func refuse(_ id: RequestID, stranger: String, at now: Instant) {
        guard let questions = self.entries[id]?.questions else { return }
        if questions.contains(where: \.acceptsGrant) {
            return self.remove(id, answer: .refused(stranger: stranger))
        }
        self.answerAll(of: id, with: .refused(stranger: stranger))
        self.stopWaiting(id)
        self.pause(id, at: now)
        if questions.isEmpty { self.effects.append(.signal(.check(id, after: .zero))) }
    }

    mutating func pause(_ id: RequestID, at now: Instant) {
        let last = self.entries[id]?.pause
        self.entries[id]?.pause = RetryPause(after: last, at: now)
    }

    // MARK: - Holding

    /// Takes a fencing token that is higher than all previous ones of a lock, by writing to the lock's own node.
    ///
    /// Normally, the token of a request is the ID of the transaction that created its node, because every later holder
    /// has a newer node. An upgrade breaks this order: its token must be higher than those of the readers for which it
    /// waited, and requests that are already in the queue then have older transactions. Therefore an upgrade takes its
    /// token from a write to the lock's own node. So does a request that is granted if the lock's node was written
    /// after the creation of its own. The write changes only the version of the node.
    private mutating func readLock(_ reply: CallReply, for attempt: Attempt, at now: Instant) {
        guard reply.code == .ok, let stat = reply.stat else {
            return self.tookNoToken(reply.code, for: attempt, at: now)
        }
        self.effects.append(.writeLock(attempt, data: reply.data, version: stat.version))
    }

    private mutating func wroteLock(_ reply: CallReply, for attempt: Attempt, at now: Instant) {
        switch reply.code {
        // Another client wrote first and took a lower token.
        case .badVersion: return self.effects.append(.readLock(attempt))
        case .ok: break
        default: return self.tookNoToken(reply.code, for: attempt, at: now)
        }
        let token = FencingToken(rawValue: UInt64(clamping: reply.stat?.modified ?? 0))
        if self.entries[attempt.request.id]?.hold != nil {
            self.becomeExclusive(attempt, token: token)
        } else if self.endCall(for: attempt) {
            self.grant(attempt.request.id, token: token, at: now)
        }
    }

    private mutating func tookNoToken(_ code: ServerCode, for attempt: Attempt, at now: Instant) {
        if self.entries[attempt.request.id]?.hold != nil {
            self.failHolderCheck(attempt, with: code, at: now)
        } else if self.endCall(for: attempt) {
            self.failed(attempt.request.id, with: code, at: now)
        }
    }

    /// Grants a lock for its lease if a caller accepts it now, and otherwise for the claim timeout.
    private mutating func grant(_ id: RequestID, token: FencingToken, at now: Instant) {
        self.stopWaiting(id)
        self.deleteRegistration(of: id)
        guard let entry = self.entries[id] else { return }
        let request = entry.request
        let isAccepted = entry.questions.contains { $0.acceptsGrant }
        self.entries[id]?.pause = nil
        self.entries[id]?.phase = .held(
            Hold(
                token: token,
                mode: request.mode,
                since: now,
                expires: now.advanced(by: isAccepted ? request.lease : request.claimTimeout),
                isAccepted: isAccepted
            )
        )
        self.answerAll(of: id, with: .granted(token))
        if entry.hasWaited { self.effects.append(.signal(.granted(id))) }
    }

    mutating func watchOwnNode(of id: RequestID) {
        guard let entry = self.entries[id], let node = entry.node, entry.hold?.successor == nil else { return }
        self.entries[id]?.hold?.isWatched = true
        self.effects.append(.watch(node: node.name.text, for: entry.attempt))
    }

    /// Handles the data of a grant's node, which can ask the holder to release the lock.
    private mutating func readOwnNode(_ reply: CallReply, watch: UInt?, of id: RequestID) {
        guard let hold = self.entries[id]?.hold, hold.successor == nil else { return self.unwatch(watch) }
        guard reply.code == .ok else {
            self.unwatch(watch)
            // A later tick repeats the read.
            if hold.watch == nil { self.entries[id]?.hold?.isWatched = false }
            if reply.code == .noNode { self.lose(id) }
            return
        }
        if let watch {
            self.unwatch(hold.watch)
            self.entries[id]?.hold?.watch = watch
        }
        if case .reading(let waited) = hold.waitNote { self.noteWait(waited, reading: reply, of: id) }
        guard !hold.isRevocationRequested, NodeData.requestsRevocation(reply.data) else { return }
        self.entries[id]?.hold?.isRevocationRequested = true
        self.effects.append(.signal(.revokeRequested(id)))
    }

    /// Records in the node of a grant how long the request had waited, for status output.
    private mutating func noteWait(_ waited: Duration, reading reply: CallReply, of id: RequestID) {
        self.entries[id]?.hold?.waitNote = .done
        var data = NodeData.read(reply.data)
        guard let entry = self.entries[id], let node = entry.node, let stat = reply.stat, data.owner != nil else {
            return
        }
        data.held = -waited.millisecondsRoundedUp
        self.effects.append(.write(data, node: node.name.text, version: stat.version, for: entry.attempt))
    }

    private mutating func changedOwnNode(isDeleted: Bool, of id: RequestID) {
        self.entries[id]?.hold?.watch = nil
        self.entries[id]?.hold?.isWatched = false
        guard self.entries[id]?.hold?.successor == nil else { return }
        if isDeleted { self.lose(id) } else { self.watchOwnNode(of: id) }
    }

    /// Renews grants that the servers still know.
    ///
    /// - Parameters:
    ///   - renewals: The grants.
    ///   - epoch: The number of the session that has replied.
    ///   - unknown: The grants whose nodes could not be read.
    ///   - now: The time.
    /// - Returns: A reply for each grant, in the same order.
    mutating func renew(
        _ renewals: [Renewal],
        epoch: Int,
        except unknown: Set<RequestID>,
        at now: Instant
    ) -> [RenewReply] {
        self.hasChanged = true
        return renewals.map { renewal in
            let id = renewal.key.id
            guard let entry = self.entries[id], entry.attempt.epoch == epoch, let hold = entry.hold, hold.expires > now,
                renewal.isCovered(by: hold.mode, fencingToken: hold.token)
            else { return .lost(.expired) }
            guard !unknown.contains(id) else { return .unknown }
            self.entries[id]?.hold?.isAccepted = true
            self.entries[id]?.hold?.expires = now.advanced(by: renewal.lease)
            if case .none = hold.waitNote {
                let waited = entry.attempt.since.duration(to: hold.since)
                self.entries[id]?.hold?.waitNote = waited >= Self.shortestNotedWait ? .due(waited) : .done
            }
            return .renewed(revokeRequested: hold.isRevocationRequested)
        }
    }

    // MARK: - Ending

    private mutating func release(_ id: RequestID, isConfirmed: Bool, asker: Asker<RemovalResult>, at now: Instant) {
        guard let hold = self.entries[id]?.hold else { return self.answer(.removal(asker, .notFound)) }
        self.finished.insert(id)
        guard hold.expires > now else {
            self.remove(id)
            return self.answer(.removal(asker, .notFound))
        }
        // The reply to the delete of a node that is being replaced would be meaningless.
        guard isConfirmed, hold.successor == nil else {
            self.remove(id)
            return self.answer(.removal(asker, .deleting))
        }
        self.remove(id, deleteFor: asker)
    }

    private mutating func withdraw(_ id: RequestID, asker: Asker<RemovalResult>) {
        self.finished.insert(id)
        guard let entry = self.entries[id] else { return self.answer(.removal(asker, .notFound)) }
        guard entry.node != nil, entry.hold?.successor == nil else {
            self.remove(id)
            return self.answer(.removal(asker, .deleting))
        }
        self.remove(id, deleteFor: asker)
    }

    /// Ends a request whose node was deleted by another client.
    mutating func lose(_ id: RequestID) {
        self.finished.insert(id)
        self.remove(id, isDeleted: true)
        self.effects.append(.signal(.lost(id, .forced)))
    }

    /// Removes a request and its nodes, and checks the requests of this store that waited for it.
    ///
    /// - Parameters:
    ///   - id: The request.
    ///   - answer: The answer to pending questions about the request.
    ///   - isDeleted: Whether the request's node was deleted already.
    ///   - asker: The caller that waits until the node is deleted.
    private mutating func remove(
        _ id: RequestID,
        answer: AcquireResult = .gone,
        isDeleted: Bool = false,
        deleteFor asker: Asker<RemovalResult>? = nil
    ) {
        guard let entry = self.entries.removeValue(forKey: id) else { return }
        self.release(entry.blockers, of: id)
        self.unwatch(entry.hold?.watch)
        self.unwatch(entry.hold?.upgrade?.watch)
        if let node = entry.node { self.owners[node.name.text] = nil }
        self.deleteNodes(of: entry, isDeleted: isDeleted, for: asker)
        for question in entry.questions { self.answer(question, with: answer) }
        self.endConversions(of: id)
        self.wake(entry.followers, below: entry.attempt.parent)
    }

    /// Deletes all nodes that a request may have; see ``remove(_:answer:isDeleted:deleteFor:)``.
    private mutating func deleteNodes(of entry: Entry, isDeleted: Bool = false, for asker: Asker<RemovalResult>? = nil)
    {
        if let successor = entry.hold?.successor {
            self.effects.append(.delete(path: LockPath.child(successor.text, of: entry.attempt.parent)))
        }
        if let registration = entry.registration { self.effects.append(.delete(path: registration)) }
        if let path = entry.path {
            if !isDeleted { self.effects.append(.delete(path: path, asker: asker)) }
        } else if case .unresolved = entry.phase {
            self.effects.append(.search(entry.attempt))
        }
    }

    /// Lists a queue again for requests of this store that waited for another one.
    mutating func wake(_ followers: Set<RequestID>, below parent: String) {
        guard !followers.isEmpty else { return }
        for id in followers { self.stopWaiting(id) }
        self.list(followers, below: parent)
    }

    /// Removes all requests of a session that has ended, with a signal to holders and waiters.
    private mutating func endSession(_ epoch: Int) {
        self.lastEnded = max(self.lastEnded, epoch)
        for (id, entry) in self.entries where entry.attempt.epoch <= epoch {
            self.entries[id] = nil
            if let node = entry.node { self.owners[node.name.text] = nil }
            for blocker in entry.blockers { self.unwatch(blocker.watch) }
            self.unwatch(entry.hold?.watch)
            self.unwatch(entry.hold?.upgrade?.watch)
            for question in entry.questions { self.answer(question, with: .notListed(.sessionExpired)) }
            self.endConversions(of: id, failure: .sessionExpired)
            self.effects.append(.signal(entry.hold == nil ? .check(id, after: .zero) : .lost(id, .expired)))
        }
    }

    // MARK: - Time

    /// Ends expired leases and waits, and handles requests for which no event would arrive.
    private mutating func tick(at now: Instant) {
        if !self.hasChanged, let next = self.nextTick, next > now { return }
        self.hasChanged = false
        var next = now.advanced(by: .seconds(3600))
        var due: [Entry] = []
        for entry in self.entries.values {
            guard let time = entry.due else { continue }
            if time <= now { due.append(entry) }
            next = min(next, time)
        }
        self.nextTick = next
        for entry in due { self.attend(to: entry, at: now) }
    }

    private mutating func attend(to entry: Entry, at now: Instant) {
        let id = entry.request.id
        let end = entry.hold?.expires ?? entry.waitEnd
        if let end, end <= now { return self.remove(id) }
        guard let hold = entry.hold else {
            return self.list(CollectionOfOne(id), below: entry.attempt.parent)
        }
        if hold.isUnsettled { return self.settle(id) }
        if case .due(let waited) = hold.waitNote {
            self.entries[id]?.hold?.waitNote = .reading(waited)
            return self.watchOwnNode(of: id)
        }
        if !hold.isWatched { self.watchOwnNode(of: id) }
        if let upgrade = hold.upgrade, upgrade.blocker == nil, !upgrade.isChecking { self.listHolders(beside: id) }
    }

    // MARK: - What others ask for

    /// Returns the state of a request, or `nil` if it is unknown.
    subscript(id: RequestID) -> Entry? { self.entries[id] }

    /// Returns the request to which a node belongs.
    func entry(of name: LockName) -> Entry? { self.owners[name.text].flatMap { self.entries[$0] } }

    /// Returns whether a request was sent before.
    func knows(_ id: RequestID) -> Bool { self.entries[id] != nil || self.finished.contains(id) }

    /// Returns whether the nodes of a lock have to be counted before another one is created.
    func isCrowded(_ parent: String) -> Bool { self.crowded.contains(parent) }

    /// Records whether a lock has many nodes.
    mutating func note(nodes: Int, below parent: String) {
        if nodes >= Self.manyNodes {
            self.crowded.insert(parent)
        } else if !self.crowded.isEmpty {
            self.crowded.remove(parent)
        }
    }

    /// Returns a GUID for a new node of a request.
    mutating func nextGUID(for id: RequestID) -> String {
        self.serial &+= 1
        return LockName.guid(for: id, random: self.origin, serial: self.serial, layout: self.layout)
    }

    // MARK: - Finding deadlocks

    /// Records the path of the node that tells what an owner waits for.
    ///
    /// - Returns: Whether the node has to be created.
    mutating func register(_ path: String, owner: OwnerID, resource: Resource, epoch: Int) -> Bool {
        let waiting = self.entries.values.filter { entry in
            entry.request.owner == owner && entry.request.resource == resource && entry.attempt.epoch == epoch
                && (entry.hold.map { $0.upgrade != nil } ?? true)
        }
        guard let first = waiting.first, !waiting.contains(where: { $0.registration == path }) else { return false }
        self.entries[first.request.id]?.registration = path
        return true
    }

    /// Returns whether a waiting request uses this node to record what its owner waits for.
    func hasRegistration(_ path: String, epoch: Int) -> Bool {
        self.entries.values.contains { $0.registration == path && $0.attempt.epoch == epoch }
    }

    /// Records that such a node could not be created.
    mutating func unregister(_ path: String) {
        for (id, entry) in self.entries where entry.registration == path { self.entries[id]?.registration = nil }
    }

    /// Deletes the node that records what the owner of a request waits for.
    mutating func deleteRegistration(of id: RequestID) {
        guard let entry = self.entries[id], let registration = entry.registration else { return }
        self.entries[id]?.registration = nil
        self.effects.append(.delete(path: registration))
    }

    // MARK: - Effects

    mutating func unwatch(_ watch: UInt?) { if let watch { self.effects.append(.unwatch(watch)) } }
}
