// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The program name by which `holdfast run --at-least` marks a lock that stays held on purpose after its process ends.
package enum MinimumHold {
    private static let prefix = "holdfast --at-least="

    /// The program name of a command that keeps its lock for at least a duration.
    package static func program(keeping duration: Duration) -> String { Self.prefix + DurationText.short(duration) }

    /// The duration in such a program name; `nil` for any other name.
    static func duration(in program: String) -> Duration? {
        program.hasPrefix(Self.prefix) ? try? DurationText.parse(String(program.dropFirst(Self.prefix.count))) : nil
    }
}
