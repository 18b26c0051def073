// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import Synchronization

/// Hand-over to a waiting request of the same store.
///
/// The reply to the release notifies the new holder, which need not claim the lock. This is possible only if one server
/// decides alone. With replicas or several servers, these must confirm the grant first.
extension RedisLockStore {
    /// Releases a lock, and hands it to a waiting request of this store if there is one.
    func releaseAndHandOver(_ grant: GrantKey) async throws(LockError) -> ReleaseReply {
        guard self.hasLocalWaiters.load(ordering: .relaxed),
            self.localWaiters.withLock({ $0.isAwaited(grant.resource) })
        else {
            return try await self.client.run(self.commands.release(grant, minimumToken: self.minimumToken))
        }
        let sentAt = ContinuousClock.now
        let outcome: LockCommands.HandOver
        do throws(LockError) {
            outcome = try await self.client.run(self.commands.handOver(grant, channel: self.channel))
        } catch {
            self.askAgain(allFor: grant.resource)
            throw error
        }
        for (id, token) in outcome.holders {
            self.localWaiters.withLock { $0.leave(GrantKey(id: id, resource: grant.resource)) }
            // If the command was sent twice, the time of the grant is unknown.
            self.handlers.emit(outcome.isRepeat ? .granted(id) : .handedOver(id, token, since: sentAt))
        }
        if let (id, pause) = outcome.next { self.handlers.emit(.check(id, after: pause)) }
        // The first copy may have handed over the lock, and its reply was lost.
        if outcome.isRepeat { self.askAgain(allFor: grant.resource) }
        return outcome.reply
    }

    /// Makes all requests that wait for a lock ask again, because one of them may hold it without knowing.
    private func askAgain(allFor resource: Resource) {
        for (index, id) in self.localWaiters.withLock({ $0.waiters(for: resource) }).enumerated() {
            self.handlers.emit(.check(id, after: min(Limits.checkSpread * index, Limits.maximumCheckSpread)))
        }
    }

    /// Records whether a request waits.
    func note(_ reply: AcquireReply, to request: LockRequest) {
        guard self.handsOver, request.acceptsUnasked else { return }
        switch reply {
        case .waiting:
            self.hasLocalWaiters.store(true, ordering: .relaxed)
            self.localWaiters.withLock { $0.enter(request.key) }
        case .granted, .busy, .finished: self.forgetLocalWaiter(request.key)
        }
    }

    /// Removes a waiting request.
    func forgetLocalWaiter(_ request: GrantKey) {
        if self.hasLocalWaiters.load(ordering: .relaxed) { self.localWaiters.withLock { $0.leave(request) } }
    }
}
