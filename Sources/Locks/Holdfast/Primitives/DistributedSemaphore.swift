// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// A semaphore that limits how many holders can work at the same time, across all users of a store.
///
/// ```swift
/// let slots = try DistributedSemaphore("reports/slots", permits: 4, on: locks)
/// try await slots.withPermit { lease in try await render() }
/// ```
///
/// Each permit is a separate lease. The permit of a holder that died becomes free when its lease expires, whatever the
/// other holders do. Work under a permit is cancelled before its lease can expire, as under a lock. Permits are granted
/// in order of arrival, adjusted by priority. They are not re-entrant: work that holds a permit and acquires another
/// one needs two, and waits for itself if there is only one.
///
/// If work ignores cancellation or its machine was suspended, more than ``permits`` holders can work for a while.
/// ``Lease/fencingToken`` grows with every permit. Since the work of several holders overlaps, the token puts them in
/// order but does not exclude earlier ones.
///
/// The store does not keep the number of permits but uses the number in each request (see ``resize(to:)``). All users
/// must use the same number.
public final class DistributedSemaphore: Sendable {
    /// The largest number of permits.
    ///
    /// The store checks all holders for each request.
    public static let maximumPermits = 10_000

    /// The name of the semaphore.
    public let resource: Resource
    private let locks: LockService
    private let count: Mutex<Int>

    /// Creates a description of a semaphore.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - resource: The name of the semaphore. Locks of other modes on the same name exclude all permits.
    ///   - permits: The number of permits, 1 to ``maximumPermits``.
    ///   - locks: The service that keeps the semaphore.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when the number is out of range.
    public init(_ resource: Resource, permits: Int, on locks: LockService) throws(LockError) {
        try Self.check(permits)
        self.resource = resource
        self.locks = locks
        self.count = Mutex(permits)
    }

    /// The number of permits that new requests of this object use.
    public var permits: Int { self.count.withLock { $0 } }

    /// Changes the number of permits for **later requests of this object**.
    ///
    /// Nothing is sent, and no permit is taken away. The store uses the number in each request: it grants a request if
    /// fewer than that number of permits are held. After a change:
    /// - Current holders keep their permits, even if there are now more holders than permits. New permits are granted
    ///   when enough holders have left.
    /// - A request that already waits keeps its old number. While it is first in the queue, the requests behind it
    ///   wait too, whatever their number.
    /// - Other ``DistributedSemaphore`` objects, in this process and in others, keep their number. Resize all of them. Until
    ///   then, objects with a larger number can use all permits up to that number.
    ///
    /// - Parameter permits: The new number of permits, 1 to ``maximumPermits``.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when the number is out of range.
    public func resize(to permits: Int) throws(LockError) {
        try Self.check(permits)
        self.count.withLock { $0 = permits }
    }

    /// Returns how many permits are free, based on this object's number of permits; never below zero.
    ///
    /// Takes one round trip. The number can be outdated by the time it is returned, and it does not count waiting
    /// requests, which can be granted the free permits first. To acquire a permit without waiting, use
    /// ``tryAcquire(lease:label:options:)``.
    ///
    /// - Returns: The number of free permits.
    /// - Throws: ``LockError`` when the store fails.
    public func available() async throws -> Int {
        max(0, self.permits - (try await self.locks.holders(of: self.resource).count))
    }

    /// Waits for a permit, runs work while the permit is held, and releases the permit.
    ///
    /// Round trips, cancellation and loss are the same as in
    /// ``LockService/withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:options:_:)``.
    ///
    /// - Parameters:
    ///   - lease: How long the permit stays held after its holder died; `nil` for the configured lease.
    ///   - waitingAtMost: The longest time to wait for a permit, or `nil` for no limit.
    ///   - priority: By how many seconds the request is moved forward in the queue, from -100 to 100.
    ///   - label: A human-readable name of the owner, shown to operators who inspect the semaphore.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    ///   - work: The work to run while the permit is held.
    /// - Returns: The result of the work.
    /// - Throws: The same errors as for a lock.
    public func withPermit<Result>(
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions(),
        _ work: (Lease) async throws -> Result
    ) async throws -> Result {
        let options = options.replacing(lease: lease, waitLimit: waitingAtMost, priority: priority, label: label)
        return try await self.locks.withLock(self.resource, mode: .permit(of: self.permits), options: options, work)
    }

    /// Runs work in the caller's isolation under a permit, but only if one is free and no other request waits for it.
    ///
    /// - Parameters:
    ///   - lease: How long the permit stays held after its holder died; `nil` for the configured lease.
    ///   - label: A human-readable name of the owner, shown to operators who inspect the semaphore.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    ///   - work: The work to run while the permit is held.
    /// - Returns: The result of the work, or `nil` when no permit is free.
    /// - Throws: The same errors as for a lock.
    public func tryWithPermit<Result>(
        lease: Duration? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions(),
        _ work: (Lease) async throws -> Result
    ) async throws -> Result? {
        let options = options.replacing(lease: lease, label: label)
        return try await self.locks.tryWithLock(self.resource, mode: .permit(of: self.permits), options: options, work)
    }

    /// Waits for a permit and returns its lease.
    ///
    /// Takes one round trip if a permit is free. Prefer ``withPermit(lease:waitingAtMost:priority:label:options:_:)``, which
    /// releases the permit for you.
    ///
    /// - Parameters:
    ///   - lease: How long the permit stays held after its holder died; `nil` for the configured lease.
    ///   - waitingAtMost: The longest time to wait for a permit, or `nil` for no limit. With zero, the request is
    ///     tried once.
    ///   - priority: By how many seconds the request is moved forward in the queue, from -100 to 100.
    ///   - label: A human-readable name of the owner, shown to operators who inspect the semaphore.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    /// - Returns: The lease of the permit. Its `release()` returns the permit.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout``, or with another code when the store fails; or
    ///   `CancellationError`. In all these cases no permit is held.
    public func acquire(
        lease: Duration? = nil,
        waitingAtMost: Duration? = nil,
        priority: Int? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions()
    ) async throws -> Lease {
        let options = options.replacing(lease: lease, waitLimit: waitingAtMost, priority: priority, label: label)
        return try await self.locks.acquire(self.resource, mode: .permit(of: self.permits), options: options)
    }

    /// Acquires a permit only if one is free and no other request waits for it.
    ///
    /// Takes at most one round trip.
    ///
    /// - Parameters:
    ///   - lease: How long the permit stays held after its holder died; `nil` for the configured lease.
    ///   - label: A human-readable name of the owner, shown to operators who inspect the semaphore.
    ///   - options: Further settings, such as a limit for the hold. The other arguments replace its values.
    /// - Returns: The lease of the permit, or `nil` when none is free.
    /// - Throws: ``LockError`` when the store fails, or `CancellationError`. In both cases no permit is held.
    public func tryAcquire(
        lease: Duration? = nil,
        label: String? = nil,
        options: LockOptions = LockOptions()
    ) async throws -> Lease? {
        let options = options.replacing(lease: lease, label: label)
        return try await self.locks.tryAcquire(self.resource, mode: .permit(of: self.permits), options: options)
    }

    private static func check(_ permits: Int) throws(LockError) {
        guard (1...Self.maximumPermits).contains(permits) else {
            throw LockError(
                .invalidArgument,
                "a semaphore must have 1 to \(Self.maximumPermits) permits, not \(permits)"
            )
        }
    }
}
