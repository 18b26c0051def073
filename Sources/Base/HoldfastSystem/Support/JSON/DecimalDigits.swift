// SPDX-License-Identifier: Apache-2.0

/// Converts decimal numbers only where no digit is lost.
package enum DecimalDigits {
    /// The `Double` whose shortest form has the digits of a JSON number; `nil` if the number would be rounded.
    package static func exactDouble(_ number: String) -> Double? {
        guard let double = Double(number), double.isFinite else { return nil }
        // Each number of 15 digits is the shortest form of its `Double`.
        let isShort = number.utf8.count <= 15 && double.isNormal
        return isShort || Self.areSame(in: number, and: double.description) ? double : nil
    }

    /// Whether two decimal numbers have the same digits, apart from zeros at both ends and the exponent.
    package static func areSame(in number: String, and other: String) -> Bool {
        func digits(_ number: String) -> [UInt8] {
            let zero = UInt8(ascii: "0")
            let all = number.utf8.prefix { $0 | 0x20 != UInt8(ascii: "e") }.filter { $0 >= zero }
            return Array(all.drop { $0 == zero }.reversed().drop { $0 == zero })
        }
        return number == other || digits(number) == digits(other)
    }
}
