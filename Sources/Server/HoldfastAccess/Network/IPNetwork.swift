// SPDX-License-Identifier: Apache-2.0

/// A range of addresses, such as `10.0.0.0/8` or `2001:db8::/32`, or a single address.
///
/// An IPv4 network contains IPv4 addresses only, and an IPv6 network IPv6 addresses only: `0.0.0.0/0` and `::/0` are
/// both needed for all addresses.
public struct IPNetwork: Sendable, Hashable {
    /// The first address.
    private let start: IPAddress
    /// The number of bits that all addresses share, of 128.
    private let length: Int

    /// Reads a network.
    ///
    /// - Parameter text: An address, and the number of bits that the network fixes after a slash.
    /// - Throws: ``AccessPolicyError`` with the cause, also if the address is not the first one of its network.
    public init(_ text: String) throws(AccessPolicyError) {
        var shown: String { AccessPolicyError.quoted(text) }
        let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        guard let first = parts.first, !first.contains("%"), let address = IPAddress(String(first)) else {
            throw AccessPolicyError("\(shown) is not a network; write one as 10.0.0.0/8, 2001:db8::/32 or 10.0.0.1")
        }
        // Within `::ffff:10.0.0.0/104`, the length counts all bits.
        let isShort = address.isIPv4 && !first.contains(":")
        let longest = isShort ? 32 : 128
        // Only the plain spelling of a length counts: no sign and no leading zero.
        let written = parts.count == 1 ? String(longest) : String(parts[1])
        guard let length = Int(written), String(length) == written, (0...longest).contains(length) else {
            throw AccessPolicyError("\(shown) needs a number from 0 to \(longest) after the slash")
        }
        let fixed = isShort ? length + 96 : length
        guard !address.isIPv4 || fixed >= 96 else {
            throw AccessPolicyError("\(shown) is an IPv4 address with a length for IPv6; write it as 10.0.0.0/8")
        }
        let start = IPAddress(bits: address.bits & Self.mask(fixed))
        guard start == address else {
            throw AccessPolicyError(
                "\(shown) is an address within a network; write \(start)/\(address.isIPv4 ? fixed - 96 : fixed) for the "
                    + "network, or \(address) for the address"
            )
        }
        self.start = start
        self.length = fixed
    }

    /// Returns whether an address is in the network.
    ///
    /// - Parameter address: The address.
    /// - Returns: Whether it has the bits that the network fixes.
    public func contains(_ address: IPAddress) -> Bool {
        address.isIPv4 == self.start.isIPv4 && address.bits & Self.mask(self.length) == self.start.bits
    }

    /// A number whose first bits are set.
    private static func mask(_ length: Int) -> UInt128 { ~(UInt128.max >> UInt128(length)) }
}

extension IPNetwork: CustomStringConvertible {
    /// The network, or the address if it is a single one.
    public var description: String {
        guard self.length < 128 else { return self.start.description }
        return "\(self.start)/\(self.start.isIPv4 ? self.length - 96 : self.length)"
    }
}
