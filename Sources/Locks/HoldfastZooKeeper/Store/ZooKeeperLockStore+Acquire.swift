// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

extension ZooKeeperLockStore {
    /// The maximum number of nodes of a lock, including those of other programs.
    static let maximumNodes = 10_000
    /// The maximum number of attempts of an operation when other clients change the nodes at the same time.
    static let maximumRounds = 32

    /// Acquires a lock or joins its queue; see ``LockStore/acquire(_:)``.
    ///
    /// A free lock takes one round trip, which creates the node and lists the queue. If the request has to wait,
    /// another round trip reads the holders. A request that does not wait takes one more, because it lists the queue
    /// first. The first request for a new lock also creates the lock's own node, which can take two more.
    ///
    /// Repeated calls for a request must use the same store object.
    ///
    /// - Parameter request: The request.
    /// - Returns: The state of the request.
    /// - Throws: ``LockError``. The request can have taken effect unless the message says otherwise.
    public func acquire(_ request: LockRequest) async throws -> AcquireReply {
        let start = Instant.now
        try self.fixedCapabilities.check(request)
        let context = try await self.connect()
        let reply = try await self.joinQueue(request, in: context)
        if case .granted = reply {
            try await self.confirmSession(for: request.lease, from: start, in: context)
        }
        return reply
    }

    /// Passes a request to the machine, and again after each obstacle that can be removed.
    private func joinQueue(_ request: LockRequest, in context: CallContext) async throws -> AcquireReply {
        let parent = self.path(of: request.resource)
        if let reply = try await self.refuse(request, at: parent, in: context) { return reply }
        let paths = try self.paths(for: request, below: parent)
        defer { self.machine.withLock { $0.entries[request.id]?.paths = paths } }
        if request.contention == .queue { self.createAhead(parent, in: context) }
        for _ in 0..<Self.maximumRounds where Instant.now < context.deadline {
            let result = await self.ask(for: self.askers.acquire, in: context) { asker in
                .request(request, parent: parent, epoch: context.connection.epoch, asker: asker)
            }
            switch result {
            case .granted(let token): return .granted(token)
            case .waiting(let position): return await self.reply(to: request, at: position, below: parent, in: context)
            case .finished: return .finished
            case .held(let token):
                // The lock can have been released by force.
                let renewals = [Renewal(key: request.key, lease: request.lease)]
                if case .renewed? = try await self.renew(renewals).first { return .granted(token) }
            case .gone: continue
            case .noParent: try await self.createParents(of: parent, in: context)
            case .unresolved(let attempt): try await self.resolve(attempt, in: context)
            case .refused(let stranger): throw self.strangerError(stranger, at: parent)
            case .notCreated(.tooManyCalls):
                throw LockError(
                    .limitReached,
                    "too many calls to ZooKeeper at \(self.address) are unanswered; nothing was sent, so try again later"
                )
            case .notCreated(let code): throw code.error(to: "create a node below \(parent)", at: self.address)
            case .notListed(let code): throw code.error(to: "look at the queue of \(parent)", at: self.address)
            }
        }
        guard Instant.now < context.deadline else {
            throw ServerCode.late.error(to: "join the queue of \(parent)", at: self.address)
        }
        throw LockError(.storeUnavailable, "the queue of \(request.resource) changed faster than it could be read")
    }

    /// Returns the reply for a request that is not granted, and removes it from the queue if it does not wait.
    private func reply(
        to request: LockRequest,
        at position: QueueMachine.QueuePosition,
        below parent: String,
        in context: CallContext
    ) async -> AcquireReply {
        let waiting = await self.describe(position, below: parent, in: context)
        guard request.contention == .queue else {
            self.handle(.leave(request.id), in: context)
            return .busy(blockers: waiting.blockers)
        }
        await self.recount(request, in: context)
        return .waiting(waiting)
    }

    /// Writes to the node of a request how many wait in its process, if that has changed.
    private func recount(_ request: LockRequest, in context: CallContext) async {
        guard let entry = self.machine.withLock({ $0[request.id] }), let path = entry.path,
            entry.waitersInProcess != request.waitersInProcess
        else { return }
        let node = await context.reply(to: .read(path: path))
        var data = NodeData.read(node.data)
        guard let version = node.stat?.version, data.owner != nil else { return }
        data.waiters = request.waitersInProcess
        let written = await context.reply(to: .write(path: path, data: data.bytes(with: self.owners), version: version))
        guard written.code == .ok else { return }
        self.machine.withLock { $0.entries[request.id]?.waitersInProcess = request.waitersInProcess }
    }

