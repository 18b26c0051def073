// SPDX-License-Identifier: Apache-2.0

/// The first bytes of values, in the order of the MessagePack specification.
enum MessagePackFormat {
    static let fixedMap: UInt8 = 0x80
    static let fixedArray: UInt8 = 0x90
    static let fixedText: UInt8 = 0xa0
    static let null: UInt8 = 0xc0
    static let no: UInt8 = 0xc2
    static let yes: UInt8 = 0xc3
    static let binary8: UInt8 = 0xc4
    static let binary16: UInt8 = 0xc5
    static let binary32: UInt8 = 0xc6
    static let extension8: UInt8 = 0xc7
    static let float32: UInt8 = 0xca
    static let float64: UInt8 = 0xcb
    static let uint8: UInt8 = 0xcc
    static let uint16: UInt8 = 0xcd
    static let uint32: UInt8 = 0xce
    static let uint64: UInt8 = 0xcf
    static let int8: UInt8 = 0xd0
    static let int16: UInt8 = 0xd1
    static let int32: UInt8 = 0xd2
    static let int64: UInt8 = 0xd3
    static let fixedExtension4: UInt8 = 0xd6
    static let fixedExtension8: UInt8 = 0xd7
    static let text8: UInt8 = 0xd9
    static let text16: UInt8 = 0xda
    static let text32: UInt8 = 0xdb
    static let array16: UInt8 = 0xdc
    static let map16: UInt8 = 0xde

    /// The extension type −1.
    static let timestampType: UInt8 = 0xff
}

/// What maps are sorted and searched by: the first eight bytes of a key, its length, and for ties the key itself.
struct MessagePackKeyOrder {
    /// The first bytes in network order, filled up with zeros, or the integer with its sign bit inverted.
    let prefix: UInt64
    /// The number of bytes; -1 for an integer, which comes before all strings.
    let length: Int

    init(integer: Int64) {
        self.prefix = UInt64(bitPattern: integer) ^ 1 << 63
        self.length = -1
    }

    /// The integer, for keys that are integers.
    var integer: Int64 { Int64(bitPattern: self.prefix ^ 1 << 63) }

    @inline(__always)
    init(text: UnsafeRawBufferPointer) {
        let count = text.count
        self.length = count
        if count >= 8 {
            self.prefix = UInt64(bigEndian: text.loadUnaligned(as: UInt64.self))
        } else if count >= 4 {
            // Two loads that overlap.
            let head = UInt64(UInt32(bigEndian: text.loadUnaligned(as: UInt32.self)))
            let tail = UInt64(UInt32(bigEndian: text.loadUnaligned(fromByteOffset: count - 4, as: UInt32.self)))
            self.prefix = head << 32 | (tail << UInt64(8 * (8 - count))) & 0xffff_ffff
        } else {
            var prefix: UInt64 = 0
            for byte in text { prefix = prefix << 8 | UInt64(byte) }
            self.prefix = count == 0 ? 0 : prefix << UInt64(8 * (8 - count))
        }
    }

    /// Whether the keys are equal if the rest of them, which a key of more than eight bytes has, is equal too.
    @inline(__always)
    func isLike(_ other: MessagePackKeyOrder) -> Bool { self.prefix == other.prefix && self.length == other.length }
}

extension MessagePackKeyOrder {
    /// A hash of the whole key, which nobody outside of the process can foresee.
    func hash(text: UnsafeRawBufferPointer) -> Int {
        var hasher = Hasher()
        hasher.combine(self.prefix)
        hasher.combine(self.length)
        if self.length > 8 { hasher.combine(bytes: UnsafeRawBufferPointer(rebasing: text[8...])) }
        return hasher.finalize()
    }

    /// Whether a key comes before another one: integers by value, then strings by their bytes.
    ///
    /// - Parameters:
    ///   - other: The other key.
    ///   - text: All bytes of this key if it is a string.
    ///   - otherText: All bytes of the other key if it is a string.
    /// - Returns: Whether this key is the smaller one.
    func precedes(_ other: MessagePackKeyOrder, text: UnsafeRawBufferPointer, otherText: UnsafeRawBufferPointer) -> Bool
    {
        if (self.length < 0) != (other.length < 0) { return self.length < 0 }
        if self.prefix != other.prefix { return self.prefix < other.prefix }
        if min(self.length, other.length) <= 8 { return self.length < other.length }
        return text.dropFirst(8).lexicographicallyPrecedes(otherText.dropFirst(8))
    }
}

extension UnsafeRawBufferPointer {
    /// Whether another buffer has the same bytes, eight of which are compared at a time.
    @inline(__always)
    func hasBytes(of other: UnsafeRawBufferPointer) -> Bool {
        guard self.count == other.count else { return false }
        var offset = 0
        while self.count - offset >= 8 {
            let (left, right) = (
                self.loadUnaligned(fromByteOffset: offset, as: UInt64.self),
                other.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            )
            if left != right { return false }
            offset += 8
        }
        while offset < self.count {
            if self[offset] != other[offset] { return false }
            offset += 1
        }
        return true
    }
}
