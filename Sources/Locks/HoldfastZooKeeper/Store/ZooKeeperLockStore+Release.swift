// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

extension ZooKeeperLockStore {
    /// Releases a lock; see ``LockStore/release(_:)``.
    ///
    /// With ``ZooKeeperConfiguration/Release/background``, the call takes no round trip. The delete is
    /// queued for sending and is repeated until it succeeds. Later requests of this process reach the servers after it.
    /// If another program learns of the release in another way, it can find the lock still held for a moment. With
    /// ``ZooKeeperConfiguration/Release/confirmed``, the default, the call takes one round trip.
    ///
    /// - Parameter grant: The grant.
    /// - Returns: The result of the release.
    /// - Throws: ``LockError`` if there is no connection. The node is deleted after the reconnect, or when the session
    ///   ends.
    public func release(_ grant: GrantKey) async throws -> ReleaseReply {
        let context = self.currentContext
        if self.isWaiting(grant.id) {
            // The request can have been granted without this store knowing it yet.
            guard await self.isGranted(grant.id, in: context) else { return .alreadyLost }
        }
        let isConfirmed = self.configuration.release == .confirmed
        let result = await self.ask(for: self.askers.removal, in: context) { asker in
            .release(grant.id, isConfirmed: isConfirmed, asker: asker)
        }
        switch result {
        case .deleting where context != nil, .deleted(.ok): return .released
        case .deleting: throw ServerCode.notConnected.error(to: "release \(grant.resource)", at: self.address)
        case .deleted(.noNode):
            // The node was deleted by force, but the store has not been notified yet.
            self.handlers.emit(.lost(grant.id, .forced))
            return .alreadyLost
        case .deleted(let code): throw code.error(to: "release \(grant.resource)", at: self.address)
        case .notFound: return .alreadyLost
        }
    }

    /// Withdraws a request, whether it waits or was granted; see ``LockStore/withdraw(_:)``.
    ///
    /// The call takes one round trip for a grant and two for a waiting request. If the delete of the node fails, the
    /// store repeats it until it succeeds.
    ///
    /// - Parameter request: The request.
    /// - Returns: The result of the withdrawal.
    /// - Throws: Nothing. The node is deleted at the latest when the session ends.
    public func withdraw(_ request: GrantKey) async throws -> WithdrawReply {
        let context = self.currentContext
        var isGranted = self.machine.withLock { $0[request.id]?.hold != nil }
        if self.isWaiting(request.id) { isGranted = await self.isGranted(request.id, in: context) }
        let result = await self.ask(for: self.askers.removal, in: context) { .withdraw(request.id, asker: $0) }
        switch result {
        case .deleted(.noNode):
            // The node was deleted by force, but the store has not been notified yet.
            if isGranted { self.handlers.emit(.lost(request.id, .forced)) }
            return .notFound
        case .deleting, .deleted: return isGranted ? .released : .withdrawn
        case .notFound: return .notFound
        }
    }

    private func isWaiting(_ id: RequestID) -> Bool {
        self.machine.withLock { if case .waiting? = $0[id]?.phase { true } else { false } }
    }

    /// Checks whether a waiting request has been granted.
    func isGranted(_ id: RequestID, in context: CallContext?) async -> Bool {
        await self.ask(for: self.askers.isGranted, in: context) { .isGranted(id, asker: $0) }
    }
}
