// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// An event of a lease.
///
/// Later versions can add cases, so keep a default case.
public enum LeaseEvent: Sendable, Hashable {
    /// The lock was acquired.
    ///
    /// This is the first event of every stream.
    case acquired
    /// The mode of the lock was changed.
    ///
    /// An upgrade also creates a new fencing token.
    case converted(LockMode, FencingToken)
    /// A renewal was confirmed.
    case renewed(validUntil: ContinuousClock.Instant)
    /// A renewal was not answered.
    ///
    /// The lease ends at the deadline unless a later renewal is confirmed. Scoped work is cancelled a margin earlier.
    case jeopardy(deadline: ContinuousClock.Instant)
    /// The lock is lost or can no longer be relied on.
    ///
    /// Only ``released(_:)`` can follow.
    case lost(LossReason)
    /// The lock was released.
    ///
    /// This is the last event.
    case released(ReleaseReply)
    /// Another user asks the holder to release the lock.
    ///
    /// The holder keeps the lock until it releases it.
    case revokeRequested
}
