// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The time since boot in nanoseconds, including the time that the machine was suspended.
///
/// It is the clock of `ContinuousClock`, as a number that the processes of a machine can compare.
@usableFromInline
package enum BootTime {
    /// The current time.
    @inlinable
    package static var now: Int64 {
        var time = timespec()
        #if canImport(Darwin)
        clock_gettime(CLOCK_MONOTONIC_RAW, &time)
        #else
        clock_gettime(CLOCK_BOOTTIME, &time)
        #endif
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// Converts an instant of the continuous clock, which does not reveal its origin.
    package static func of(_ instant: ContinuousClock.Instant) -> Int64 {
        Self.now + ContinuousClock.now.duration(to: instant).nanoseconds
    }
}
