// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

extension ZooKeeperLockStore {
    /// Renews grants; see ``LockStore/renew(_:)``.
    ///
    /// The call takes one round trip to the leader for all grants. In the same round trip it reads the nodes that are
    /// not watched: those of grants that are renewed for the first time, and others if there are too many watches.
    ///
    /// - Parameter renewals: The grants, at most ``Limits/maximumRenewalBatch``.
    /// - Returns: A reply for each grant, in the same order.
    /// - Throws: ``LockError`` if the state of all grants is unknown.
    public func renew(_ renewals: [Renewal]) async throws -> [RenewReply] {
        guard renewals.count <= Limits.maximumRenewalBatch else {
            throw LockError(.invalidArgument, "at most \(Limits.maximumRenewalBatch) grants can be renewed at once")
        }
        let ids = renewals.map(\.key.id)
        guard self.machine.withLock({ machine in ids.contains { machine[$0] != nil } }) else {
            return renewals.map { _ in .lost(.expired) }
        }
        let start = Instant.now
        let context = try await self.connect()
        await self.update(ids, in: context)
        let unwatched = self.unwatchedGrants(among: ids)
        let replies = await context.replies(
            to: [.sync(path: self.rootNode)] + unwatched.compactMap { entry in entry.path.map { .read(path: $0) } }
        )
        // If the root does not exist yet, the leader has replied as well.
        guard replies[0].code == .ok || replies[0].code == .noNode else {
            throw replies[0].code.error(to: "renew \(renewals.count) grants", at: self.address)
        }
        var unknown: Set<RequestID> = []
        for (entry, reply) in zip(unwatched, replies.dropFirst()) {
            // A grant whose mode is being changed can have another node already.
            let isGone = reply.code == .noNode && entry.hold?.successor == nil
            if reply.code != .ok, !isGone { unknown.insert(entry.request.id) }
            guard let node = entry.node?.name.text else { continue }
            self.handle(.read(entry.attempt, node: node, watch: nil, reply), in: context)
        }
        try await self.confirmSession(for: renewals.map(\.lease).max() ?? .zero, from: start, in: context)
        return self.machine.withLock { machine in
            machine.renew(renewals, epoch: context.connection.epoch, except: unknown, at: .now)
        }
    }

    /// Updates the state of requests that may have been granted, and of grants whose change of mode was interrupted.
    private func update(_ ids: [RequestID], in context: CallContext) async {
        let entries = self.machine.withLock { machine in ids.compactMap { machine[$0] } }
        for entry in entries {
            switch entry.phase {
            case .creating, .unresolved: break
            case .waiting: _ = await self.isGranted(entry.request.id, in: context)
            // If this fails, the node stays unknown, and a later tick repeats the search.
            case .held(let hold): if hold.isUnsettled { _ = await self.settle(entry.request.id, in: context) }
            }
        }
    }

    /// Returns the grants whose nodes are not watched.
    private func unwatchedGrants(among ids: [RequestID]) -> [QueueMachine.Entry] {
        let entries = self.machine.withLock { machine in ids.compactMap { machine[$0] } }
        return entries.filter { entry in
            guard let hold = entry.hold else { return false }
            return hold.watch.map(CallbackTable.shared.isPolled) ?? true
        }
    }
}
