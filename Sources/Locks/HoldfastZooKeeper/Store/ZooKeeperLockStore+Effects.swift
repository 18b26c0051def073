// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The part of the store that performs the effects of the ``QueueMachine`` and passes the replies back to it.
extension ZooKeeperLockStore {
    // MARK: - Connection

    /// Returns a connection for the calls of one operation, which share a deadline.
    func connect() async throws -> CallContext {
        let deadline = Instant.now.advanced(by: self.configuration.timeout)
        // This is the usual case, and avoids a suspension.
        if let connection = self.session.connection { return CallContext(connection: connection, deadline: deadline) }
        return CallContext(connection: try await self.session.connect(by: deadline), deadline: deadline)
    }

    /// A connection for the calls of one operation, or `nil` if there is none now.
    var currentContext: CallContext? {
        guard let connection = self.session.connection else { return nil }
        return CallContext(connection: connection, deadline: .now.advanced(by: self.configuration.timeout))
    }

    /// Waits until the leader certainly keeps the session for as long as a holder can rely on a lease.
    ///
    /// - Parameters:
    ///   - lease: The lease.
    ///   - start: When the lease starts.
    ///   - context: The connection.
    /// - Throws: ``LockError`` if that is not confirmed before the deadline of the context.
    func confirmSession(for lease: Duration, from start: Instant, in context: CallContext) async throws {
        let end = start.advanced(by: min(lease, self.session.lease))
        guard !self.session.isKept(epoch: context.connection.epoch, until: end) else { return }
        guard await self.session.confirm(context.connection, isKeptUntil: end, by: context.deadline) else {
            throw LockError(
                .storeUnavailable,
                "ZooKeeper at \(self.address) does not confirm in time that it keeps the session"
            )
        }
    }

    // MARK: - The machine

    /// Sends a question to the machine and waits for the answer.
    ///
    /// The function is `@concurrent`, so that its continuation does not run on the caller's actor.
    ///
    /// - Parameters:
    ///   - askers: The callers that wait for this kind of result.
    ///   - context: The connection for all calls that the answer requires.
    ///   - event: The function that creates the question for an asker.
    /// - Returns: The result.
    @concurrent
    func ask<Result: Sendable>(
        for askers: Askers.Table<Result>,
        in context: CallContext?,
        _ event: @Sendable (QueueMachine.Asker<Result>) -> QueueMachine.Event
    ) async -> Result {
        await withCheckedContinuation { continuation in
            self.handle(event(askers.add(continuation)), in: context)
        }
    }

    /// Passes an event to the machine, and performs the effects.
    ///
    /// - Parameters:
    ///   - event: The event.
    ///   - context: The connection for the effects, or `nil` if there is none.
    func handle(_ event: QueueMachine.Event, in context: CallContext?) {
        let effects = self.machine.withLock { $0.handle(event, at: .now) }
        for effect in effects { self.perform(effect, in: context) }
    }

    private func perform(_ effect: QueueMachine.Effect, in context: CallContext?) {
        switch effect {
        case .create(let attempt): self.create(attempt, in: context)
        case .list(let parent, let attempts):
            guard let context else { return self.handle(.listed(attempts, CallReply(code: .notConnected)), in: nil) }
            self.queueReads.read(parent, for: attempts, in: context) { self.handle(.listed($0, $1), in: $2) }
        case .watch(let node, let attempt): self.watch(node, for: attempt, in: context)
        case .unwatch(let watch): CallbackTable.shared.removeWatch(watch)
        case .delete(let path, let asker): self.delete(path, asker: asker, in: context)
        case .search(let attempt):
            self.deletions.search(parent: attempt.parent, guid: attempt.guid, over: context?.connection)
        case .readLock(let attempt):
            self.send(.read(path: attempt.parent), in: context) { self.handle(.lockRead(attempt, $0), in: context) }
        case .writeLock(let attempt, let data, let version):
            self.send(.write(path: attempt.parent, data: data, version: version), in: context) { reply in
                self.handle(.lockWritten(attempt, reply), in: context)
            }
        case .write(let data, let node, let version, let attempt):
            let path = LockPath.child(node, of: attempt.parent)
            let bytes = data.bytes(with: self.owners)
            self.send(.write(path: path, data: bytes, version: version), in: context) { _ in }
        case .settle(let attempt, let successor):
            let path = LockPath.child(successor.text, of: attempt.parent)
            self.send(.current(.read(path: path)), in: context) { reply in
                self.handle(.settled(attempt, successor: successor, reply), in: context)
            }
        case .listHolders(let attempt):
            self.send(.children(of: attempt.parent), in: context) { reply in
                self.handle(.holdersListed(attempt, reply), in: context)
            }
        case .readHolders(let names, let view, let attempt):
            let calls = names.map { ServerCall.read(path: LockPath.child($0, of: attempt.parent)) }
            context?.send(calls) { self.handle(.holdersRead(names, view, attempt, $0), in: context) }
        case .answer(let answer): self.askers.deliver(answer)
        case .signal(let signal): self.handlers.emit(signal)
        }
    }

