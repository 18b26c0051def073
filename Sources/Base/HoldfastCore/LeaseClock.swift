// SPDX-License-Identifier: Apache-2.0

/// The clock that measures leases.
///
/// It must continue to run while the machine is suspended. In production this is `ContinuousClock` (`CLOCK_BOOTTIME` on
/// Linux). Tests use a clock of their own with the same instants, so that no other code has to be generic.
/// `SuspendingClock` is unsuitable, because a lease could appear valid after it expired while the machine was
/// suspended. A wall clock is unsuitable, because it changes when it is set.
public protocol LeaseClock: Clock, Sendable where Instant == ContinuousClock.Instant {}

extension ContinuousClock: LeaseClock {}

/// The clock of a test, which also stands for the time of day.
package protocol TestClock: LeaseClock {
    /// The time of day, as the time since 1970.
    var sinceEpoch: Duration { get }
    /// The executor for the tasks that a service starts itself, by which the clock knows when they are all waiting.
    var executor: any TaskExecutor { get }
    /// Whether time passes without the help of the test, as in a simulation.
    var advancesByItself: Bool { get }
    /// The time before which no routine work is done, so that a test can let months pass; `nil` if there is none.
    var routineResumesAt: Instant? { get }
}

extension LeaseClock {
    /// Returns when to repeat routine work on which no result depends, such as a sweep.
    package func nextRoutine(after interval: Duration) -> Instant {
        self.nextRoutine(at: self.now.advanced(by: interval))
    }

    /// Returns when to do routine work that is planned for an instant.
    package func nextRoutine(at planned: Instant) -> Instant {
        max(planned, (self as? any TestClock)?.routineResumesAt ?? planned)
    }
}
