// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// Acquires locks in a store and renews their leases.
///
/// ```swift
/// let locks = try LockService(store: store)
/// // The service needs a task that runs it: in a task group, a ServiceGroup, or `withLockService`.
/// group.addTask { try await locks.run() }
///
/// try await locks.withLock("invoices/42") { lease in
///     try await ledger.write(total, fencedBy: lease.fencingToken)
/// }
/// ```
///
/// From the grant until ``Lease/validUntil`` on this machine's clock, the store grants no conflicting lock, as long as
/// the store keeps its own guarantees. Work under a scoped lock is *cancelled* before that deadline. Work that ignores
/// cancellation, or whose machine was suspended, can continue after the deadline. Use fencing tokens to reject its
/// writes.
///
/// Use one service for each store in a process. Requests of the same service for the same resource are queued in the
/// process before anything is sent, and all leases of a service are renewed together.
///
/// Tasks of one process get a lock in their order of arrival, and the store's work for each does not grow with their
/// number. Another process can overtake them, and operators do not see them, in their first 100 ms and after 32 or more
/// holds of under 10 ms in a row. ZooKeeper keeps the queue positions of 32 waiters of a process, and Redlock none.
public final class LockService: Sendable {
    let engine: Engine
    /// The observer, if it wants the events of scheduled jobs.
    let jobObserver: (any JobObserver)?
    /// The schedules that run on this service.
    package let schedules = RunningSchedules()
    let secondStore = Mutex<SecondStore?>(nil)

    /// Creates a service.
    ///
    /// Nothing is sent and no background work starts before ``run()``.
    ///
    /// - Parameters:
    ///   - store: The store that keeps the locks.
    ///   - configuration: Leases, safety margins and timeouts.
    ///   - observer: Receives the events of the service. Combine several observers with ``ObserverGroup``.
    ///   - clock: The clock that measures leases. Replace it only in tests.
    ///   - generator: The source of request ids. Its numbers must be unpredictable, because the ids are secret.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when a setting is out of range.
    public init(
        store: any LockStore,
        configuration: LockServiceConfiguration = LockServiceConfiguration(),
        observer: (any LockObserver)? = nil,
        clock: any LeaseClock = ContinuousClock(),
        generator: any RandomNumberGenerator & Sendable = BlockRandomNumberGenerator()
    ) throws(LockError) {
        try configuration.validate()
        self.jobObserver = observer as? any JobObserver
        self.engine = Engine(
            store: store,
            configuration: configuration,
            observer: observer,
            clock: clock,
            generator: generator
        )
    }

    /// The identity of this process, as other users of the store see it.
    public var identity: ProcessIdentity { self.engine.identity }

    /// The features of the store.
    public var capabilities: StoreCapabilities { self.engine.store.capabilities }

    /// Runs the background work until the task is cancelled: renewals, deadlines and the wake-up of waiting requests.
    ///
    /// Call it once, in a task that you own. When it ends, waiting requests throw ``LockError/Code/notRunning``, held
    /// leases are lost with the reason ``LossReason/stopped``, and work under scoped locks is cancelled. Therefore stop
    /// the users of the locks first.
    ///
    /// The function returns when its task is cancelled or, with the package trait `ServiceLifecycle`, when its service
    /// group shuts down.
    ///
    /// - Throws: ``LockError`` when the store cannot work at all, for example because of a wrong password.
    public func run() async throws {
        try await runService(self.runUntilRefused) { self.stop() }
    }

    private func runUntilRefused() async throws { try await self.engine.run { _ in true } }

    /// Runs the service as a part of another one, which stops it when its own graceful shutdown needs no more locks.
    ///
    /// - Parameter endsService: Returns whether a refusal of the store ends the service; otherwise it is waited out.
    /// - Throws: That refusal.
    package func runUntilStopped(endingIf endsService: @escaping @Sendable (any Error) -> Bool) async throws {
        try await self.engine.run(endingIf: endsService)
    }

    /// Makes ``runUntilStopped(endingIf:)`` return, which cancels the work under all locks.
    package func stop() { self.engine.stopRequest.wake(.stopped) }

    /// The lease of locks that do not set their own.
    package var defaultLease: Duration { self.engine.configuration.lease }

    /// The store, for commands that run a service of their own on it.
    package var store: any LockStore { (self.engine.store as? MeasuredStore)?.store ?? self.engine.store }

    /// Throws the reason why the service has stopped, if it has.
    package func checkNotStopped() throws(LockError) { try self.engine.checkNotStopped() }

    /// Returns a test of whether all locks that are held now have been released.
    package func releaseCheck() -> @Sendable () -> Bool {
        let held = self.engine.state.withLock { Array($0.leases.values) }
        return { held.allSatisfy { $0.releaseReply != nil } }
    }

    // MARK: - Unscoped locks

