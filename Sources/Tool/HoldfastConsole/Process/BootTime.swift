// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import HoldfastCore

/// The time since boot in nanoseconds, on the clock of the guard and of logs that several processes write.
package enum BootTime {
    /// The current time.
    package static var now: Int64 { hf_boot_time() }

    /// Converts an instant of the continuous clock, which is the same clock with an unknown origin.
    package static func of(_ instant: ContinuousClock.Instant) -> Int64 {
        Self.now + ContinuousClock.now.duration(to: instant).nanoseconds
    }

    /// Formats a time as seconds with three decimals.
    package static func seconds(_ nanoseconds: Int64) -> String {
        JSONValue.decimal(Double(nanoseconds) / 1e9, places: 3).text
    }
}
