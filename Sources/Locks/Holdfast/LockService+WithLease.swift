// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

// These functions are not overloads of `withLock`. The compiler would either never choose them, or choose them for
// existing `@Sendable` closures too and move those onto their caller's actor.
extension LockService {
    /// Waits for a lock, runs work in the caller's isolation while the lock is held, and releases the lock.
    ///
    /// The work can change local variables, use the state of the calling actor without `await`, and return any type:
    ///
    /// ```swift
    /// var total = 0
    /// try await locks.withLease("invoices/42") { lease in total += try await addUp() }
    /// ```
    ///
    /// If the lease is lost or cannot be renewed in time, the work is **cancelled before the lock can pass to another
    /// holder**, and then awaited. The calling task is not cancelled, so it can try again.
    /// A busy actor delays the work and the release, but not the renewals or the cancellation.
    ///
    /// The parameters, re-entry and errors are those of
    /// ``withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:_:)``.
    public func withLease<Result>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int = 0,
        fairness: LockRequest.Fairness = .fair,
        lockDelay: Duration = .zero,
        label: String? = nil,
        _ work: (Lease) async throws -> Result
    ) async throws -> Result {
        let options = LockOptions(
            waitLimit: waitingAtMost,
            lease: lease,
            priority: priority,
            fairness: fairness,
            lockDelay: lockDelay,
            label: label
        )
        return try await self.withLease(resource, mode: mode, options: options, work)
    }

    /// Waits for a lock, runs work in the caller's isolation while the lock is held, and releases the lock.
    ///
    /// The same as ``withLease(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:_:)``, with the settings as
    /// one value.
    public func withLease<Result>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        options: LockOptions,
        _ work: (Lease) async throws -> Result
    ) async throws -> Result {
        try await lend(work) { try await self.withLock(resource, mode: mode, options: options, $0) }
    }

    /// Runs work in the caller's isolation under a lock, but only if the lock is free.
    ///
    /// The parameters and errors are those of ``tryWithLock(_:mode:lease:lockDelay:label:_:)``.
    ///
    /// - Returns: The result of the work, or `nil` when the lock is held or other requests wait for it.
    public func tryWithLease<Result>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        lockDelay: Duration = .zero,
        label: String? = nil,
        _ work: (Lease) async throws -> Result
    ) async throws -> Result? {
        let options = LockOptions(lease: lease, lockDelay: lockDelay, label: label)
        return try await self.tryWithLease(resource, mode: mode, options: options, work)
    }

    /// Runs work in the caller's isolation under a lock, but only if the lock is free.
    ///
    /// The same as ``tryWithLease(_:mode:lease:lockDelay:label:_:)``, with the settings as one value.
    public func tryWithLease<Result>(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        options: LockOptions,
        _ work: (Lease) async throws -> Result
    ) async throws -> Result? {
        try await lendIfCalled(work) { try await self.tryWithLock(resource, mode: mode, options: options, $0) }
    }

    /// Waits for several locks, runs work in the caller's isolation while all of them are held, and releases them.
    ///
    /// If **any** of the leases is lost, the work is cancelled before that lock can pass to another holder. The
    /// parameters and errors are those of ``withLocks(_:mode:lease:waitingAtMost:priority:lockDelay:label:_:)``.
    public func withLeases<Result>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int = 0,
        lockDelay: Duration = .zero,
        label: String? = nil,
        _ work: (MultiLease) async throws -> Result
    ) async throws -> Result {
        let options = LockOptions(
            waitLimit: waitingAtMost,
            lease: lease,
            priority: priority,
            lockDelay: lockDelay,
            label: label
        )
        return try await self.withLeases(resources, mode: mode, options: options, work)
    }

    /// Waits for several locks, runs work in the caller's isolation while all of them are held, and releases them.
    ///
    /// The same as ``withLeases(_:mode:lease:waitingAtMost:priority:lockDelay:label:_:)``, with the settings as one
    /// value.
    public func withLeases<Result>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        options: LockOptions,
        _ work: (MultiLease) async throws -> Result
    ) async throws -> Result {
        try await lend(work) { try await self.withLocks(resources, mode: mode, options: options, $0) }
    }

    /// Runs work in the caller's isolation under several locks, but only if all of them are free.
    ///
    /// The parameters and errors are those of ``tryWithLocks(_:mode:lease:lockDelay:label:_:)``.
    ///
    /// - Returns: The result of the work, or `nil` when one of the locks is not free.
    public func tryWithLeases<Result>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        lockDelay: Duration = .zero,
        label: String? = nil,
        _ work: (MultiLease) async throws -> Result
    ) async throws -> Result? {
        let options = LockOptions(lease: lease, lockDelay: lockDelay, label: label)
        return try await self.tryWithLeases(resources, mode: mode, options: options, work)
    }

    /// Runs work in the caller's isolation under several locks, but only if all of them are free.
    ///
    /// The same as ``tryWithLeases(_:mode:lease:lockDelay:label:_:)``, with the settings as one value.
    public func tryWithLeases<Result>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        options: LockOptions,
        _ work: (MultiLease) async throws -> Result
    ) async throws -> Result? {
        try await lendIfCalled(work) { try await self.tryWithLocks(resources, mode: mode, options: options, $0) }
    }
}
