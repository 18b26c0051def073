// SPDX-License-Identifier: Apache-2.0

/// Hexadecimal forms of bytes and numbers, without Foundation.
package enum Hex {
    /// Returns the upper-case digit of a number below 16.
    package static func digit(_ value: UInt8) -> UInt8 {
        value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "A") + value - 10
    }

    /// Returns two upper-case digits.
    package static func text(of byte: UInt8) -> String {
        String(decoding: [digit(byte >> 4), digit(byte & 0xF)], as: UTF8.self)
    }

    /// Returns 16 lower-case digits.
    package static func text(of word: UInt64) -> String {
        String(unsafeUninitializedCapacity: 16) { unsafe fill($0, at: 0, with: word) }
    }

    /// Returns 32 lower-case digits, the high word first.
    package static func text(of high: UInt64, _ low: UInt64) -> String {
        String(unsafeUninitializedCapacity: 32) { buffer in
            _ = unsafe fill(buffer, at: 0, with: high)
            return unsafe 16 + fill(buffer, at: 16, with: low)
        }
    }

    /// Returns two lower-case digits for each byte.
    package static func text(of bytes: [UInt8]) -> String {
        String(unsafeUninitializedCapacity: 2 * bytes.count) { buffer in
            for (index, byte) in bytes.enumerated() {
                // This bit makes a letter lower case, and digits have it.
                unsafe buffer[2 * index] = digit(byte >> 4) | 0x20
                unsafe buffer[2 * index + 1] = digit(byte & 0xF) | 0x20
            }
            return 2 * bytes.count
        }
    }

    private static func fill(
        _ buffer: UnsafeMutableBufferPointer<UInt8>,
        at start: Int,
        with word: UInt64
    ) -> Int {
        for index in 0..<16 {
            let nibble = UInt8(truncatingIfNeeded: word >> UInt64(60 - 4 * index)) & 0xF
            unsafe buffer[start + index] = nibble < 10 ? UInt8(ascii: "0") + nibble : UInt8(ascii: "a") + nibble - 10
        }
        return 16
    }

    /// Parses two digits for each byte, in upper or lower case; `nil` if the string is anything else.
    package static func bytes(of text: some StringProtocol) -> [UInt8]? {
        let digits = String(text).utf8
        var bytes: [UInt8] = []
        bytes.reserveCapacity(digits.count / 2)
        var rest = digits.makeIterator()
        while let first = rest.next() {
            guard let high = Self.value(of: first), let low = rest.next().flatMap(Self.value(of:)) else { return nil }
            bytes.append(high << 4 | low)
        }
        return bytes
    }

    /// Returns the value of a digit in upper or lower case; `nil` for any other byte.
    package static func value(of digit: UInt8) -> UInt8? {
        switch digit {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): digit - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): digit - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): digit - UInt8(ascii: "A") + 10
        default: nil
        }
    }

    /// Parses exactly 16 lower-case digits.
    package static func word(_ digits: some Sequence<UInt8>) -> UInt64? {
        var word: UInt64 = 0
        var count = 0
        for digit in digits {
            switch digit {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): word = word << 4 | UInt64(digit - UInt8(ascii: "0"))
            case UInt8(ascii: "a")...UInt8(ascii: "f"): word = word << 4 | UInt64(digit - UInt8(ascii: "a") + 10)
            default: return nil
            }
            count += 1
        }
        return count == 16 ? word : nil
    }
}
