// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Reads a clock; the system's clock directly, which is faster than a call through the protocol.
struct ClockReader: Sendable {
    /// Reads any other clock; `nil` for the system's.
    private let readOther: (@Sendable () -> LeaseInstant)?

    init(_ clock: any LeaseClock) {
        self.readOther = clock is ContinuousClock ? nil : { @Sendable in LeaseInstant(clock.now) }
    }

    /// The current time.
    var now: LeaseInstant { self.readOther?() ?? .now }
}
