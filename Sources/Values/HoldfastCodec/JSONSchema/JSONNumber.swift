// SPDX-License-Identifier: Apache-2.0

/// A decimal number of any size, exactly as it stands in a document.
///
/// Equal numbers are equal in all properties, because zeros at both ends of the digits are left out: `1.50` and `15e-1`
/// are 15 with the exponent -1.
struct JSONNumber: Sendable, Hashable {
    private let isNegative: Bool
    /// The digits as an integer if there are at most 19 of them; 0 for zero and for longer numbers.
    private let significand: UInt64
    /// The digits from 0 to 9 of a longer number.
    private let digits: [UInt8]?
    /// The number of digits.
    private let length: Int
    /// The power of ten by which the digits are multiplied.
    private let exponent: Int

    /// Reads a number that the reader has checked with `JSONRules.Numbers.shortExponent`.
    init(_ text: UnsafeRawBufferPointer) {
        var significand: UInt64 = 0
        var (length, zeros, exponent, offset, isFraction) = (0, 0, 0, 0, false)
        let isNegative = text.first == UInt8(ascii: "-")
        if isNegative { offset = 1 }
        while offset < text.count {
            let digit = text[offset] &- UInt8(ascii: "0")
            if digit < 10 {
                if isFraction { exponent -= 1 }
                if digit != 0 {
                    length += zeros + 1
                    if length <= 19 {
                        while zeros > 0 {
                            significand *= 10
                            zeros -= 1
                        }
                        significand = significand * 10 + UInt64(digit)
                    }
                    zeros = 0
                } else if length > 0 {
                    zeros += 1
                }
            } else if text[offset] == UInt8(ascii: ".") {
                isFraction = true
            } else {
                break
            }
            offset += 1
        }
        let end = offset
        if offset < text.count { exponent += Self.exponent(in: text, from: offset + 1) }
        self.isNegative = isNegative && length > 0
        self.length = length
        self.exponent = length > 0 ? exponent + zeros : 0
        if length > 19 {
            self.significand = 0
            let digits = text[..<end].lazy.map { $0 &- UInt8(ascii: "0") }.filter { $0 < 10 }
            self.digits = Array(digits.drop { $0 == 0 }.prefix(length))
        } else {
            self.significand = significand
            self.digits = nil
        }
    }

    private static func exponent(in text: UnsafeRawBufferPointer, from start: Int) -> Int {
        var exponent = 0
        for byte in text[start...] where byte != UInt8(ascii: "-") && byte != UInt8(ascii: "+") {
            exponent = exponent * 10 + Int(byte &- UInt8(ascii: "0"))
        }
        return text[start] == UInt8(ascii: "-") ? -exponent : exponent
    }

    /// Whether there is nothing behind the decimal point, as in `1.0`.
    var isInteger: Bool { self.exponent >= 0 }

    private var isZero: Bool { self.length == 0 }

    /// Whether the number is above zero.
    var isPositive: Bool { !self.isNegative && !self.isZero }

    /// The number as a count, where larger numbers are `Int.max`; `nil` if it is negative or not an integer.
    var count: Int? {
        guard !self.isNegative, self.isInteger else { return nil }
        guard self.length + self.exponent <= 18 else { return .max }
        var value = Int(self.significand)
        for _ in 0..<self.exponent { value *= 10 }
        return value
    }
}

extension JSONNumber: Comparable {
    static func < (left: JSONNumber, right: JSONNumber) -> Bool {
        if left.isNegative != right.isNegative { return left.isNegative }
        return left.isNegative ? right.isSmallerInSize(than: left) : left.isSmallerInSize(than: right)
    }

    /// Compares without the signs.
    private func isSmallerInSize(than other: JSONNumber) -> Bool {
        if self.isZero || other.isZero { return self.isZero && !other.isZero }
        let (size, otherSize) = (self.length + self.exponent, other.length + other.exponent)
        if size != otherSize { return size < otherSize }
        guard self.digits == nil, other.digits == nil else {
            return self.allDigits.lexicographicallyPrecedes(other.allDigits)
        }
        // Filled up with zeros, both have the same number of digits, which is 19 at most.
        return self.significand(filledTo: other.length) < other.significand(filledTo: self.length)
    }

    private func significand(filledTo length: Int) -> UInt64 {
        var value = self.significand
        for _ in 0..<max(0, length - self.length) { value *= 10 }
        return value
    }

    private var allDigits: [UInt8] {
        if let digits = self.digits { return digits }
        var (digits, rest): ([UInt8], UInt64) = ([], self.significand)
        while rest > 0 {
            digits.append(UInt8(truncatingIfNeeded: rest % 10))
            rest /= 10
        }
        return digits.reversed()
    }
}

extension JSONNumber {
    /// Whether the number can be a divisor: above zero, with at most 19 digits.
    var isDivisor: Bool { self.isPositive && self.digits == nil }

    /// Whether the number is a whole multiple of another one, for which ``isDivisor`` holds.
    func isMultiple(of divisor: JSONNumber) -> Bool {
        if self.isZero { return true }
        let shift = self.exponent - divisor.exponent
        // The digits do not end with a zero, so that they are no multiple of a power of ten.
        guard shift >= 0, divisor.significand > 0 else { return false }
        let modulus = UInt128(divisor.significand)
        var remainder = UInt128(self.significand) % modulus
        if let digits = self.digits {
            remainder = 0
            for digit in digits { remainder = (remainder * 10 + UInt128(digit)) % modulus }
        }
        var (power, rest) = (UInt128(10) % modulus, shift)
        while rest > 0, remainder != 0 {
            if rest & 1 == 1 { remainder = remainder * power % modulus }
            power = power * power % modulus
            rest >>= 1
        }
        return remainder == 0
    }
}

extension JSONNumber: CustomStringConvertible {
    /// The number in a message, with a decimal point if that is short.
    var description: String {
        var digits = self.allDigits.map { String($0) }.joined()
        if self.isZero { return "0" }
        let sign = self.isNegative ? "-" : ""
        let point = self.length + self.exponent
        if self.exponent >= 0, point <= 20 { return sign + digits + String(repeating: "0", count: self.exponent) }
        if self.exponent < 0, -5...20 ~= point {
            if point <= 0 { return sign + "0." + String(repeating: "0", count: -point) + digits }
            digits.insert(".", at: digits.index(digits.startIndex, offsetBy: point))
            return sign + JSONExcerpt.shortened(digits)
        }
        return sign + JSONExcerpt.shortened(digits) + "e\(self.exponent)"
    }
}
