// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

extension Engine {
    /// Releases a lock: first stops its renewals, so that no new renewal can start, then calls the store.
    ///
    /// The next request of this process can be sent to the store at once. If it arrives before the release, it waits in
    /// the store's queue, and the release hands the lock over to it.
    func release(_ core: LeaseCore) async -> ReleaseReply {
        if self.beginRelease(core) { await self.awaitSuccessors(on: core.key.resource) }
        let reply = await self.releaseInStore(core)
        self.endRelease(of: core, reply: reply)
        if let claim = core.claim { await self.end(claim, afterRelease: reply) }
        return reply
    }

    /// - Returns: ``LocalEffects/isJoining``.
    @inline(never)
    private func beginRelease(_ core: LeaseCore) -> Bool {
        let isJoining = self.remove(core)
        let excess = core.validUntil.duration(to: self.now)
        guard excess > .zero, !core.isExpendable else { return isJoining }
        self.note(.outlived, with: core)
        if self.isObserved { self.warn(.outlived(core.grant, by: excess)) }
        return isJoining
    }

    @inline(never)
    private func endRelease(of core: LeaseCore, reply: ReleaseReply) {
        core.released(reply)
        if reply == .alreadyLost, core.loss == nil { self.reportLoss(of: core, because: .expired) }
        self.observe(.released(core.grant, reply: reply, held: core.acquiredAt.duration(to: self.now)))
    }

    @inline(__always)
    private func releaseInStore(_ core: LeaseCore) async -> ReleaseReply {
        // Another caller may have resumed the same grant since.
        if let claim = core.claim, self.hasEnded(claim) { return .alreadyLost }
        switch core.loss {
        case .expired, .forced:
            // The store itself reported the loss.
            self.withdrawRest(of: core)
            return .alreadyLost
        case .deadline, .stopped, nil:
            let span = self.profiler.begin(.store, of: core.key.resource)
            defer { span?.end() }
            do {
                return try await self.store.release(core.key)
            } catch {
                self.releaseFailed(core, error: error)
                return .unknown
            }
        }
    }

    /// Ends the weaker grant that the store can still have after it has lost a conversion.
    @inline(never)
    private func withdrawRest(of core: LeaseCore) {
        if core.wasConverted { self.cleanUpLater(core.key, until: self.now.advanced(by: core.lease)) }
    }

    @inline(never)
    private func releaseFailed(_ core: LeaseCore, error: any Error) {
        self.warn(.cleanUpFailed(core.key.resource, error))
        // A release of a held lock is repeated later. For a lost lock, one attempt is enough.
        if core.loss == nil { self.cleanUpLater(core.key, until: core.validUntil) }
    }

    /// Removes a lease, which stops its renewals, and admits the next request of this process.
    ///
    /// - Returns: ``LocalEffects/isJoining``.
    @discardableResult
    func remove(_ core: LeaseCore) -> Bool {
        let effects = self.state.withLock { state in
            if !state.limited.isEmpty, state.limited.removeValue(forKey: core.key.id) != nil {
                state.wheel.clear(.limit(core.key.id))
            }
            return self.removeLease(core, from: &state)
        }
        effects.perform()
        return effects.isJoining
    }

    /// The step of ``remove(_:)`` that a lost lease takes before its release.
    func removeLease(_ core: LeaseCore, from state: inout State) -> LocalEffects {
        guard let index = state.leases.index(forKey: core.key.id), state.leases.values[index] === core else {
            return LocalEffects()
        }
        state.leases.remove(at: index)
        state.wheel.clear(.lease(core.key.id))
        return self.leaveLocalQueue(core.localKey, in: &state)
    }

    /// Detaches a lock from this process, which stops renewing it.
    ///
    /// Until the store has agreed, the lock is held and renewed as before.
    func detach(_ lease: Lease) async throws -> Grant {
        let core = lease.core
        try self.checkDetaching()
        guard core.isValid(at: self.now) else { throw self.lossError(of: core) }
        guard core.isHeldOnce, !lease.hold.hasEnded else {
            throw LockError(.invalidArgument, "\(core.key.resource) is also used by an outer scope, which releases it")
        }
        try await self.confirmMode(of: core)
        try await self.detach(core.key)
        let grant = core.grant.detached
        guard lease.hold.end(), core.leave(lease.handle) else {
            throw LockError(.invalidArgument, "\(core.key.resource) was released or re-entered at the same time")
        }
        self.remove(core)
        core.endStreams()
        if let turn = lease.turn { await self.end(turn) }
        // Before the next resumer can name itself.
        await self.renameHolder(of: grant.key, to: grant.owner.detached)
        await core.claim?.release()
        return grant
    }

    /// Detaches a lock from this process and sets how long it stays held.
    func release(_ lease: Lease, after delay: Duration) async throws {
        let core = lease.core
        let range = self.recordLifetimes
        guard delay <= range.upperBound else {
            throw LockError(
                .invalidArgument,
                "a lock can be kept for \(range.upperBound.brief) at most, not \(delay.brief)"
            )
        }
        let grant = try await self.detach(lease)
        let end = self.now.advanced(by: delay)
        while true {
            var failure = LockError(
                .storeUnavailable,
                "the store did not confirm the delayed release of \(core.key.resource)"
            )
            // Sent after the last renewal of this process, because a later renewal would shorten the lease again.
            let renewal = Renewal(key: grant.key, lease: max(self.now.duration(to: end), range.lowerBound))
            do {
                switch try await self.keep(renewal) {
                case .renewed: return
                case .lost: throw self.lossError(of: core)
                case .unknown: break
                }
            } catch let error as LockError where error.isPassing {
                failure = error
            }
            // The store can still be told for as long as the lease lasts.
            guard self.now < min(core.validUntil, end), await self.pauseUncancelled(for: .milliseconds(100)) else {
                throw failure
            }
        }
    }

