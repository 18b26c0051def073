// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

extension LockService {
    /// Waits for several locks, runs work while all of them are held, and releases them.
    ///
    /// If **any** of the leases is lost, the work is cancelled before that lock can pass to another holder, and then
    /// awaited. Scoped locks of the same resources inside the work re-enter the locks.
    /// ``acquireAll(_:mode:lease:waitingAtMost:priority:lockDelay:label:)`` describes how the locks are acquired and
    /// how many round trips that takes.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order, 1 to ``MultiLease/maximumCount``. Duplicates are ignored.
    ///   - mode: The mode of all locks.
    ///   - lease: How long the locks stay held after their holder died; `nil` for the configured lease.
    ///   - waitingAtMost: The longest time to wait for all locks together, or `nil` for no limit.
    ///   - priority: By how many seconds the requests are moved forward in their queues, from -100 to 100.
    ///   - lockDelay: How long a resource stays blocked after the holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the locks.
    ///   - work: The work to run while the locks are held.
    /// - Returns: The result of the work.
    /// - Throws: The same errors as ``withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:_:)``.
    public func withLocks<Result: Sendable>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int = 0,
        lockDelay: Duration = .zero,
        label: String? = nil,
        _ work: @escaping @Sendable (MultiLease) async throws -> Result
    ) async throws -> Result {
        let options = LockOptions(
            waitLimit: waitingAtMost,
            lease: lease,
            priority: priority,
            lockDelay: lockDelay,
            label: label
        )
        return try await self.withLocks(resources, mode: mode, options: options, work)
    }

    /// Waits for several locks, runs work while all of them are held, and releases them.
    ///
    /// The same as ``withLocks(_:mode:lease:waitingAtMost:priority:lockDelay:label:_:)``, with the settings as one
    /// value.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order.
    ///   - mode: The mode of all locks.
    ///   - options: The wait limit for all locks together, and the other settings.
    ///   - work: The work to run while the locks are held.
    /// - Returns: The result of the work.
    /// - Throws: The same errors as ``withLock(_:mode:options:_:)``.
    public func withLocks<Result: Sendable>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        options: LockOptions,
        _ work: @escaping @Sendable (MultiLease) async throws -> Result
    ) async throws -> Result {
        let held = try await self.acquireAll(resources, mode: mode, options: options.scoped)
        return try await self.holding(held.leases) { try await work(held) }
    }

    /// Waits for several locks and returns when all of them are held.
    ///
    /// The call acquires either all locks or none. If it throws, no lock is held, and a lock that was granted at that
    /// moment is released. Prefer ``withLocks(_:mode:lease:waitingAtMost:priority:lockDelay:label:_:)``, which releases
    /// the locks for you.
    ///
    /// The first attempt requests all locks at once without waiting. This takes one round trip in a store that sends
    /// concurrent requests together (Redis, if one server has all the names), and otherwise one for each lock, in
    /// parallel. If some locks are held by others, the call keeps the locks that come before the first unavailable one
    /// by name and releases the rest. It then waits for the missing locks one after the other, in the order of their
    /// names. Therefore callers of `acquireAll` never deadlock with each other, in whatever order they name the
    /// resources. They can deadlock if they also hold locks of an outer scope. Deadlock detection covers that case,
    /// because all these locks have the same owner.
    ///
    /// During the first attempt, others can see a lock held for a moment, and their `tryAcquire` can fail because of
    /// it. If a lock is lost while the call waits for another one, the call throws ``LockError/Code/lost``.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order, 1 to ``MultiLease/maximumCount``. Duplicates are ignored.
    ///   - mode: The mode of all locks.
    ///   - lease: How long the locks stay held after their holder died; `nil` for the configured lease.
    ///   - waitingAtMost: The longest time to wait for all locks together, or `nil` for no limit.
    ///   - priority: By how many seconds the requests are moved forward in their queues, from -100 to 100.
    ///   - lockDelay: How long a resource stays blocked after the holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the locks.
    /// - Returns: The leases of the locks.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout`` and the holders of the lock that was waited for,
    ///   with code ``LockError/Code/invalidArgument`` for no or too many resources, or with another code when the store
    ///   fails; or `CancellationError`. In all these cases no lock is held.
    public func acquireAll(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int = 0,
        lockDelay: Duration = .zero,
        label: String? = nil
    ) async throws -> MultiLease {
        let options = LockOptions(
            waitLimit: waitingAtMost,
            lease: lease,
            priority: priority,
            lockDelay: lockDelay,
            label: label
        )
        return try await self.acquireAll(resources, mode: mode, options: options)
    }

    /// Waits for several locks and returns when all of them are held.
    ///
    /// The same as ``acquireAll(_:mode:lease:waitingAtMost:priority:lockDelay:label:)``, with the settings as one
    /// value.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order.
    ///   - mode: The mode of all locks.
    ///   - options: The wait limit for all locks together, and the other settings.
    /// - Returns: The leases of the locks.
    /// - Throws: ``LockError`` or `CancellationError`. In both cases no lock is held.
    public func acquireAll(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        options: LockOptions
    ) async throws -> MultiLease {
        var options = options
        options.fairness = .fair
        let call = AcquireCall(resource: try MultiAcquisition.first(of: resources), mode: mode, options: options)
        let leases = try await MultiAcquisition(resources, call: call, in: self.engine).obtain()
        return MultiLease(leases, inOrderOf: resources, engine: self.engine)
    }

    /// Acquires several locks only if all of them are free.
    ///
    /// The call acquires either all locks or none, and does not wait. It takes one round trip, or one for each lock in
    /// parallel. If some locks are held by others, the remaining ones are held for a moment, and releasing them takes
    /// as many round trips again.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order, 1 to ``MultiLease/maximumCount``. Duplicates are ignored.
    ///   - mode: The mode of all locks.
    ///   - lease: How long the locks stay held after their holder died; `nil` for the configured lease.
    ///   - lockDelay: How long a resource stays blocked after the holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the locks.
    /// - Returns: The leases of the locks, or `nil` when one of the locks is not free.
    /// - Throws: ``LockError`` when the store fails, or `CancellationError`. In both cases no lock is held.
    public func tryAcquireAll(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        lockDelay: Duration = .zero,
        label: String? = nil
    ) async throws -> MultiLease? {
        let options = LockOptions(lease: lease, lockDelay: lockDelay, label: label)
        return try await self.tryAcquireAll(resources, mode: mode, options: options)
    }

    /// Acquires several locks only if all of them are free.
    ///
    /// The same as ``tryAcquireAll(_:mode:lease:lockDelay:label:)``, with the settings as one value.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order.
    ///   - mode: The mode of all locks.
    ///   - options: The lease, the lock delay and the label.
    /// - Returns: The leases of the locks, or `nil` when one of the locks is not free.
    /// - Throws: ``LockError`` when the store fails, or `CancellationError`. In both cases no lock is held.
    public func tryAcquireAll(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        options: LockOptions
    ) async throws -> MultiLease? {
        let call = AcquireCall(
            resource: try MultiAcquisition.first(of: resources),
            mode: mode,
            contention: .fail,
            options: options.withoutWaiting
        )
        return try await MultiAcquisition(resources, call: call, in: self.engine).attempt()
            .map { MultiLease($0, inOrderOf: resources, engine: self.engine) }
    }

    /// Runs work under several locks, but only if all of them are free.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order, 1 to ``MultiLease/maximumCount``. Duplicates are ignored.
    ///   - mode: The mode of all locks.
    ///   - lease: How long the locks stay held after their holder died; `nil` for the configured lease.
    ///   - lockDelay: How long a resource stays blocked after the holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the locks.
    ///   - work: The work to run while the locks are held.
    /// - Returns: The result of the work, or `nil` when one of the locks is not free.
    /// - Throws: The same errors as ``withLocks(_:mode:lease:waitingAtMost:priority:lockDelay:label:_:)``.
    public func tryWithLocks<Result: Sendable>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        lockDelay: Duration = .zero,
        label: String? = nil,
        _ work: @escaping @Sendable (MultiLease) async throws -> Result
    ) async throws -> Result? {
        let options = LockOptions(lease: lease, lockDelay: lockDelay, label: label)
        return try await self.tryWithLocks(resources, mode: mode, options: options, work)
    }

    /// Runs work under several locks, but only if all of them are free.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order.
    ///   - mode: The mode of all locks.
    ///   - options: The lease, the lock delay and the label.
    ///   - work: The work to run while the locks are held.
    /// - Returns: The result of the work, or `nil` when one of the locks is not free.
    /// - Throws: The same errors as ``withLocks(_:mode:options:_:)``.
    public func tryWithLocks<Result: Sendable>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        options: LockOptions,
        _ work: @escaping @Sendable (MultiLease) async throws -> Result
    ) async throws -> Result? {
        guard let held = try await self.tryAcquireAll(resources, mode: mode, options: options.scoped) else {
            return nil
        }
        return try await self.holding(held.leases) { try await work(held) }
    }
}
