// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

extension LockService {
    /// Waits for several locks, runs work while all of them are held, and releases them.
    ///
    /// If **any** of the leases is lost, the work is cancelled before that lock can pass to another holder, and then
    /// awaited. Scoped locks of the same resources inside the work re-enter the locks.
    ///
    /// The first attempt requests all locks at once without waiting. This takes one round trip in a store that sends
    /// concurrent requests together (Redis, if one server has all the names), and otherwise one for each lock, in
    /// parallel. If some locks are held by others, the call keeps the locks that come before the first unavailable one
    /// by name and releases the rest. It then waits for the missing locks one after the other, in the order of their
    /// names. Therefore callers of `withLocks` never deadlock with each other, in whatever order they name the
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
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    ///   - work: The work to run while the locks are held.
    /// - Returns: The result of the work.
    /// - Throws: The same errors as ``withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:options:_:)``.
    public func withLocks<Result>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int? = nil,
        lockDelay: Duration? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions(),
        _ work: (MultiLease) async throws -> Result
    ) async throws -> Result {
        let options = options.replacing(
            lease: lease,
            waitLimit: waitingAtMost,
            priority: priority,
            lockDelay: lockDelay,
            label: label
        )
        let held = try await self.acquireAll(resources, mode: mode, options: options.scoped)
        return try await self.holding(held.leases, inIsolation: { try await work(held) })
    }

    /// Waits for several locks and returns when all of them are held; if it throws, none is.
    package func acquireAll(_ resources: [Resource], mode: LockMode = .exclusive, options: LockOptions = LockOptions())
        async throws -> MultiLease
    {
        var options = options
        options.fairness = .fair
        let call = AcquireCall(resource: try MultiAcquisition.first(of: resources), mode: mode, options: options)
        let leases = try await MultiAcquisition(resources, call: call, in: self.engine).obtain()
        return MultiLease(leases, inOrderOf: resources, engine: self.engine)
    }

    /// Acquires either all locks or none, and does not wait.
    func tryAcquireAll(_ resources: [Resource], mode: LockMode, options: LockOptions) async throws
        -> MultiLease?
    {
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
    /// If some locks are held by others, the remaining ones are held for a moment.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock, in any order, 1 to ``MultiLease/maximumCount``. Duplicates are ignored.
    ///   - mode: The mode of all locks.
    ///   - lease: How long the locks stay held after their holder died; `nil` for the configured lease.
    ///   - lockDelay: How long a resource stays blocked after the holder vanished without releasing it, 0 to 60 s.
    ///   - label: A human-readable name of the owner, shown to operators and to requests that wait for the locks.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    ///   - work: The work to run while the locks are held.
    /// - Returns: The result of the work, or `nil` when one of the locks is not free.
    /// - Throws: The same errors as ``withLocks(_:mode:lease:waitingAtMost:priority:lockDelay:label:options:_:)``.
    public func tryWithLocks<Result>(
        _ resources: [Resource],
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        lockDelay: Duration? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions(),
        _ work: (MultiLease) async throws -> Result
    ) async throws -> Result? {
        let options = options.replacing(lease: lease, lockDelay: lockDelay, label: label)
        guard let held = try await self.tryAcquireAll(resources, mode: mode, options: options.scoped) else {
            return nil
        }
        return try await self.holding(held.leases, inIsolation: { try await work(held) })
    }
}