    /// Sends a call, which fails at once if there is no connection.
    private func send(
        _ call: ServerCall,
        in context: CallContext?,
        onReply: @escaping @Sendable (CallReply) -> Void
    ) {
        guard let context else { return onReply(CallReply(code: .notConnected)) }
        context.send(call, onReply: onReply)
    }

    private func create(_ attempt: Attempt, in context: CallContext?) {
        guard let context else {
            let failure = CallReply(code: .notConnected)
            return self.handle(.created(attempt, node: failure, list: failure), in: nil)
        }
        let request = attempt.request
        let name = LockName.prefix(guid: attempt.guid, mode: request.mode, layout: self.configuration.layout)
        var data = NodeData(
            owner: request.owner,
            session: self.session.timeout,
            holding: request.holding
        )
        if request.waited > .zero { data.waited = UInt32(clamping: request.waited.millisecondsRoundedUp) }
        data.waiters = request.waitersInProcess
        let node = QueueNode(
            path: LockPath.child(name, of: attempt.parent),
            data: data.bytes(with: self.owners),
            parent: attempt.parent
        )
        guard self.beginListing(node.parent) else {
            return context.send(.create(path: node.path, data: node.data, kind: .ephemeralSequential)) { created in
                self.handle(.created(attempt, node: created, list: nil), in: context)
            }
        }
        context.connection.handle.createAndList(node, by: context.deadline) { created, list in
            self.endListing(node.parent)
            self.handle(.created(attempt, node: created, list: list), in: context)
        }
    }

    /// How many new nodes of one lock can be on their way with a list of their own, which saves a round trip.
    ///
    /// Further ones share their lists, because the work for a burst of requests would grow with its square.
    private static var mostOwnLists: Int { 8 }

    /// - Returns: Whether a new node gets a list of its own.
    private func beginListing(_ parent: String) -> Bool {
        self.ownLists.withLock { counts in
            guard counts[parent, default: 0] < Self.mostOwnLists else { return false }
            counts[parent, default: 0] += 1
            return true
        }
    }

    private func endListing(_ parent: String) {
        self.ownLists.withLock { counts in
            let rest = counts[parent, default: 1] - 1
            counts[parent] = rest > 0 ? rest : nil
        }
    }

    private func watch(_ node: String, for attempt: Attempt, in context: CallContext?) {
        let path = LockPath.child(node, of: attempt.parent)
        let watch = context?.connection.handle.addWatch(on: path) { [weak self] isDeleted in
            guard let self else { return }
            self.handle(.changed(attempt, node: node, isDeleted: isDeleted), in: self.currentContext)
        }
        self.send(.read(path: path, watch: watch), in: context) { reply in
            self.handle(.read(attempt, node: node, watch: watch, reply), in: context)
        }
    }

    private func delete(
        _ path: String,
        asker: QueueMachine.Asker<QueueMachine.RemovalResult>?,
        in context: CallContext?
    ) {
        guard let asker else { return self.deletions.delete(path, over: context?.connection) }
        self.deletions.delete(path, over: context?.connection) { [askers] code in
            askers.removal.resume(asker, with: .deleted(code))
        }
    }
}