    private func keep(_ renewal: Renewal) async throws -> RenewReply {
        if let records = self.records { return try await records.keep(asRecord: renewal) }
        return try await self.store.renew([renewal]).first ?? .unknown
    }

    /// How long the store can keep a lock under which nobody works.
    var recordLifetimes: ClosedRange<Duration> {
        self.capabilities.minimumLease...(self.records == nil ? self.capabilities.maximumLease : Limits.maximumLease)
    }

    /// Checks that the locks of the store can outlive this process.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported``.
    func checkDetaching() throws(LockError) {
        guard self.capabilities.sessionLease == nil else {
            throw LockError(
                .unsupported,
                "a lock in the \(self.capabilities.name) store ends with the process that took it, "
                    + "so it cannot be passed on or kept after the process ends"
            )
        }
    }

    /// The result of ``adopt(_:isResumed:)``.
    enum Adoption {
        case adopted
        /// A holder in this process still relies on the lock, and has not noticed that the store has lost it.
        case blocked
        /// The service has ended, and renews no more leases.
        case stopped
    }

    /// Registers a lease, which is renewed from now on; a resumed one is a holder in the local queue already.
    func adopt(_ lease: LeaseCore, isResumed: Bool = false) -> Adoption {
        let check = lease.nextCheck(gridFrom: self.origin)
        var effects = LocalEffects()
        var loss: LossReason?
        let adoption = self.state.withLock { state -> Adoption in
            guard state.phase == .running else { return .stopped }
            if !isResumed, lease.wasRestarted || state.localQueue.isContended(lease.key.resource) {
                let fits = self.changeLocalLock(lease.key.resource, in: &state, effects: &effects) { lock, _ in
                    lock.hold(lease.localKey.id, as: lease.mode, grant: lease.key.id, at: lease.acquiredAt)
                }
                guard fits else { return .blocked }
            }
            state.leases[lease.key.id] = lease
            loss = state.earlyLosses.take(lease.key.id)
            if Self.setTimer(.lease(lease.key.id), at: check, in: &state) { effects.woken.append(self.timerEvent) }
            return .adopted
        }
        effects.perform()
        if let loss, lease.end(loss) { self.forget(lease, because: loss) }
        return adoption
    }

    /// Ends a lease whose deadline has passed, if the timekeeper has not done so yet.
    func endIfOver(_ core: LeaseCore) {
        let now = self.now
        self.endAtLimit(core, at: now)
        guard core.isHeld, now >= core.validUntil else { return }
        if core.end(.deadline) { self.forget(core, because: .deadline) }
    }

    /// Stops the renewals of a lease whose last handle was destroyed without a release.
    func abandon(_ core: LeaseCore) {
        self.remove(core)
        core.endStreams()
        self.warn(.abandoned(core.grant))
    }

    /// Renews one lease at once, outside the regular renewals.
    func renewNow(_ core: LeaseCore) async throws {
        guard core.isValid(at: self.now) else { throw self.lossError(of: core) }
        let sentAt = self.now
        let reply = try await self.renewInStore([core])[0]
        self.renewalEnded(core, reply: reply, sentAt: sentAt)
        switch reply {
        case .renewed:
            // A reply that arrives after the safety margin does not extend the lease.
            guard core.isValid(at: self.now) else { throw self.lossError(of: core) }
        case .lost: throw self.lossError(of: core)
        case .unknown: throw LockError(.storeUnavailable, "the renewal of \(core.key.resource) was not confirmed")
        }
    }

    /// Sends renewals, and returns a reply for each.
    func renewInStore(_ cores: [LeaseCore]) async throws -> [RenewReply] {
        let renewals = cores.map(\.renewal)
        var replies = try await self.store.renew(renewals)
        replies += repeatElement(.unknown, count: max(0, cores.count - replies.count))
        for (index, core) in cores.enumerated() {
            // A downgrade has overtaken the renewal, so the reply is about a mode on which nobody relies any more.
            guard case .lost = replies[index], core.renewal != renewals[index] else { continue }
            do {
                replies[index] = try await self.renewInStore([core])[0]
            } catch {
                replies[index] = .unknown
                core.renewalFailed(error)
            }
        }
        return replies
    }

    /// Handles the reply to a renewal.
    func renewalEnded(_ core: LeaseCore, reply: RenewReply, sentAt: Instant) {
        if let reason = core.renewalEnded(reply, sentAt: sentAt, at: self.now) {
            self.forget(core, because: reason)
        } else if core.loss == nil, core.isHeld {
            self.schedule(core)
        }
    }

    /// Schedules the next renewal if the lease is still held.
    private func schedule(_ core: LeaseCore) {
        let check = core.nextCheck(gridFrom: self.origin)
        let mustWake = self.state.withLock { state -> Bool in
            guard state.leases[core.key.id] != nil else { return false }
            return Self.setTimer(.lease(core.key.id), at: check, in: &state)
        }
        if mustWake { self.timerEvent.wake(.timer) }
    }
}
