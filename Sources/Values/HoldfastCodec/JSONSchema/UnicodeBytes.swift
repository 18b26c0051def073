// SPDX-License-Identifier: Apache-2.0

/// Code points in UTF-8.
enum UnicodeBytes {
    /// The code point at a position of valid UTF-8, and the number of its bytes.
    @inline(__always)
    static func codePoint(in bytes: UnsafeRawBufferPointer, at offset: Int) -> (value: UInt32, length: Int) {
        let first = UInt32(bytes[offset])
        if first < 0x80 { return (first, 1) }
        let second = UInt32(bytes[offset + 1]) & 0x3f
        if first < 0xe0 { return ((first & 0x1f) << 6 | second, 2) }
        let third = UInt32(bytes[offset + 2]) & 0x3f
        if first < 0xf0 { return ((first & 0x0f) << 12 | second << 6 | third, 3) }
        return ((first & 0x07) << 18 | second << 12 | third << 6 | UInt32(bytes[offset + 3]) & 0x3f, 4)
    }

    /// The number of code points of valid UTF-8.
    static func count(in bytes: UnsafeRawBufferPointer) -> Int {
        var (count, offset) = (bytes.count, 0)
        // Bytes that continue a code point start with the bits 10. Eight of them are counted at a time.
        let ones: UInt64 = 0x0101_0101_0101_0101
        while bytes.count - offset >= 8 {
            let word = bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            count -= Int(truncatingIfNeeded: (((word >> 7) & ~(word >> 6) & ones) &* ones) >> 56)
            offset += 8
        }
        while offset < bytes.count {
            if bytes[offset] & 0xc0 == 0x80 { count -= 1 }
            offset += 1
        }
        return count
    }
}
