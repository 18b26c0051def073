// SPDX-License-Identifier: Apache-2.0

/// An instant of a ``LeaseClock``, in a form whose size the compiler knows.
///
/// The standard library hides the layout of `ContinuousClock.Instant`. A value that contains one is therefore copied by
/// calls into the runtime, and an asynchronous function allocates room for it at each step. The engine computes with
/// this type and converts at its public interface. Both conversions are exact.
@usableFromInline
package struct LeaseInstant: Sendable, Hashable, Comparable {
    /// Any instant serves as the epoch, because only differences are used.
    private static let epoch = ContinuousClock.now

    /// The time since the epoch.
    ///
    /// It is no `Int128`, for the reason given at ``SplitUInt128``.
    @usableFromInline let sinceEpoch: Duration

    /// The same time as a number, because the compiler cannot inline the operators of `Duration`.
    @inlinable var attoseconds: Int128 { self.sinceEpoch.attoseconds }

    @inlinable init(attoseconds: Int128) { self.sinceEpoch = Duration(attoseconds: attoseconds) }

    /// Converts an instant of a clock.
    package init(_ instant: ContinuousClock.Instant) { self.sinceEpoch = Self.epoch.duration(to: instant) }

    /// The current time of the system's clock.
    @inline(never)
    package static var now: LeaseInstant { LeaseInstant(ContinuousClock.now) }

    /// The same instant in the form of the standard library.
    package var clockInstant: ContinuousClock.Instant { Self.epoch.advanced(by: self.sinceEpoch) }

    /// Returns the instant after a duration.
    @inlinable
    package func advanced(by duration: Duration) -> LeaseInstant {
        LeaseInstant(attoseconds: self.attoseconds + duration.attoseconds)
    }

    /// Returns the time until another instant; negative when that one is earlier.
    @inlinable
    package func duration(to other: LeaseInstant) -> Duration {
        Duration(attoseconds: other.attoseconds - self.attoseconds)
    }

    /// Returns whether two instants are the same.
    @inlinable
    package static func == (left: LeaseInstant, right: LeaseInstant) -> Bool { left.attoseconds == right.attoseconds }

    /// Compares two instants.
    @inlinable
    package static func < (left: LeaseInstant, right: LeaseInstant) -> Bool { left.attoseconds < right.attoseconds }
}
