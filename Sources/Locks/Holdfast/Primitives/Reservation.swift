// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// Locks that no process holds and that end at a fixed time, such as the seats of a buyer.
///
/// ``LockService/reserve(_:for:label:)`` makes a reservation, and any process can confirm or cancel it. Whoever has its
/// encoded form can do that too, so keep it on the server, for example in the session.
public struct Reservation: Sendable, Hashable, Codable {
    /// In the order in which the caller named the resources.
    let grants: [Grant]

    /// The reserved resources.
    public var resources: [Resource] { self.grants.map(\.resource) }
}

extension LockService {
    /// Reserves either all resources or none, and does not wait.
    ///
    /// Each resource is locked exclusively, also if this process ends. Nothing renews the locks.
    ///
    /// - Parameters:
    ///   - resources: The resources, 1 to ``MultiLease/maximumCount``. Duplicates are ignored.
    ///   - duration: When the reservation ends, at most after the longest lease of the store.
    ///   - label: A name of the owner, shown to operators.
    /// - Returns: The reservation, or `nil` if a resource is not free.
    /// - Throws: ``LockError`` when the store fails or cannot detach locks, or `CancellationError`.
    public func reserve(_ resources: [Resource], for duration: Duration, label: String? = nil) async throws
        -> Reservation?
    {
        try self.engine.checkDetaching()
        let options = LockOptions(lease: duration, label: label)
        // An enclosing scope would release a lock that it shares.
        let held = try await OwnerContext.$current.withValue(nil) {
            try await self.tryAcquireAll(resources, mode: .exclusive, options: options)
        }
        guard let held else { return nil }
        var grants: [Grant] = []
        do {
            for lease in held.leases { grants.append(try await lease.detach()) }
            return Reservation(grants: grants)
        } catch {
            await held.release()
            for grant in grants { await self.engine.giveUp(grant.request) }
            throw error
        }
    }

    /// Returns how long a reservation still lasts, and does not prolong it.
    ///
    /// Takes one round trip for each resource.
    ///
    /// - Parameter reservation: The reservation.
    /// - Returns: The time, or `nil` if it has expired, was confirmed or cancelled, or has lost a resource.
    /// - Throws: ``LockError`` when the store fails.
    public func remainingTime(of reservation: Reservation) async throws -> Duration? {
        var times: [Duration] = []
        for grant in reservation.grants {
            let holder = try await self.holders(of: grant.resource).first { $0.reference == grant.id.reference }
            guard let remaining = holder?.remaining else { return nil }
            times.append(remaining)
        }
        return times.min()
    }

    /// Runs work under the locks of a reservation, and ends the reservation if the work returns.
    ///
    /// The locks are renewed while the work runs. If it throws, the reservation lasts until its original end. One caller
    /// at a time confirms or cancels a reservation, and a further one waits for up to 15 s.
    ///
    /// If the process dies before the locks are released, the reservation stays, and can be confirmed again. It then ends
    /// later by the time that the work has taken, and by up to one configured lease.
    ///
    /// - Parameters:
    ///   - reservation: The reservation.
    ///   - work: The work, which is cancelled if a lock is lost.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work, or ``LockError``. If the reservation has ended, the work does not run; that error
    ///   has the code ``LockError/Code/lost``, is not temporary, and has the HTTP status 410.
    public func confirm<Result>(_ reservation: Reservation, work: (MultiLease) async throws -> Result) async throws
        -> Result
    {
        guard let first = reservation.grants.first else {
            throw LockError(.invalidArgument, "a reservation has at least one resource")
        }
        // Other callers renew the locks only under this claim, so the time that is read here is the original one.
        let claim = try await self.engine.claim(first)
        var leases: [Lease] = []
        var end = self.engine.now
        do {
            guard let remaining = try await self.remainingTime(of: reservation) else {
                // The reservation may have lost only some of its resources.
                for grant in reservation.grants { await self.engine.giveUp(grant.request) }
                throw LockError(endOf: first.resource)
            }
            end = end.advanced(by: remaining)
            let lease = max(remaining, min(first.lease, self.engine.configuration.lease))
            for grant in reservation.grants {
                let core = try await self.engine.resume(grant.with(lease: lease)) { try claim.addHold() }
                leases.append(Lease(core: core, engine: self.engine))
            }
            let held = MultiLease(leases, inOrderOf: reservation.resources, engine: self.engine)
            let result = try await held.within { try await work(held) }
            await held.release()
            try self.engine.concludeWork(with: nil, after: leases.first(where: \.core.wasGoneAtRelease))
            await claim.release()
            return result
        } catch {
            for lease in leases { await self.keep(lease, until: end) }
            await claim.release()
            throw error
        }
    }

    /// Ends a reservation; does nothing if it has ended.
    ///
    /// It waits for a caller that confirms the reservation, and never takes the locks from that caller.
    ///
    /// - Parameter reservation: The reservation.
    /// - Throws: ``LockError`` when the store fails, or when another caller confirms it for more than 15 s.
    public func cancel(_ reservation: Reservation) async throws {
        guard let first = reservation.grants.first else { return }
        let claim = try await self.engine.claim(first)
        try await self.holding([claim]) {
            for grant in reservation.grants { _ = try await self.engine.store.release(grant.key) }
        }
    }

    /// Detaches a lock again, with the end that it had.
    private func keep(_ lease: Lease, until end: Engine.Instant) async {
        let remaining = self.engine.now.duration(to: end)
        if remaining > .zero, !lease.hold.hasEnded, lease.core.loss == nil {
            do { try await lease.release(after: remaining) } catch {
                self.engine.warn(.cleanUpFailed(lease.resource, error))
            }
        }
        await lease.release()
    }
}

extension Grant {
    fileprivate func with(lease: Duration) -> Grant {
        Grant(
            id: self.id,
            resource: self.resource,
            mode: self.mode,
            owner: self.owner,
            fencingToken: self.fencingToken,
            lease: lease,
            validUntil: self.validUntil
        )
    }
}
