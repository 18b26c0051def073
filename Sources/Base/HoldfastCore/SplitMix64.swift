// SPDX-License-Identifier: Apache-2.0

/// A fast random number generator for jitter and sampling, whose numbers are predictable.
///
/// Use it where a system call for each number is too slow and no security depends on the numbers. Source: Steele, Lea
/// and Flood, "Fast Splittable Pseudorandom Number Generators", 2014.
package struct SplitMix64: RandomNumberGenerator, Sendable {
    private var state: UInt64

    /// Creates a generator.
    ///
    /// The same seed results in the same sequence.
    package init(seed: UInt64) { self.state = seed }

    /// Returns the next number.
    package mutating func next() -> UInt64 {
        self.state &+= 0x9E37_79B9_7F4A_7C15
        var word = self.state
        word = (word ^ (word >> 30)) &* 0xBF58_476D_1CE4_E5B9
        word = (word ^ (word >> 27)) &* 0x94D0_49BB_1331_11EB
        return word ^ (word >> 31)
    }
}
