// SPDX-License-Identifier: Apache-2.0

/// One of the 16,384 hash slots of a Redis Cluster.
///
/// The slot is the CRC-16/XMODEM of the key. If the key contains a hash tag, which is the text between its first `{`
/// and the next `}`, and the tag is not empty, only the tag counts. See the Redis Cluster specification, "Key
/// distribution model" and "Hash tags".
package struct RedisSlot: Sendable, Hashable, Comparable, CustomStringConvertible {
    /// The number of slots.
    package static let count = 16_384

    /// The number of the slot, from 0 to 16,383.
    package let number: UInt16

    /// Creates a slot from its number; `nil` if the number is out of range.
    package init?(_ number: some BinaryInteger) {
        guard (0..<Self.count).contains(Int(clamping: number)) else { return nil }
        self.number = UInt16(number)
    }

    /// Creates the slot of a key.
    package init(of key: String) {
        self.number = Self.checksum(Self.tag(of: Array(key.utf8))) % UInt16(Self.count)
    }

    /// The number of the slot.
    package var description: String { String(self.number) }

    /// A hash tag that puts a key into this slot: the smallest decimal number that does.
    package var tag: String { String(Self.tags[Int(self.number)]) }

    package static func < (left: RedisSlot, right: RedisSlot) -> Bool { left.number < right.number }

    private static func tag(of key: [UInt8]) -> ArraySlice<UInt8> {
        guard let open = key.firstIndex(of: UInt8(ascii: "{")) else { return key[...] }
        let rest = key[(open + 1)...]
        guard let close = rest.firstIndex(of: UInt8(ascii: "}")), close > rest.startIndex else { return key[...] }
        return rest[..<close]
    }

    private static let table: [UInt16] = (0..<256).map { index in
        (0..<8).reduce(UInt16(index) << 8) { value, _ in value & 0x8000 == 0 ? value << 1 : value << 1 ^ 0x1021 }
    }

    private static let tags: [Int32] = {
        var tags = [Int32](repeating: -1, count: Self.count)
        // The checksum of a number continues that of the number without its last digit.
        var (sums, missing) = ([UInt16](), Self.count)
        while missing > 0 {
            let number = sums.count
            sums.append(Self.add(UInt8(ascii: "0") + UInt8(number % 10), to: number < 10 ? 0 : sums[number / 10]))
            let slot = Int(sums[number]) % Self.count
            if tags[slot] < 0 { (tags[slot], missing) = (Int32(number), missing - 1) }
        }
        return tags
    }()

    private static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt16 { bytes.reduce(0) { Self.add($1, to: $0) } }

    private static func add(_ byte: UInt8, to sum: UInt16) -> UInt16 {
        sum << 8 ^ Self.table[Int(UInt8(truncatingIfNeeded: sum >> 8) ^ byte)]
    }
}
