// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A latch that opens after a fixed number of count-downs.
///
/// ```swift
/// let shards = try CountDownLatch("import/2026-11", count: 16, on: locks)
/// try await shards.withCountDown { try await importShard() }     // in each of 16 workers
/// try await shards.wait()                                          // in the process that needs all shards
/// ```
///
/// A count-down outlives the process that made it: it is a grant that is neither renewed nor tied to a process. It
/// expires after the ``retention``, which is 12 hours by default. The latch thus has to open within that time of its first
/// count-down, and closes again as its count-downs expire.
///
/// A latch does not know who counted. A worker that counts down, crashes and restarts can count twice. A latch has no
/// fencing token and excludes nobody.
public final class CountDownLatch: Sendable {
    /// The largest count.
    ///
    /// Each waiting task reads all count-downs several times a second.
    public static let maximumCount = 1000
    /// The default retention of a count-down: longer than a working day, and over before the next night.
    public static let defaultRetention: Duration = .seconds(12 * 60 * 60)

    /// The name of the latch.
    public let resource: Resource
    /// The number of count-downs that open the latch.
    public let count: Int
    /// How long each count-down is kept.
    public let retention: Duration
    private let locks: LockService

    /// Creates a description of a latch.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - resource: The name of the latch. Do not use the name for other locks.
    ///   - count: The number of count-downs that open the latch, 1 to ``maximumCount``. All users must use the same
    ///     number.
    ///   - locks: The service that keeps the latch, in its second store if the first one has no latches.
    ///   - retention: How long each count-down is kept, from the shortest to the longest lease of the store.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when a number is out of range, or with
    ///   code ``LockError/Code/unsupported`` if the store has no latches.
    public init(
        _ resource: Resource,
        count: Int,
        on locks: LockService,
        retention: Duration = CountDownLatch.defaultRetention
    ) throws(LockError) {
        guard (1...Self.maximumCount).contains(count) else {
            throw LockError(.invalidArgument, "a latch counts down from 1 to \(Self.maximumCount), not from \(count)")
        }
        let locks = try locks.service(offering: .latches)
        let range = locks.capabilities.minimumLease...locks.capabilities.maximumLease
        guard range.contains(retention) else {
            throw LockError(
                .invalidArgument,
                "the retention must be \(range.lowerBound.brief) to \(range.upperBound.brief), not \(retention.brief)"
            )
        }
        self.resource = resource
        self.count = count
        self.retention = retention
        self.locks = locks
    }

    /// Runs work, and counts down after it has returned.
    ///
    /// If the work throws or is cancelled, it is not counted.
    ///
    /// - Parameter work: The work to run.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work, or the errors of ``countDown(label:)``; in the latter case the work is done
    ///   but not counted.
    public func withCountDown<Result>(_ work: () async throws -> Result) async throws -> Result {
        let result = try await work()
        try await self.countDown()
        return result
    }

    /// Counts down by one.
    ///
    /// Does nothing if the latch is already open. Takes two round trips, or three in a store that ties grants to
    /// processes. If a reply is lost, the same request is sent again, and counts only once. If the call throws, the
    /// count-down is withdrawn, so you can call the function again. If the process dies at that moment, the count-down
    /// can remain.
    ///
    /// - Parameter label: A human-readable name, shown to operators who inspect the latch.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout`` when the name is used for another lock, or with
    ///   another code when the store fails; or `CancellationError`.
    public func countDown(label: String? = nil) async throws {
        if try await self.remaining() == 0 { return }
        let lease = try await self.locks.acquireForNewOwner(
            AcquireCall(
                resource: self.resource,
                mode: .countDown,
                options: LockOptions(
                    waitLimit: self.locks.engine.configuration.outageTimeout,
                    lease: self.retention,
                    label: label
                )
            )
        )
        try await lease.detachOrRelease()
    }

    /// Waits until the latch is open.
    ///
    /// Polls the store at once, after 10 ms, and then with growing pauses of up to 250 ms. Each poll takes one round
    /// trip. A store that does not answer is tried again for ``LockServiceConfiguration/outageTimeout``.
    ///
    /// - Parameter waitingAtMost: The longest time to wait, or `nil` for no limit. With zero, the store is read once.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout``, or with another code when the store fails; or
    ///   `CancellationError`.
    public func wait(waitingAtMost: Duration? = nil) async throws {
        var remaining = self.count
        let polling = try Polling(for: waitingAtMost, in: self.locks.engine)
        let isOpen = try await polling.wait {
            remaining = try await self.remaining()
            return remaining == 0 ? true : nil
        }
        if isOpen == nil {
            throw LockError(.timeout, "\(remaining) of \(self.count) count-downs are missing at \(self.resource)")
        }
    }

    /// Returns the number of missing count-downs.
    ///
    /// Takes one round trip. The number can be outdated by the time it is returned.
    ///
    /// - Returns: The number of missing count-downs; 0 when the latch is open.
    /// - Throws: ``LockError`` when the store fails.
    public func remaining() async throws -> Int {
        let counted = try await self.locks.holders(of: self.resource).count { $0.mode.isPermit && !$0.isAccepting }
        return max(0, self.count - counted)
    }

    /// Removes all count-downs, so that the latch can be used again.
    ///
    /// Takes one round trip. It is undefined whether a concurrent count-down is removed. Tasks that have not yet seen
    /// the latch open continue to wait. The call also releases any other lock on the same name.
    ///
    /// - Throws: ``LockError`` when the store fails. It is then unknown whether the count-downs were removed, and you
    ///   can call the function again.
    public func reset() async throws { _ = try await self.locks.forceRelease(self.resource) }
}
