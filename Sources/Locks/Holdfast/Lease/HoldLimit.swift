// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// The limit that ``LockOptions/atMost`` sets for one hold of a lock.
struct HoldLimit: Sendable {
    /// The handle of a re-entry, whose release lifts the limit; `nil` for a limit that lasts as long as the lock.
    let handle: ObjectIdentifier?
    let duration: Duration
    /// When the work is cancelled.
    let stop: LeaseInstant
    /// The time between the cancellation and the release.
    let margin: Duration

    /// The earliest time at which the lock is released because of this limit.
    var end: LeaseInstant { self.stop.advanced(by: self.margin) }

    /// The underlying error of a loss at the limit.
    struct Exceeded: Error {
        let duration: Duration
    }
}

extension LockError {
    /// The value of ``LockOptions/atMost`` if the lock was lost because it was held for that long; otherwise `nil`.
    ///
    /// The code of such an error is ``LockError/Code/lost``.
    public var exceededHoldLimit: Duration? { (self.underlying as? HoldLimit.Exceeded)?.duration }
}
