// SPDX-License-Identifier: Apache-2.0

/// The address of a machine, IPv4 or IPv6.
///
/// A server that listens on both reports IPv4 callers as `::ffff:10.0.0.1`. This is the same address as `10.0.0.1`.
public struct IPAddress: Sendable, Hashable {
    /// The bits of the address; those of an IPv4 address are `::ffff:0:0` and the four bytes.
    let bits: UInt128

    private static let mappedPrefix: UInt128 = 0xFFFF

    init(bits: UInt128) { self.bits = bits }

    /// Reads an address as it is usually written; `nil` for any other text.
    ///
    /// A number in an IPv4 address must not begin with a zero: some programs read `010.0.0.1` as `8.0.0.1`. The zone of
    /// a link-local address, as in `fe80::1%eth0`, is ignored.
    ///
    /// - Parameter text: The address, without a port and without brackets.
    public init?(_ text: String) {
        let bytes = text[...].utf8
        guard bytes.count <= 80 else { return nil }
        if let bits = Self.fourBytes(bytes) {
            self.bits = Self.mappedPrefix << 32 | UInt128(bits)
            return
        }
        let parts = bytes.split(separator: UInt8(ascii: "%"), maxSplits: 1, omittingEmptySubsequences: false)
        guard let address = parts.first, parts.count == 1 || !parts[1].isEmpty, let bits = Self.groups(address) else {
            return nil
        }
        // Only link-local addresses have zones.
        guard parts.count == 1 || bits >> 118 == 0xFE80 >> 6 else { return nil }
        self.bits = bits
    }

    /// Whether this is an IPv4 address.
    public var isIPv4: Bool { self.bits >> 32 == Self.mappedPrefix }

    /// Reads `10.0.0.1`.
    private static func fourBytes(_ text: Substring.UTF8View) -> UInt32? {
        let parts = text.split(separator: UInt8(ascii: "."), maxSplits: 4, omittingEmptySubsequences: false)
        guard parts.count == 4 else { return nil }
        var bits: UInt32 = 0
        for part in parts {
            guard let number = Self.decimal(part), number <= 255 else { return nil }
            bits = bits << 8 | UInt32(number)
        }
        return bits
    }

    /// Reads up to three digits without a sign and without leading zeros.
    static func decimal(_ text: Substring.UTF8View) -> Int? {
        guard (1...3).contains(text.count), text.count == 1 || text.first != UInt8(ascii: "0") else { return nil }
        return Self.number(text, radix: 10)
    }

    /// Reads digits and nothing else.
    private static func number(_ text: Substring.UTF8View, radix: Int) -> Int? {
        var number = 0
        for byte in text {
            guard let digit = Character(Unicode.Scalar(byte)).hexDigitValue, digit < radix else { return nil }
            number = number * radix + digit
        }
        return number
    }

    /// Reads `2001:db8::1`, also with an IPv4 address at the end.
    private static func groups(_ text: Substring.UTF8View) -> UInt128? {
        var parts = text.split(separator: UInt8(ascii: ":"), maxSplits: 9, omittingEmptySubsequences: false)
        // The gap `::` is an empty part. At either end of the address it makes two.
        if parts.first?.isEmpty == true {
            parts.removeFirst()
            guard parts.first?.isEmpty == true else { return nil }
        }
        if parts.last?.isEmpty == true {
            parts.removeLast()
            guard parts.last?.isEmpty == true else { return nil }
        }
        var groups: [Int] = []
        var gap: Int?
        for (index, part) in parts.enumerated() {
            if part.isEmpty {
                guard gap == nil else { return nil }
                gap = groups.count
            } else if index == parts.count - 1, let bits = Self.fourBytes(part) {
                groups += [Int(bits >> 16), Int(bits & 0xFFFF)]
            } else {
                guard part.count <= 4, let group = Self.number(part, radix: 16) else { return nil }
                groups.append(group)
            }
        }
        if let gap {
            guard groups.count < 8 else { return nil }
            groups.insert(contentsOf: Array(repeating: 0, count: 8 - groups.count), at: gap)
        }
        guard groups.count == 8 else { return nil }
        return groups.reduce(0) { $0 << 16 | UInt128($1) }
    }
}

extension IPAddress: CustomStringConvertible {
    /// The address in its usual form: `10.0.0.1`, `2001:db8::1` (RFC 5952).
    public var description: String {
        if self.isIPv4 {
            return [24, 16, 8, 0].map { String(UInt8(truncatingIfNeeded: self.bits >> $0)) }.joined(separator: ".")
        }
        let groups = (0..<8).map { UInt16(truncatingIfNeeded: self.bits >> (112 - 16 * $0)) }
        guard let zeros = Self.longestZeros(groups) else { return Self.text(of: groups[...]) }
        return "\(Self.text(of: groups[..<zeros.lowerBound]))::\(Self.text(of: groups[zeros.upperBound...]))"
    }

    private static func text(of groups: ArraySlice<UInt16>) -> String {
        groups.map { String($0, radix: 16) }.joined(separator: ":")
    }

    /// The first of the longest runs of two or more zeros.
    private static func longestZeros(_ groups: [UInt16]) -> Range<Int>? {
        var longest = 0..<1
        var start = 0
        for (index, group) in groups.enumerated() {
            if group != 0 {
                start = index + 1
            } else if index + 1 - start > longest.count {
                longest = start..<index + 1
            }
        }
        return longest.count > 1 ? longest : nil
    }
}
