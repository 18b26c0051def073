// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// The period in which a candidate leads.
///
/// It is an exclusive lease on the election's name. The lease is renewed in the background until the candidate resigns
/// or the lease is lost. If the term is destroyed without a call of ``resign()``, it ends when its lease expires.
public final class LeadershipTerm: Sendable {
    /// The lock of the leader, with which it can ``Lease/fence(_:)`` a transaction.
    public let lease: Lease

    init(_ lease: Lease) { self.lease = lease }

    /// The fencing token of the term, which is greater than the tokens of all previous terms.
    public var token: FencingToken { self.lease.fencingToken }
    /// The deadline until which the leadership can be relied on.
    ///
    /// Each confirmed renewal moves it forward.
    public var validUntil: ContinuousClock.Instant { self.lease.validUntil }
    /// The owner that leads.
    public var owner: OwnerID { self.lease.owner }
    /// A stream of the events of the term; see ``Lease/events``.
    ///
    /// ``LeaseEvent/lost(_:)`` is reported a margin before another candidate can lead.
    public var events: AsyncStream<LeaseEvent> { self.lease.events }

    /// Throws an error if the leadership can no longer be relied on.
    ///
    /// Makes no round trip.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` when the term has ended.
    public func checkValid() throws(LockError) { try self.lease.checkValid() }

    /// Waits until the term is lost, the candidate has resigned, or the task is cancelled.
    ///
    /// The function returns a margin before another candidate can lead, unless the store reports first that the lock
    /// was taken away.
    public func ended() async {
        for await event in self.lease.events {
            if case .lost = event { return }
        }
    }

    /// Ends the term, so that the next candidate can lead at once.
    ///
    /// Takes one round trip and is completed even if the task is cancelled. A second call does nothing.
    ///
    /// - Returns: The result of the release.
    @discardableResult
    public func resign() async -> ReleaseReply { await self.lease.release() }
}
