// SPDX-License-Identifier: Apache-2.0

/// The clock that measures leases.
///
/// It must continue to run while the machine is suspended. In production this is `ContinuousClock` (`CLOCK_BOOTTIME` on
/// Linux). Tests use a clock of their own with the same instants, so that no other code has to be generic.
/// `SuspendingClock` is unsuitable, because a lease could appear valid after it expired while the machine was
/// suspended. A wall clock is unsuitable, because it changes when it is set.
public protocol LeaseClock: Clock, Sendable where Instant == ContinuousClock.Instant {}

extension ContinuousClock: LeaseClock {}
