// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

extension LockService {
    /// Waits for a lock, runs work while the lock is held, and releases the lock.
    ///
    /// The work runs in the caller's isolation, so it can change local variables and use the state of the calling actor.
    /// A busy actor delays the work and the release, but not the renewals or the cancellation of work that has begun.
    /// Work whose lock is lost before it begins does not run.
    ///
    /// It has a child task of its own. If the lease is lost or cannot be renewed in time, the work is **cancelled before
    /// the lock can pass to another holder**, and then awaited. Work that ignores cancellation continues without the
    /// lock: call `lease.checkValid()` before each side effect, or use the fencing token.
    ///
    /// The cancellation comes from a thread of the lock service, so that it is in time even if other code occupies all
    /// threads of Swift's concurrency pool. Handlers of `withTaskCancellationHandler` run on that thread and must be
    /// short.
    ///
    /// If the work acquires the same resource again with a scoped lock, it re-enters the lock: it gets the same lease
    /// and the same fencing token. Child tasks of the work inherit this, and take turns with each other.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - mode: The lock mode.
    ///   - lease: How long the lock stays held after its holder died; `nil` for the configured lease. The lease is
    ///     renewed while the work runs.
    ///   - waitingAtMost: The longest time to wait for the lock, or `nil` for no limit.
    ///   - priority: By how many seconds the request is moved forward in the queue, from -100 to 100.
    ///   - fairness: Whether the request keeps its position in the queue or competes with others for a free lock.
    ///   - lockDelay: How long the resource stays blocked after this holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the lock.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    ///   - work: The work to run while the lock is held.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work, whatever happened to the lock; ``LockError`` with code
    ///   ``LockError/Code/lost`` when the lock was lost before its release, even if the work has returned;
    ///   ``LockError`` with code ``LockError/Code/timeout`` when the lock was not granted within the limit;
    ///   `CancellationError` when the calling task was cancelled. A failure to release the lock is reported to the
    ///   observer and not thrown.
    @inlinable
    public func withLock<Result>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int? = nil,
        fairness: LockRequest.Fairness? = nil,
        lockDelay: Duration? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions(),
        _ work: (Lease) async throws -> Result
    ) async throws -> Result {
        let held = try await self.acquire(
            resource,
            mode: mode,
            lease: lease,
            waitingAtMost: waitingAtMost,
            priority: priority,
            fairness: fairness,
            lockDelay: lockDelay,
            label: label,
            options: options.scoped
        )
        return try await self.holding([held], inIsolation: { try await work(held) })
    }

    /// Runs work under a lock, but only if the lock is free.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - mode: The lock mode.
    ///   - lease: How long the lock stays held after its holder died; `nil` for the configured lease.
    ///   - lockDelay: How long the resource stays blocked after this holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the lock.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    ///   - work: The work to run while the lock is held.
    /// - Returns: The result of the work, or `nil` when the lock is held or other requests wait for it.
    /// - Throws: The same errors as ``withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:options:_:)``.
    @inlinable
    public func tryWithLock<Result>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        lockDelay: Duration? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions(),
        _ work: (Lease) async throws -> Result
    ) async throws -> Result? {
        let options = options.replacing(lease: lease, lockDelay: lockDelay, label: label)
        guard let held = try await self.tryAcquire(resource, mode: mode, options: options.scoped) else { return nil }
        return try await self.holding([held], inIsolation: { try await work(held) })
    }

    /// Runs work in the caller's isolation as ``holding(_:work:)`` does.
    @inlinable
    @inline(__always)
    func holding<Result>(_ leases: [Lease], inIsolation work: () async throws -> Result) async throws -> Result {
        try await lend {
            // A busy actor can have kept the work waiting until the loss of a lock has cancelled it.
            if Task.isCancelled { for lease in leases { try lease.checkValid() } }
            return try await work()
        } to: { work in
            try await self.hold(leases) { try await work.run() }
        }
    }

    /// Runs work while several locks are held, and releases the locks.
    ///
    /// The work is cancelled when one of the locks is lost, and is always awaited.
    func holding<Result: Sendable>(
        _ leases: [Lease],
        work: @escaping @Sendable () async throws -> Result
    ) async throws -> Result {
        let result = WorkResult<Result>()
        try await self.hold(leases) { result.put(try await work()) }
        return result.take()
    }

    /// The steps of ``holding(_:work:)``.
    ///
    /// They know nothing of the type of the result, because generic asynchronous code would cost more than the lock.
    @usableFromInline
    package func hold(_ leases: [Lease], work: @escaping @Sendable () async throws -> Void) async throws {
        let failure = await self.engine.runAsOwner(of: leases, work: work)
        var lost = self.engine.firstLoss(among: leases)
        // The work has the answer to a release that it has made itself.
        var awaited = leases
        if !leases.allSatisfy(\.isAwaitedByScope) {
            awaited.removeAll { $0.hold.hasEnded || self.engine.beginBackgroundRelease(of: $0) }
        }
        if awaited.count == 1 { await awaited[0].release() } else if !awaited.isEmpty { await awaited.release() }
        if lost == nil { lost = awaited.first(where: \.core.wasGoneAtRelease) }
        try self.engine.concludeWork(with: failure, after: lost)
    }
}

/// Runs a lock service for the duration of a closure.
///
/// ```swift
/// try await withLockService(store: store) { locks in
///     try await locks.withLock("nightly") { _ in try await report() }
/// }
/// ```
///
/// - Parameters:
///   - store: The store that keeps the locks.
///   - configuration: Leases, safety margins and timeouts.
///   - observer: Receives the events of the service.
///   - work: The code that uses the locks.
/// - Returns: The result of the work.
/// - Throws: The error of the work, or ``LockError`` when the store cannot work at all; the work is then cancelled.
public func withLockService<Result: Sendable>(
    store: any LockStore,
    configuration: LockServiceConfiguration = LockServiceConfiguration(),
    observer: (any LockObserver)? = nil,
    _ work: @escaping @Sendable (LockService) async throws -> Result
) async throws -> Result {
    let service = try LockService(store: store, configuration: configuration, observer: observer)
    return try await withThrowingTaskGroup(of: Result?.self) { group in
        group.addTask {
            try await service.run()
            return nil
        }
        group.addTask { try await work(service) }
        defer { group.cancelAll() }
        while let result = try await group.next() {
            if let result { return result }
        }
        throw CancellationError()
    }
}
