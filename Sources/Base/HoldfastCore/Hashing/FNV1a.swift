// SPDX-License-Identifier: Apache-2.0

/// The 64-bit FNV-1a hash (Fowler, Noll, Vo; draft-eastlake-fnv).
///
/// Unlike `Hasher`, it is the same in every process.
@usableFromInline
package struct FNV1a: Sendable {
    /// The hash of the bytes that were added.
    @usableFromInline package var value: UInt64 = 0xCBF2_9CE4_8422_2325

    /// Creates the hash of no bytes.
    @inlinable package init() {}

    /// Returns the hash of bytes.
    @inlinable package static func hash(_ bytes: some Sequence<UInt8>) -> UInt64 {
        var hash = FNV1a()
        hash.add(bytes)
        return hash.value
    }

    /// Adds bytes.
    @inlinable package mutating func add(_ bytes: some Sequence<UInt8>) {
        for byte in bytes { self.value = (self.value ^ UInt64(byte)) &* 0x100_0000_01B3 }
    }
}
