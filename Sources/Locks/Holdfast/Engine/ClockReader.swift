// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Reads a clock; the system's clock directly, which is faster than a call through the protocol.
struct ClockReader: Sendable {
    /// Reads any other clock; `nil` for the system's.
    private let readOther: (@Sendable () -> LeaseInstant)?

    init(_ clock: any LeaseClock) {
        self.readOther = clock is ContinuousClock ? nil : { @Sendable in LeaseInstant(clock.now) }
    }

    /// Whether the clock is the system's, so that its instants can be compared with those of a store.
    var isSystemClock: Bool { self.readOther == nil }

    /// The current time.
    var now: LeaseInstant { self.readOther?() ?? .now }
}
