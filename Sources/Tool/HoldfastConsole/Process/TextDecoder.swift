// SPDX-License-Identifier: Apache-2.0

/// Converts text that arrives in parts to UTF-8.
///
/// It accepts UTF-16, which Windows programs write, and removes a byte order mark.
package struct TextDecoder: Sendable {
    /// The encoding of the input.
    package enum Encoding: String, Sendable, Hashable {
        case utf8 = "UTF-8"
        case utf16LittleEndian = "UTF-16 (little-endian)"
        case utf16BigEndian = "UTF-16 (big-endian)"
    }

    /// The encoding; `nil` before enough bytes have arrived.
    package private(set) var encoding: Encoding?
    /// The bytes that are not decoded yet.
    private var rest: [UInt8] = []

    /// Creates a decoder.
    package init() {}

    /// Detects the encoding by the first bytes, and the length of the byte order mark.
    ///
    /// Without a mark, a zero in the first two bytes means UTF-16, because no text begins with U+0000.
    package static func detect(_ start: some Collection<UInt8>) -> (encoding: Encoding, markLength: Int) {
        let start = Array(start.prefix(3))
        if start == [0xEF, 0xBB, 0xBF] { return (.utf8, 3) }
        guard start.count >= 2 else { return (.utf8, 0) }
        switch (start[0], start[1]) {
        case (0xFF, 0xFE): return (.utf16LittleEndian, 2)
        case (0xFE, 0xFF): return (.utf16BigEndian, 2)
        case (1..., 0): return (.utf16LittleEndian, 0)
        case (0, 1...): return (.utf16BigEndian, 0)
        default: return (.utf8, 0)
        }
    }

    /// Decodes the next part.
    ///
    /// - Parameters:
    ///   - bytes: The new bytes.
    ///   - isAtEnd: Whether this is the last part.
    /// - Returns: The bytes that can be decoded so far, or `nil` if the text is damaged UTF-16. UTF-8 is not validated.
    package mutating func decode(_ bytes: some Sequence<UInt8>, isAtEnd: Bool) -> [UInt8]? {
        self.rest += bytes
        if self.encoding == nil {
            guard self.rest.count >= 3 || isAtEnd else { return [] }
            let (encoding, markLength) = Self.detect(self.rest)
            self.encoding = encoding
            self.rest.removeFirst(markLength)
        }
        guard let encoding, encoding != .utf8 else {
            defer { self.rest = [] }
            return self.rest
        }
        let (high, low) = encoding == .utf16BigEndian ? (0, 1) : (1, 0)
        var units = stride(from: 0, to: self.rest.count - 1, by: 2).map {
            UInt16(self.rest[$0 + high]) << 8 | UInt16(self.rest[$0 + low])
        }
        // The second half of a surrogate pair can follow.
        if !isAtEnd, let last = units.last, UTF16.isLeadSurrogate(last) { units.removeLast() }
        self.rest.removeFirst(units.count * 2)
        guard !isAtEnd || self.rest.isEmpty, let text = String(validating: units, as: UTF16.self) else {
            return nil
        }
        return Array(text.utf8)
    }
}
