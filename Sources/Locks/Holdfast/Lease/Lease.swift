// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A lock that this process holds or has held.
///
/// The service renews the lease in the background until ``release()``. The lock can be relied on until ``validUntil``.
/// A lease does not guarantee that no other process *acts* as holder at the same time: a process that was paused beyond
/// its deadline does not notice that until it checks. Call ``checkValid()`` before each side effect, and pass
/// ``fencingToken`` to a resource that rejects older tokens (see ``FencedStore``).
///
/// If a lease is destroyed without a call of ``release()``, its renewals stop, and the lock becomes free when the lease
/// expires.
public final class Lease: Sendable {
    let core: LeaseCore
    let engine: Engine
    /// Whether the end of a scope waits for the release.
    let awaitsRelease: Bool
    /// Whether this handle has released its hold.
    let hold = HoldFlag()
    let handle: HandleModes.Handle
    /// The turn of a re-entry among the tasks of its owner.
    let turn: Turn?

    init(
        core: LeaseCore,
        handle: HandleModes.Handle = HandleModes.first,
        turn: Turn? = nil,
        engine: Engine,
        awaitsRelease: Bool = true
    ) {
        self.handle = handle
        self.turn = turn
        self.awaitsRelease = awaitsRelease
        self.core = core
        self.engine = engine
    }

    deinit {
        guard self.hold.end() else { return }
        if self.leave() { self.engine.abandon(self.core) }
        if let turn = self.turn { self.engine.runLater { [engine] in await engine.end(turn) } }
    }

    /// Whether the end of a scope has to release this handle and wait for the reply.
    var isAwaitedByScope: Bool { self.awaitsRelease && !self.hold.hasEnded }

    /// Returns another handle, so that the lock is held until both are released.
    package func addHold() throws -> Lease {
        guard let handle = self.core.addHandle(as: nil, at: self.engine.now) else {
            throw self.engine.lossError(of: self.core)
        }
        return Lease(core: self.core, handle: handle, engine: self.engine, awaitsRelease: self.awaitsRelease)
    }

    /// Removes the hold of this handle.
    ///
    /// - Returns: Whether it was the last hold.
    private func leave() -> Bool {
        if self.core.leave(self.handle) { return true }
        self.core.liftLimit(of: ObjectIdentifier(self))
        if self.engine.weaken(self.core) { self.engine.confirmModeLater(of: self.core, after: .zero) }
        return false
    }

    /// The locked resource.
    public var resource: Resource { self.core.key.resource }
    /// The current mode of the lock, which is the same for all handles of a re-entered lock.
    public var mode: LockMode { self.core.mode }
    /// The fencing token, a number that the protected resource can check.
    ///
    /// It stays the same through re-entry, renewals and downgrades. An upgrade creates a new token.
    public var fencingToken: FencingToken { self.core.token }
    /// The deadline until which the lock can be relied on.
    ///
    /// Each confirmed renewal moves it forward, at most to one safety margin after ``LockOptions/atMost``.
    public var validUntil: ContinuousClock.Instant { self.core.validUntil.clockInstant }
    /// The owner that holds the lock.
    public var owner: OwnerID { self.core.owner }
    /// The current grant.
    ///
    /// It contains the secret request id. To pass the lock on, use the result of ``detach()`` instead.
    public var grant: Grant { self.core.grant }

    /// Throws an error if the lock can no longer be relied on.
    ///
    /// Makes no round trip.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` when the lock was lost or released, or its deadline
    ///   has passed.
    public func checkValid() throws(LockError) {
        if !self.core.isValid(at: self.engine.now) { throw self.engine.lossError(of: self.core) }
    }

    /// Renews the lease now, in addition to the automatic renewals.
    ///
    /// Takes one round trip.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` when the store reports that the lock is lost, or
    ///   with code ``LockError/Code/storeUnavailable`` when the store did not answer; the lease is then valid until its
    ///   deadline.
    public func renew() async throws {
        try await self.engine.renewNow(self.core)
    }

