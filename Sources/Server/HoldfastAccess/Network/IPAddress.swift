// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// The address of a machine, IPv4 or IPv6.
///
/// A server that listens on both reports IPv4 callers as `::ffff:10.0.0.1`. This is the same address as `10.0.0.1`.
public struct IPAddress: Sendable, Hashable {
    private let words: SplitUInt128

    /// The bits of the address; those of an IPv4 address are `::ffff:0:0` and the four bytes.
    var bits: UInt128 { self.words.value }

    init(bits: UInt128) { self.words = SplitUInt128(bits) }

    /// Reads an address as it is usually written; `nil` for any other string.
    ///
    /// A number in an IPv4 address must not begin with a zero: some programs read `010.0.0.1` as `8.0.0.1`. The zone of
    /// a link-local address, as in `fe80::1%eth0`, is ignored.
    ///
    /// - Parameter text: The address, without a port and without brackets.
    public init?(_ text: String) {
        // C would take the part before a NUL for the whole address.
        guard text.utf8.count <= 80, !text.utf8.contains(0) else { return nil }
        let parts = text.utf8.split(separator: UInt8(ascii: "%"), maxSplits: 1, omittingEmptySubsequences: false)
        let address = String(decoding: parts[0], as: UTF8.self)
        // Darwin's `inet_pton` accepts leading zeros.
        let numbers = address.split(separator: ":").last?.split(separator: ".") ?? []
        guard numbers.count < 2 || !numbers.contains(where: { $0.count > 1 && $0.first == "0" }) else { return nil }
        var bigEndian: UInt128 = 0
        let isIPv6 = address.utf8.contains(UInt8(ascii: ":"))
        guard isIPv6 || numbers.count == 4, inet_pton(AF_INET6, isIPv6 ? address : "::ffff:\(address)", &bigEndian) == 1
        else { return nil }
        self.words = SplitUInt128(UInt128(bigEndian: bigEndian))
        // Only link-local addresses have zones.
        guard parts.count == 1 || !parts[1].isEmpty && self.bits >> 118 == 0xFE80 >> 6 else { return nil }
    }

    /// Whether this is an IPv4 address.
    public var isIPv4: Bool { self.bits >> 32 == 0xFFFF }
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
