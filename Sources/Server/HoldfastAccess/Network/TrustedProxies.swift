// SPDX-License-Identifier: Apache-2.0

/// Finds the address of a caller behind proxies.
///
/// Anybody can send `X-Forwarded-For`. Each proxy adds the address from which it was called at the right. The header is
/// therefore read from the right, and only as far as trusted proxies have written it.
///
/// ```swift
/// let caller = proxies.caller(behind: connection, forwardedFor: request.headers[values: forwardedFor])
/// ```
public struct TrustedProxies: Sendable, Hashable {
    /// The header that the proxies write.
    ///
    /// A proxy passes the other header on as the caller sent it, so that only one of them can be trusted.
    public enum Header: String, Sendable, Hashable, CaseIterable {
        /// The header that nearly all proxies write.
        case xForwardedFor = "X-Forwarded-For"
        /// The header of RFC 7239.
        case forwarded = "Forwarded"
    }

    /// The addresses of the proxies.
    public var networks: [IPNetwork]
    /// Whether proxies on this machine connect through a Unix socket.
    public var usesUnixSocket: Bool
    /// The header that the proxies write.
    public var header: Header

    /// Creates a list of proxies.
    ///
    /// - Parameters:
    ///   - networks: The addresses of the proxies. Without any, headers are ignored.
    ///   - usesUnixSocket: Whether proxies on this machine connect through a Unix socket.
    ///   - header: The header that the proxies write.
    public init(_ networks: [IPNetwork] = [], usesUnixSocket: Bool = false, header: Header = .xForwardedFor) {
        self.networks = networks
        self.usesUnixSocket = usesUnixSocket
        self.header = header
    }

    /// Returns the address of the caller.
    ///
    /// A part of the header that is not an address ends the search at the proxy that wrote it.
    ///
    /// - Parameters:
    ///   - connection: The address from which the server was called; `nil` for a Unix socket.
    ///   - values: The values of ``header`` in the order of the request.
    /// - Returns: The first address from the right that is not one of a proxy, or `nil` for a Unix socket.
    public func caller(behind connection: IPAddress?, forwardedFor values: [String]) -> IPAddress? {
        var caller = connection
        // A comma within quotation marks is a separator too: a caller could otherwise open a quotation and so hide what
        // the proxies add.
        let elements = values.joined(separator: ",").utf8
            .split(separator: UInt8(ascii: ","), omittingEmptySubsequences: false)
        for element in elements.reversed() {
            guard self.isProxy(caller), let next = self.address(in: Substring(element)) else { break }
            caller = next
        }
        return caller
    }

    private func isProxy(_ address: IPAddress?) -> Bool {
        guard let address else { return self.usesUnixSocket }
        return self.networks.contains { $0.contains(address) }
    }

    private func address(in element: Substring) -> IPAddress? {
        switch self.header {
        case .xForwardedFor: return Self.address(of: Self.trimmed(element))
        case .forwarded:
            let nodes = element.split(separator: ";").map(Self.trimmed).filter { $0.lowercased().hasPrefix("for=") }
            return nodes.count == 1 ? Self.address(of: nodes[0].dropFirst(4)) : nil
        }
    }

    /// Reads an address, which can have a port, and brackets and quotation marks.
    private static func address(of node: Substring) -> IPAddress? {
        var node = node
        if node.count > 1, node.first == "\"", node.last == "\"" { node = node.dropFirst().dropLast() }
        if node.first == "[" {
            guard let end = node.firstIndex(of: "]"), Self.isPort(node[end...].dropFirst()) else { return nil }
            return IPAddress(String(node[..<end].dropFirst()))
        }
        let parts = node.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count == 2 else { return IPAddress(String(node)) }
        return Self.isPort(node[parts[0].endIndex...]) ? IPAddress(String(parts[0])) : nil
    }

    /// Whether a string is empty, or a colon and a port.
    private static func isPort(_ text: Substring) -> Bool {
        text.isEmpty || text.first == ":" && UInt16(text.dropFirst()) != nil
    }

    private static func trimmed(_ text: Substring) -> Substring {
        let start = text.drop { $0 == " " || $0 == "\t" }
        return start.lastIndex { $0 != " " && $0 != "\t" }.map { start[...$0] } ?? ""
    }
}
