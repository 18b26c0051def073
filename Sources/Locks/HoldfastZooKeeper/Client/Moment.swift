// SPDX-License-Identifier: Apache-2.0

/// A wrapper that stores an instant as the duration since the first use in this process.
///
/// It makes types that are copied often cheaper. The layout of `Instant` can change between versions of the standard
/// library, so types that contain one are copied and destroyed through metadata at run time. The compiler knows the
/// layout of `Duration`.
@propertyWrapper
struct Moment: Sendable {
    private static let start = ContinuousClock.Instant.now

    private var sinceStart: Duration

    init(wrappedValue instant: ContinuousClock.Instant) { self.sinceStart = Self.start.duration(to: instant) }

    /// The instant.
    var wrappedValue: ContinuousClock.Instant {
        get { Self.start.advanced(by: self.sinceStart) }
        set { self.sinceStart = Self.start.duration(to: newValue) }
    }
}
