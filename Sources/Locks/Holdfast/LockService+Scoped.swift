// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

extension LockService {
    /// Waits for a lock, runs work while the lock is held, and releases the lock.
    ///
    /// The work runs in a child task. If the lease is lost or cannot be renewed in time, the work is **cancelled before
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
    /// For work that uses local variables or the state of an actor, call
    /// ``withLease(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:_:)``.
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
    ///   - work: The work to run while the lock is held.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work, whatever happened to the lock; ``LockError`` with code
    ///   ``LockError/Code/lost`` when the lock was lost before its release, even if the work has returned;
    ///   ``LockError`` with code ``LockError/Code/timeout`` when the lock was not granted within the limit;
    ///   `CancellationError` when the calling task was cancelled. A failure to release the lock is reported to the
    ///   observer and not thrown.
    @inlinable
    public func withLock<Result: Sendable>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int = 0,
        fairness: LockRequest.Fairness = .fair,
        lockDelay: Duration = .zero,
        label: String? = nil,
        _ work: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        let options = LockOptions(
            waitLimit: waitingAtMost,
            lease: lease,
            priority: priority,
            fairness: fairness,
            lockDelay: lockDelay,
            label: label
        )
        return try await self.withLock(resource, mode: mode, options: options, work)
    }

    /// Waits for a lock, runs work while the lock is held, and releases the lock.
    ///
    /// The same as ``withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:_:)``, with the settings as
    /// one value.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - mode: The lock mode.
    ///   - options: The wait limit and the other settings.
    ///   - work: The work to run while the lock is held. It is cancelled before the lock can pass to another holder.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work; ``LockError`` when the lock was not granted or was lost; `CancellationError`
    ///   when the calling task was cancelled.
    @inlinable
    public func withLock<Result: Sendable>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        options: LockOptions,
        _ work: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        let held = try await self.acquire(resource, mode: mode, options: options.scoped)
        return try await self.holding([held]) { try await work(held) }
    }

    /// Runs work under a lock, but only if the lock is free.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - mode: The lock mode.
    ///   - lease: How long the lock stays held after its holder died; `nil` for the configured lease.
    ///   - lockDelay: How long the resource stays blocked after this holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the lock.
    ///   - work: The work to run while the lock is held.
    /// - Returns: The result of the work, or `nil` when the lock is held or other requests wait for it.
    /// - Throws: The same errors as ``withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:_:)``.
    @inlinable
    public func tryWithLock<Result: Sendable>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        lockDelay: Duration = .zero,
        label: String? = nil,
        _ work: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result? {
        let options = LockOptions(lease: lease, lockDelay: lockDelay, label: label)
        return try await self.tryWithLock(resource, mode: mode, options: options, work)
    }

    /// Runs work under a lock, but only if the lock is free.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - mode: The lock mode.
    ///   - options: The lease, the lock delay and the label.
    ///   - work: The work to run while the lock is held.
    /// - Returns: The result of the work, or `nil` when the lock is held or other requests wait for it.
    /// - Throws: The same errors as ``withLock(_:mode:options:_:)``.
    @inlinable
    public func tryWithLock<Result: Sendable>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        options: LockOptions,
        _ work: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result? {
        guard let held = try await self.tryAcquire(resource, mode: mode, options: options.scoped) else { return nil }
        return try await self.holding([held]) { try await work(held) }
    }

    /// Runs work while several locks are held, and releases the locks.
    ///
    /// The work is cancelled when one of the locks is lost, and is always awaited.
    @inlinable
    @inline(__always)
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