    /// Waits for a lock and returns its lease.
    ///
    /// Prefer ``withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:options:_:)``, which releases the lock
    /// for you.
    ///
    /// A free lock takes one round trip. If the task is cancelled while it waits, the request leaves the queue, and a
    /// lock that was granted at the same moment is released.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - mode: The lock mode.
    ///   - lease: How long the lock stays held after its holder died; `nil` for the configured lease.
    ///   - waitingAtMost: The longest time to wait for the lock, or `nil` for no limit. With zero, the request is
    ///     tried once. If the service is not running yet, the request waits at least 1 s for it; see
    ///     ``LockServiceConfiguration/startupTimeout``.
    ///   - priority: By how many seconds the request is moved forward in the queue, from -100 to 100.
    ///   - fairness: Whether the request keeps its position in the queue or competes with others for a free lock.
    ///   - lockDelay: How long the resource stays blocked after this holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the lock.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    /// - Returns: The lease of the lock.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout`` and the holders in ``LockError/blockers`` when
    ///   the lock was not granted within the limit, with code ``LockError/Code/storeUnavailable`` when the store did
    ///   not answer within the limit, or with another code when the store fails; `CancellationError` when the task was
    ///   cancelled. In all these cases no lock is held. A lock that the store grants later is released in the
    ///   background.
    public func acquire(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int? = nil,
        fairness: LockRequest.Fairness? = nil,
        lockDelay: Duration? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions()
    ) async throws -> Lease {
        let options = options.replacing(
            lease: lease,
            waitLimit: waitingAtMost,
            priority: priority,
            fairness: fairness,
            lockDelay: lockDelay,
            label: label
        )
        guard let lease = try await self.engine.acquire(AcquireCall(resource: resource, mode: mode, options: options))
        else {
            // A store that answers a queueing request with "busy" violates its contract. Report it instead of trapping.
            throw LockError(.storeCorrupted, "the \(self.capabilities.name) store refused to queue for \(resource)")
        }
        return lease
    }

    /// Acquires a lock only if it is free.
    ///
    /// Takes at most one round trip.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - mode: The lock mode.
    ///   - lease: How long the lock stays held after its holder died; `nil` for the configured lease.
    ///   - lockDelay: How long the resource stays blocked after this holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the lock.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    /// - Returns: The lease of the lock, or `nil` when the lock is held or other requests wait for it.
    /// - Throws: ``LockError`` when the store fails, or `CancellationError`. In both cases no lock is held.
    public func tryAcquire(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        lockDelay: Duration? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions()
    ) async throws -> Lease? {
        let options = options.replacing(lease: lease, lockDelay: lockDelay, label: label)
        let call = AcquireCall(resource: resource, mode: mode, contention: .fail, options: options.withoutWaiting)
        return try await self.engine.acquire(call)
    }

    /// Resumes a lock that this process or another one has detached.
    ///
    /// Only one caller has the lock at a time. A further caller waits for half of the lease, 15 s at most, and so gets
    /// the lock if the first one has died or detaches it again. For the same reason, a resumed lock outlasts an outage of
    /// the store only for that time. All resumers have the same fencing token.
    ///
    /// The lease begins again. To check or end locks without prolonging them, use a ``Reservation``.
    ///
    /// Takes four round trips. If the lock's mode was changed after the grant was saved, the lease has the mode and the
    /// fencing token that the store reports.
    ///
    /// - Parameter grant: The grant, as returned by ``Lease/detach()``.
    /// - Returns: The lease of the lock, renewed.
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` when the lock is no longer held, with code
    ///   ``LockError/Code/timeout`` when another caller has resumed it, or with code ``LockError/Code/invalidArgument``
    ///   when it was not detached.
    public func resume(_ grant: Grant) async throws -> Lease {
        Lease(core: try await self.engine.resume(grant) { try await self.engine.claim(grant) }, engine: self.engine)
    }

    /// Resumes a lock only to renew it and detach it again, which excludes no other caller.
    package func resumeForRenewal(_ grant: Grant) async throws -> Lease {
        Lease(core: try await self.engine.resume(grant) { nil }, engine: self.engine)
    }

    // MARK: - For operators

    /// Returns the state of one resource.
    ///
    /// Takes one round trip. The state can be outdated by the time it is returned.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders and waiters; both are empty when the resource is free.
    /// - Throws: ``LockError`` when the store fails.
    public func status(of resource: Resource) async throws -> ResourceStatus {
        try await self.engine.store.status(of: resource)
    }

    /// Returns the holders of a resource.
    ///
    /// Takes one round trip. The list can be outdated by the time it is returned.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders; empty when the resource is free.
    /// - Throws: ``LockError`` when the store fails.
    public func holders(of resource: Resource) async throws -> [Holder] {
        try await self.status(of: resource).holders
    }

    /// Lists all resources that are not free: held, waited for, or blocked by a lock delay.
    ///
    /// It leaves out the records of `once` and of schedules, and the standbys of schedules and elections, which
    /// ``status(of:)`` shows. The sequence reads page by page. Each page takes one round trip, which is made when the iteration reaches it.
    ///
    /// - Parameter pattern: The names to include.
    /// - Returns: The sequence. Resources that change during the iteration can be missing or appear twice.
    public func survey(_ pattern: ResourcePattern = .all) -> Survey {
        Survey(store: self.engine.store, pattern: pattern)
    }

    /// Asks the holders of a resource to release it.
    ///
    /// The holders receive ``LeaseEvent/revokeRequested`` and keep the lock until they release it.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders that were asked.
    /// - Throws: ``LockError`` when the store fails.
    public func revoke(_ resource: Resource) async throws -> RevokeReply {
        try await self.engine.store.revoke(resource)
    }

    /// Takes a resource away from its holders and grants it to the next waiter.
    ///
    /// The holders are notified, but can continue to work for a moment. Only a resource that checks fencing tokens is
    /// protected from their late writes.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The previous holders.
    /// - Throws: ``LockError`` when the store fails. It is then unknown whether the lock was taken away.
    public func forceRelease(_ resource: Resource) async throws -> [Holder] {
        try await self.engine.store.forceRelease(resource)
    }
}
