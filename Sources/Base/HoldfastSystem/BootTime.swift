// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The time since boot in nanoseconds, on the clock of the guard and of logs that several processes write.
package enum BootTime {
    /// The current time.
    package static var now: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// Converts an instant of the continuous clock, which is the same clock with an unknown origin.
    package static func of(_ instant: ContinuousClock.Instant) -> Int64 {
        Self.now + ContinuousClock.now.duration(to: instant).nanoseconds
    }
}