    // MARK: - Before a node is created

    /// Checks whether a request may join the queue.
    ///
    /// - Returns: The reply for a request that does not wait if the lock is held, or `nil` to continue.
    /// - Throws: ``LockError`` if the lock has too many nodes, or if the permission to delete its nodes is missing.
    private func refuse(
        _ request: LockRequest,
        at parent: String,
        in context: CallContext
    ) async throws -> AcquireReply? {
        if self.deletions.isDenied(below: parent) {
            throw LockError(
                .storeRefused,
                "ZooKeeper at \(self.address) does not permit to delete nodes below \(parent), so that locks there "
                    + "stay until the session ends; grant the permission, or use another user in the store's URL, "
                    + "as in zookeeper://user:password@host"
            )
        }
        let (isCrowded, isKnown) = self.machine.withLock { ($0.isCrowded(parent), $0.knows(request.id)) }
        guard !isKnown else { return nil }
        if isCrowded { try await self.checkNodeCount(at: parent, for: request, in: context) }
        guard request.contention == .fail else { return nil }
        let list = await context.reply(to: .children(of: parent))
        guard list.code != .noNode else {
            try await self.createParents(of: parent, in: context)
            return nil
        }
        guard list.code == .ok else { throw list.code.error(to: "list \(parent)", at: self.address) }
        let view = QueueView(list.children, layout: self.configuration.layout)
        if let stranger = view.stranger { throw self.strangerError(stranger, at: parent) }
        return view.admits(request.mode)
            ? nil : .busy(blockers: await self.holders(in: view, below: parent, in: context))
    }

    /// Returns the share of a request in the paths of the session, with room for the record of its wait.
    private func paths(for request: LockRequest, below parent: String) throws -> PathBudget.Share {
        let parents = request.holding.isEmpty && request.mode != .update ? [parent] : [parent, self.waitsNode]
        guard let share = self.machine.withLock({ $0[request.id]?.paths }) ?? self.session.paths.take(below: parents)
        else {
            throw LockError(
                .limitReached,
                "the paths of this program's locks in ZooKeeper would exceed \(PathBudget.limit) bytes, which could keep "
                    + "the servers from restarting; hold fewer locks at a time, or use shorter names"
            )
        }
        return share
    }

    /// Counts the nodes of a lock that had many when it was last listed, and throws if there are too many.
    private func checkNodeCount(at parent: String, for request: LockRequest, in context: CallContext) async throws {
        guard let children = await context.reply(to: .read(path: parent)).stat?.children else { return }
        let count = Int(children)
        self.machine.withLock { $0.note(nodes: count, below: parent) }
        guard count >= Self.maximumNodes else { return }
        throw LockError(
            .limitReached,
            "\(count) requests already hold or wait for \(request.resource); the limit is \(Self.maximumNodes), "
                + "because each new request has to list them all"
        )
    }

    /// Returns the error for a node whose children have another layout.
    private func strangerError(_ child: String, at parent: String) -> LockError {
        LockError(
            .storeRefused,
            "\(parent) is in use by locks of another layout than \(self.configuration.layout.rawValue), such as "
                + "\(child), which would not exclude those of this store; set ?layout= to that layout, or use another "
                + "path"
        )
    }

    // MARK: - Lost replies

    /// Finds out whether the node of a request was created, after the reply was lost.
    ///
    /// The search first synchronizes with the leader, and so finds every node whose creation the leader has received,
    /// also through another server. A create that arrives later belongs to an old connection, from which the leader
    /// accepts no requests any more.
    private func resolve(_ attempt: Attempt, in context: CallContext) async throws {
        let parent = attempt.parent
        let list = await context.reply(to: .current(.children(of: parent)))
        guard list.code == .ok || list.code == .noNode else {
            throw list.code.error(to: "look for a node below \(parent)", at: self.address)
        }
        let view = QueueView(list.children, layout: self.configuration.layout)
        guard let name = view.contenders.first(where: { $0.guid == attempt.guid }) else {
            return self.handle(.resolved(attempt, nil), in: context)
        }
        let found = await context.reply(to: .read(path: LockPath.child(name.text, of: parent)))
        guard found.code == .ok || found.code == .noNode else {
            throw found.code.error(to: "look for a node below \(parent)", at: self.address)
        }
        // A node of another session will be deleted with that session, so it does not count.
        let node = found.stat.flatMap { stat in
            stat.session == context.connection.id ? QueueMachine.Node(name: name, created: stat.created) : nil
        }
        self.handle(.resolved(attempt, node), in: context)
    }
}
