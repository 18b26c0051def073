// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// How much a randomised test tries.
package enum Trials {
    /// Whether this run tries everything, as `make faults` does.
    package static let isThorough = getenv("HOLDFAST_THOROUGH") != nil

    /// A number of seeds, rounds or commands.
    ///
    /// - Parameters:
    ///   - quick: For `make test`, where a test may take about a second of processor time.
    ///   - thorough: For `make faults`.
    package static func count<Number: Sendable>(quick: Number, thorough: Number) -> Number {
        self.isThorough ? thorough : quick
    }
}
