// SPDX-License-Identifier: Apache-2.0

/// A Python integer that does not fit into 64 bits.
public struct PythonLargeInteger: Hashable, Sendable, LosslessStringConvertible {
    /// The longest text that is parsed and printed, as in CPython.
    static let maximumDigits = 4300

    /// The number in two's complement, lowest byte first, without superfluous bytes.
    public let littleEndianBytes: [UInt8]

    /// Creates a number from two's complement.
    ///
    /// The result is `nil` if the number fits into an `Int`.
    ///
    /// - Parameter bytes: The bytes, the lowest first.
    public init?(littleEndianBytes bytes: some BidirectionalCollection<UInt8>) {
        var bytes = Array(bytes)
        while let last = bytes.last, bytes.count > 8 {
            let isNegative = bytes[bytes.count - 2] >= 0x80
            guard last == (isNegative ? 0xFF : 0) else { break }
            bytes.removeLast()
        }
        guard bytes.count > 8 else { return nil }
        self.littleEndianBytes = bytes
    }

    /// Creates a number from decimal digits, which can follow a sign.
    ///
    /// The result is `nil` if the text is something else, or the number fits into an `Int`.
    ///
    /// - Parameter text: The digits, at most 4300.
    public init?(_ text: String) {
        self.init(digits: text.utf8)
    }

    /// Creates a number from decimal digits in ASCII.
    init?(digits text: some Collection<UInt8>) {
        let isNegative = text.first == UInt8(ascii: "-")
        let digits = isNegative || text.first == UInt8(ascii: "+") ? text.dropFirst() : text[...]
        guard !digits.isEmpty, digits.count <= Self.maximumDigits else { return nil }
        var words: [UInt64] = []
        var (part, scale): (UInt64, UInt64) = (0, 1)
        for digit in digits {
            guard (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(digit) else { return nil }
            part = part * 10 + UInt64(digit - UInt8(ascii: "0"))
            scale *= 10
            if scale == Self.chunk {
                Self.multiply(&words, by: scale, adding: part)
                (part, scale) = (0, 1)
            }
        }
        Self.multiply(&words, by: scale, adding: part)
        if isNegative { Self.negate(&words) }
        // One more word holds the sign.
        words.append(isNegative ? .max : 0)
        self.init(
            littleEndianBytes: words.flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> ($0 * 8)) } }
        )
    }

    /// Whether the number is below zero.
    public var isNegative: Bool { (self.littleEndianBytes.last ?? 0) >= 0x80 }

    /// The number as an unsigned integer of 64 bits, if it fits.
    public var unsigned: UInt64? {
        guard self.littleEndianBytes.count == 9, self.littleEndianBytes[8] == 0 else { return nil }
        return self.littleEndianBytes.prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// The decimal digits, or hexadecimal ones after `0x` if there are more than 4300.
    public var description: String {
        var words = self.magnitude
        guard words.count <= Self.maximumDigits / 19 else {
            let digits = words.reversed().map { word in
                let text = String(word, radix: 16)
                return String(repeating: "0", count: 16 - text.count) + text
            }
            return (self.isNegative ? "-0x" : "0x") + digits.joined().drop { $0 == "0" }
        }
        var parts: [String] = []
        while !words.isEmpty {
            var remainder: UInt64 = 0
            for index in words.indices.reversed() {
                (words[index], remainder) = Self.chunk.dividingFullWidth((remainder, words[index]))
            }
            while words.last == 0 { words.removeLast() }
            let text = String(remainder)
            parts.append(words.isEmpty ? text : String(repeating: "0", count: 18 - text.count) + text)
        }
        return (self.isNegative ? "-" : "") + parts.reversed().joined()
    }

    /// The distance from zero, lowest word first.
    private var magnitude: [UInt64] {
        let bytes = self.littleEndianBytes
        let padding: UInt8 = self.isNegative ? 0xFF : 0
        var words = stride(from: 0, to: bytes.count, by: 8).map { start in
            (0..<8).reduce(UInt64(0)) { word, index in
                word | UInt64(start + index < bytes.count ? bytes[start + index] : padding) << (index * 8)
            }
        }
        if self.isNegative { Self.negate(&words) }
        while words.last == 0 { words.removeLast() }
        return words
    }

    /// The largest power of ten in 64 bits that leaves room for a digit.
    private static let chunk: UInt64 = 1_000_000_000_000_000_000

    private static func multiply(_ words: inout [UInt64], by factor: UInt64, adding part: UInt64) {
        var carry = part
        for index in words.indices {
            let (high, low) = words[index].multipliedFullWidth(by: factor)
            let (sum, overflow) = low.addingReportingOverflow(carry)
            words[index] = sum
            carry = high &+ (overflow ? 1 : 0)
        }
        if carry != 0 { words.append(carry) }
    }

    /// Replaces a number by its two's complement.
    private static func negate(_ words: inout [UInt64]) {
        var carries = true
        for index in words.indices {
            words[index] = ~words[index]
            if carries { (words[index], carries) = words[index].addingReportingOverflow(1) }
        }
    }
}

