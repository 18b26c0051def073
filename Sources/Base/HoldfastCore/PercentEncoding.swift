// SPDX-License-Identifier: Apache-2.0

/// Writes bytes as an escape character and two hexadecimal digits, as in `%2F`.
package enum PercentEncoding {
    /// Escapes the bytes of a string, with upper-case digits.
    ///
    /// - Parameters:
    ///   - text: Any string.
    ///   - escape: The escape character.
    ///   - isPlain: Whether a byte stays as it is; it must be false for the escape character.
    /// - Returns: The encoded string.
    package static func encode(
        _ text: String,
        escape: UInt8 = UInt8(ascii: "%"),
        keeping isPlain: (UInt8) -> Bool
    ) -> String {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.utf8.count + 8)
        for byte in text.utf8 {
            if isPlain(byte) {
                bytes.append(byte)
            } else {
                bytes.append(escape)
                bytes.append(Hex.digit(byte >> 4))
                bytes.append(Hex.digit(byte & 0xF))
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Decodes a string; `nil` if an escape character lacks its two digits, or the result is not valid UTF-8.
    package static func decode(_ text: Substring, escape: UInt8 = UInt8(ascii: "%")) -> String? {
        var bytes: [UInt8] = []
        var rest = text.utf8.makeIterator()
        while let byte = rest.next() {
            guard byte == escape else {
                bytes.append(byte)
                continue
            }
            guard let high = rest.next().flatMap(Hex.value(of:)), let low = rest.next().flatMap(Hex.value(of:)) else {
                return nil
            }
            bytes.append(high << 4 | low)
        }
        return String(validating: bytes, as: UTF8.self)
    }
}