    /// Upgrades an `update` lock to an exclusive lock.
    ///
    /// The call waits until all readers have released the lock, and no new holders are admitted meanwhile. The lease is
    /// renewed while the call waits. Afterwards ``mode`` is exclusive and ``fencingToken`` is new, for all handles of a
    /// re-entered lock. The upgrade takes one round trip if there are no readers, and does nothing if the lock is
    /// already exclusive.
    ///
    /// If the call throws any error other than `lost`, the lock is held as `update` again, and the requests that waited
    /// for it can proceed. A store that does not answer is asked again for the outage timeout, as for any request.
    ///
    /// - Parameter waitingAtMost: The longest time to wait for the readers, or `nil` for no limit.
    /// - Throws: ``LockError`` with code ``LockError/Code/upgradeConflict`` at once when the lock is held as `shared`
    ///   or another task changes the mode of the same lease; with code ``LockError/Code/timeout``,
    ///   ``LockError/Code/deadlock`` or ``LockError/Code/lost``; with code ``LockError/Code/unsupported`` when the
    ///   store cannot change lock modes; or `CancellationError`.
    public func upgrade(waitingAtMost: Duration? = nil) async throws {
        try await self.engine.upgrade(self, waitingAtMost: waitingAtMost)
    }

    /// Downgrades the lock to a weaker mode without releasing it.
    ///
    /// No conflicting request is granted in between. The fencing token stays the same. The downgrade takes one round
    /// trip and is completed even if the task is cancelled.
    ///
    /// A re-entered lock keeps the strongest mode of its handles, until those are downgraded or released too.
    ///
    /// - Parameter mode: `shared`, or `update` to be able to upgrade again later.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when the present mode is weaker than the
    ///   new one, with code ``LockError/Code/lost`` when the lock is no longer held, or with another code when the
    ///   store fails; the lease then has the new mode, and the service tells the store in the background.
    public func downgrade(to mode: LockMode = .shared) async throws {
        try await self.engine.downgrade(self, to: mode)
    }

    /// Releases the lock.
    ///
    /// The release is completed even if the task is cancelled. It takes one round trip, or none if the store has
    /// already reported the lock as lost. Further calls do nothing: they return the same result, or
    /// ``ReleaseReply/released`` while the first call is in progress. A re-entered lock is released when its last
    /// handle is released; calls on the other handles return ``ReleaseReply/released``.
    ///
    /// - Returns: The result of the release. After ``ReleaseReply/unknown`` the service repeats the release in the
    ///   background until the lease has expired.
    @discardableResult
    public func release() async -> ReleaseReply {
        guard self.hold.end() else { return self.core.releaseReply ?? .released }
        let isLast = self.leave()
        if let turn = self.turn { await self.engine.end(turn) }
        return isLast ? await self.engine.release(self.core) : .released
    }

    /// Stops renewing the lock and lets it expire after a delay, even if this process exits earlier.
    ///
    /// Use it for short jobs that must not start again on a host whose clock is slightly behind. It takes three round
    /// trips, or four in a store that ties locks to processes. A store that does not answer is asked again until the
    /// lease or the delay ends.
    ///
    /// - Parameter delay: How long the lock stays held from now, at most 24 h.
    /// - Throws: The errors of ``detach()``, with the lock held and renewed as before; or the error of the store when
    ///   it did not confirm the delay, in which case the lock ends with its lease.
    public func release(after delay: Duration) async throws {
        try await self.engine.release(self, after: delay)
    }

    /// Whether another user has asked the holders to release the lock.
    ///
    /// ``events`` reports the moment of the request.
    package var isRevokeRequested: Bool { self.core.isRevokeRequested }

    /// Stops renewing the lock without releasing it, so that another process can take it over.
    ///
    /// - Returns: The grant for ``LockService/resume(_:)``. It is valid until its `validUntil` unless it is renewed.
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` when the lock is no longer held, with code
    ///   ``LockError/Code/invalidArgument`` when an outer scope of the same owner also uses it or it has a limit
    ///   (``LockOptions/atMost``), or with another code when the store fails. Except after `lost`, the lock is held and
    ///   renewed as before.
    public func detach() async throws -> Grant {
        guard self.core.limitDue == nil || self.core.loss != nil else {
            throw LockError(
                .invalidArgument,
                "\(self.resource) cannot be detached, because nobody would enforce atMost"
            )
        }
        return try await self.engine.detach(self)
    }

    /// Detaches a lock that serves as a record and that nobody renews or releases.
    ///
    /// - Throws: As ``detach()``; the lock is released then.
    func detachOrRelease() async throws {
        do {
            _ = try await self.detach()
        } catch {
            await self.release()
            throw error
        }
    }

    /// A stream of the events of this lease, starting with ``LeaseEvent/acquired``.
    ///
    /// Each access returns a new stream. A stream buffers the newest 16 events for a slow reader and ends after the
    /// release.
    public var events: AsyncStream<LeaseEvent> { self.core.events() }
}
