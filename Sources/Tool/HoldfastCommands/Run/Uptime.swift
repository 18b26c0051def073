// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Times on the clock of `/proc/uptime`, which scripts can read.
///
/// The file contains the uptime of the machine, or of the container if lxcfs provides the file.
package enum Uptime {
    /// The maximum difference between the file and the clock of the machine if both show the same: the file has a
    /// resolution of 10 ms.
    private static let precision: Int64 = 100_000_000

    /// Converts a time since boot to seconds on that clock.
    ///
    /// - Parameters:
    ///   - bootTime: The time since boot, in nanoseconds.
    ///   - now: The current time since boot.
    ///   - file: The content of `/proc/uptime`; without it, the clock of the machine is used.
    /// - Returns: Seconds with three decimals.
    package static func text(
        of bootTime: Int64,
        now: Int64 = BootTime.now,
        file: String? = SmallFile.text("/proc/uptime")
    ) -> String {
        guard let seconds = file?.split(separator: " ").first.flatMap({ Double($0) }), seconds >= 0, seconds < 1e9
        else {
            return Self.seconds(bootTime)
        }
        let offset = Int64(seconds * 1e9) - now
        guard abs(offset) > Self.precision else { return Self.seconds(bootTime) }
        let (shifted, isTooLong) = bootTime.addingReportingOverflow(offset)
        return Self.seconds(isTooLong ? .max : shifted)
    }

    /// Formats a time as seconds with three decimals.
    private static func seconds(_ nanoseconds: Int64) -> String {
        JSONValue.decimal(Double(nanoseconds) / 1e9, places: 3).text
    }
}