/// A Python `Decimal` with all of its digits.
///
/// Two numbers are equal if they are written alike: 1.5 differs from 1.50.
public struct PythonDecimal: Hashable, Sendable, LosslessStringConvertible {
    /// The number as Python prints it, such as `1.50`, `-1E+3` or `NaN`.
    public let description: String

    /// Creates a number.
    ///
    /// The result is `nil` if Python would not accept the text.
    ///
    /// - Parameter text: Digits with an optional sign, point and exponent, or `Infinity`, `NaN` or `sNaN`.
    public init?(_ text: String) {
        guard Self.isDecimal(text.utf8[...]) else { return nil }
        self.description = text
    }

    private static func isDecimal(_ text: Substring.UTF8View) -> Bool {
        var rest = text
        if let sign = rest.first, sign == UInt8(ascii: "-") || sign == UInt8(ascii: "+") { rest.removeFirst() }

        func skipDigits() -> Int {
            let digits = rest.prefix { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }
            rest = rest[digits.endIndex...]
            return digits.count
        }

        var digits = skipDigits()
        if rest.first == UInt8(ascii: ".") {
            rest.removeFirst()
            digits += skipDigits()
        }
        guard digits > 0 else { return Self.isSpecial(rest) }
        if let letter = rest.first, letter | 0x20 == UInt8(ascii: "e") {
            rest.removeFirst()
            if let sign = rest.first, sign == UInt8(ascii: "-") || sign == UInt8(ascii: "+") { rest.removeFirst() }
            // Longer exponents are out of the range of `Decimal`.
            guard (1...18).contains(skipDigits()) else { return false }
        }
        return rest.isEmpty
    }

    private static func isSpecial(_ text: Substring.UTF8View) -> Bool {
        guard text.count <= 16 else { return false }
        let word = String(Substring(text)).lowercased()
        if word == "inf" || word == "infinity" { return true }
        // NaN can carry digits that say where it comes from.
        let name = word.prefix { !("0"..."9").contains($0) }
        return (name == "nan" || name == "snan") && word.dropFirst(name.count).allSatisfy { ("0"..."9").contains($0) }
    }
}

extension PythonValue {
    /// Creates an integer from decimal digits in ASCII, which can follow a sign.
    ///
    /// Returns `nil` for anything else and for more than 4300 digits.
    init?(decimalDigits text: some Collection<UInt8>) {
        guard text.count <= 18 else {
            if let large = PythonLargeInteger(digits: text) {
                self = .largeInt(large)
            } else if text.count <= PythonLargeInteger.maximumDigits + 1,
                let small = Int(String(decoding: text, as: UTF8.self))
            {
                self = .int(small)
            } else {
                return nil
            }
            return
        }
        let isNegative = text.first == UInt8(ascii: "-")
        let digits = isNegative || text.first == UInt8(ascii: "+") ? text.dropFirst() : text[...]
        guard !digits.isEmpty else { return nil }
        var number = 0
        for digit in digits {
            guard (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(digit) else { return nil }
            number = number * 10 + Int(digit - UInt8(ascii: "0"))
        }
        self = .int(isNegative ? -number : number)
    }

    /// Creates an integer from two's complement, the lowest byte first.
    init(littleEndianBytes bytes: ArraySlice<UInt8>) {
        if let large = PythonLargeInteger(littleEndianBytes: bytes) {
            self = .largeInt(large)
            return
        }
        let sign: UInt64 = bytes.last ?? 0 >= 0x80 ? .max : 0
        let number = bytes.prefix(8).reversed().reduce(sign) { $0 << 8 | UInt64($1) }
        self = .int(Int(truncatingIfNeeded: number))
    }
}
