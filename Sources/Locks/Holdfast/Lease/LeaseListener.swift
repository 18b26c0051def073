// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A listener for the events of a lease: a separate stream, or one that several leases share.
///
/// Both functions can be called on any thread, also while a lock is held. They must not block or call the lease.
struct LeaseListener: Sendable {
    /// Receives an event.
    let yield: @Sendable (LeaseEvent) -> Void
    /// Called when no more events follow.
    let finish: @Sendable () -> Void
}
