// SPDX-License-Identifier: Apache-2.0

#if TLS
import NIOCore
import NIOSSL

/// The host name or IP address for which a server needs a certificate.
///
/// NIOSSL matches only plain host names, and of IP addresses only that of the socket. This type matches the others.
struct ServerName: Sendable {
    static let mismatch = TLSProblem(
        description: "its certificate is for another name; if that is correct, set the name with sni=NAME"
    )

    private let text: String
    private let address: SocketAddress?

    init(_ text: String) {
        self.text = text
        self.address = try? SocketAddress(ipAddress: text, port: 0)
    }

    /// The name to request (SNI), which is never an IP address, and has no dot at its end (RFC 6066).
    var indication: String? {
        guard self.address == nil else { return nil }
        return self.text.hasSuffix(".") ? String(self.text.dropLast()) : self.text
    }

    /// Whether this is a host name of ASCII letters, digits, hyphens and dots.
    var isPlain: Bool {
        self.address == nil && self.text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-.".contains($0)) }
    }

    /// Checks that a certificate has this name among its alternative names, or the address of the socket, as NIOSSL does.
    func verify(_ certificate: NIOSSLCertificate, of peer: SocketAddress?) throws(TLSProblem) {
        let names = certificate._subjectAlternativeNames()
        guard !names.isEmpty || self.address != nil else {
            throw TLSProblem(
                description: "its certificate has no subject alternative name; issue one with \(self.text)"
            )
        }
        let addresses = [self.address, peer].compactMap { $0?.ipAddress }
        let isValid = names.contains { name in
            switch name.nameType {
            case .dnsName: self.address == nil && self.matches(pattern: name.contents)
            case .ipAddress:
                (try? SocketAddress(packedIPAddress: ByteBuffer(bytes: name.contents), port: 0))?.ipAddress
                    .map(addresses.contains) ?? false
            default: false
            }
        }
        guard isValid else { throw Self.mismatch }
    }

    /// Compares the host name with one of a certificate, whose first label can be `*`.
    private func matches(pattern: some Collection<UInt8>) -> Bool {
        let (own, other) = (Self.labels(of: self.text.utf8), Self.labels(of: pattern))
        let isWildcard = other.count > 1 && other[0] == [UInt8(ascii: "*")]
        return isWildcard ? own.dropFirst() == other.dropFirst() : own == other
    }

    /// Splits a name in lower case, without the dot that can end it.
    private static func labels(of name: some Collection<UInt8>) -> [ArraySlice<UInt8>] {
        var bytes = name.map { (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) ? $0 | 0x20 : $0 }
        if bytes.last == UInt8(ascii: ".") { bytes.removeLast() }
        return bytes.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    }
}
#endif
