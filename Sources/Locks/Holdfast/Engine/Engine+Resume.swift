// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// Takes up a detached lock.
///
/// To the store, all resumers of a grant are the same holder. So each one first takes a *claim*: a lock that is named
/// after the grant. It keeps the claim until it releases or detaches the lock, and loses the lock with the claim.
extension Engine {
    /// The longest lease of a claim, and so the longest time for which a dead resumer blocks the next one.
    private static let longestClaim: Duration = .seconds(15)

    /// Resumes a lock whose grant was saved, possibly by another process.
    ///
    /// - Parameters:
    ///   - grant: The grant.
    ///   - takeClaim: Returns the claim that keeps other callers from resuming it; `nil` if no work will run under it.
    /// - Returns: The state of the lock.
    /// - Throws: ``LockError``.
    func resume(_ grant: Grant, takeClaim: () async throws -> Lease?) async throws -> LeaseCore {
        var request = grant.request
        try self.capabilities.check(request)
        guard grant.isAttached != true else {
            throw LockError(
                .invalidArgument,
                "the lock on \(grant.resource) was not detached; resume the result of detach()"
            )
        }
        if !self.isRunning { try await self.ensureRunning(for: request.id, until: nil) }
        let claim = try await takeClaim()
        if claim != nil { request.owner = grant.owner.resumed(in: self.identity) }
        do { try self.admit(request) } catch {
            await claim?.release()
            throw error
        }
        defer { self.state.withLock { _ = $0.resuming.remove(request.id) } }
        do {
            let core = try await self.resumeInStore(grant, as: request, under: claim)
            claim?.core.watch(ClaimWatcher(engine: self, id: grant.id))
            self.observe(.acquired(.init(grant: core.grant, path: .resumed, waited: .zero)))
            if claim != nil { await self.renameHolder(of: grant.key, to: request.owner) }
            return core
        } catch {
            self.leaveLocalQueue(request.key)
            await claim?.release()
            throw error
        }
    }

    /// Tells the store who has a lock now.
    ///
    /// After a failure, a resumer learns of a loss only from its next renewal.
    func renameHolder(of grant: GrantKey, to owner: OwnerID) async {
        do {
            try await self.renaming?.renameHolder(of: grant, to: owner)
        } catch {
            self.log?.log(
                "the store still shows the former holder of a lock that was detached or resumed",
                at: .warning,
                fields: [LockNames.resource: grant.resource.nameInLogs, LockNames.error: ErrorText.forLog(error)]
            )
        }
    }

    /// Admits the grant to the local wait queue before the requests that wait there.
    ///
    /// A grant can have only one handle in this process.
    private func admit(_ request: LockRequest) throws {
        let isNew = self.state.withLock { $0.leases[request.id] == nil && $0.resuming.insert(request.id).inserted }
        if !isNew { throw LockError(.invalidArgument, "this process already holds the grant of \(request.resource)") }
        self.changeLocalLock(request.resource) {
            $0.addHolder(request.id, as: request.mode, grant: request.id, at: self.now)
        }
    }

    /// Takes the claim of a grant, and waits until that of a dead resumer has expired.
    func claim(_ grant: Grant) async throws -> Lease {
        // A renewed lock has at least two thirds of its lease left, so it outlasts the claim.
        let lease = max(min(grant.lease / 2, Self.longestClaim), self.capabilities.minimumLease)
        let call = AcquireCall(
            resource: grant.resource.appending("resumed-\(grant.id.reference)"),
            options: LockOptions(waitLimit: lease + Self.grace, lease: lease, label: "resumer")
        )
        let taken = "another caller has resumed the lock on \(grant.resource)"
        do {
            guard let claim = try await self.acquire(call) else { throw LockError(.timeout, taken) }
            return claim
        } catch let error as LockError where error.code == .timeout {
            throw LockError(.timeout, taken, blockers: error.blockers)
        }
    }

    /// Returns whether the store may have given a claim to another caller.
    func hasEnded(_ claim: Lease) -> Bool {
        claim.core.loss == .expired || claim.core.loss == .forced || self.now >= claim.core.validUntil
    }

    /// Ends the claim of a lock that was released.
    @inline(never)
    func end(_ claim: Lease, afterRelease reply: ReleaseReply) async {
        guard reply == .unknown else {
            await claim.release()
            return
        }
        // The release is repeated for as long as the claim lasts, and must not hit the next resumer.
        if claim.hold.end() { self.remove(claim.core) }
    }

    private func resumeInStore(_ grant: Grant, as request: LockRequest, under claim: Lease?) async throws -> LeaseCore {
        let sentAt = self.now
        let reply = try await self.store.renew([Renewal(key: grant.key, lease: grant.lease)]).first ?? .unknown
        var isWanted = false
        switch reply {
        case .renewed(let revokeRequested): isWanted = revokeRequested
        case .lost: throw LockError(endOf: grant.resource)
        case .unknown: throw LockError(.storeUnavailable, "the store did not say whether the grant is still held")
        }
        // The mode may have changed after the grant was saved, so the state in the store is used.
        let status = try await self.store.status(of: grant.resource)
        guard let holder = status.holders.first(where: { $0.reference == grant.id.reference }) else {
            throw LockError(endOf: grant.resource)
        }
        var request = request
        request.mode = holder.mode
        let core = LeaseCore(
            request: request,
            localID: request.id,
            token: holder.fencingToken ?? grant.fencingToken,
            timeline: self.timeline(grant.lease, from: sentAt),
            acquiredAt: sentAt,
            claim: claim
        )
        self.changeInLocalQueue(core)
        // Not released here, because another service can still resume the grant.
        guard self.adopt(core, isResumed: true) == .adopted else { throw self.stoppedError }
        if isWanted, core.askToRelease() { self.observe(.revokeRequested(core.grant)) }
        return core
    }
}

extension Grant {
    /// The request that the store knows for this grant.
    var request: LockRequest {
        LockRequest(
            id: self.id,
            resource: self.resource,
            mode: self.mode,
            owner: self.owner,
            lease: self.lease,
            contention: .fail
        )
    }
}

/// Ends a resumed lease when its claim is lost.
private final class ClaimWatcher: LeaseWatcher {
    private let engine: Engine
    private let id: RequestID

    init(engine: Engine, id: RequestID) {
        self.engine = engine
        self.id = id
    }

    func leaseWasLost() {
        guard let core = self.engine.state.withLock({ $0.leases[self.id] }), let reason = core.claim?.core.loss else {
            return
        }
        if core.end(reason) { self.engine.forget(core, because: reason) }
    }
}
