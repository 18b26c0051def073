// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
/// An address on which a server listens: `PORT`, `HOST:PORT` or `[IPv6]:PORT`.
package struct ListenAddress: Sendable, Hashable {
    /// The host name or address, without brackets.
    package let host: String
    /// The port.
    package let port: Int

    /// Reads an address; `nil` if the text is not one.
    ///
    /// - Parameter text: The address. Without a host, it is 127.0.0.1.
    package init?(_ text: String) {
        let colon = text.lastIndex(of: ":")
        guard let port = Int(colon.map { text[text.index(after: $0)...] } ?? text[...]), (0...65_535).contains(port)
        else { return nil }
        var host = colon.map { text[..<$0] } ?? "127.0.0.1"
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            return nil
        }
        guard !host.isEmpty else { return nil }
        self.host = String(host)
        self.port = port
    }

    /// Whether only this machine reaches a host.
    package static func isLoopback(_ host: String) -> Bool {
        let host = host.lowercased()
        if ["localhost", "::1", "[::1]"].contains(host) { return true }
        let parts = host.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4 && parts[0] == "127" && parts.allSatisfy { UInt8($0) != nil }
    }
}
#endif
