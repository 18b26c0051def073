// SPDX-License-Identifier: Apache-2.0

/// A `UInt128` as two words, which is the form in which a type stores it.
///
/// On Linux for arm64, code that is compiled without optimisation corrupts a 128-bit integer that passes into or out of
/// an asynchronous function, also as a part of another value (swiftlang/swift#89842 and #91204).
package struct SplitUInt128: Sendable, Hashable {
    private let high: UInt64
    private let low: UInt64

    /// Splits a number.
    package init(_ value: UInt128) {
        self.high = UInt64(truncatingIfNeeded: value >> 64)
        self.low = UInt64(truncatingIfNeeded: value)
    }

    /// The number.
    package var value: UInt128 { UInt128(self.high) << 64 | UInt128(self.low) }
}
