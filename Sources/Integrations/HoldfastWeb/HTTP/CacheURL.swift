// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
import HoldfastCore
import HoldfastSystem

/// Normalizes paths and queries, so that equivalent URLs have the same text (RFC 3986, section 6.2).
package enum CacheURL {
    /// Normalizes percent escapes: decodes unnecessary ones, and writes the others with uppercase digits.
    ///
    /// Otherwise a client could request one page under any number of URLs.
    ///
    /// - Parameter text: A path, or a part of a query.
    /// - Returns: The normalized text.
    package static func normalize(_ text: some StringProtocol) -> String {
        guard text.utf8.contains(UInt8(ascii: "%")) else { return String(text) }
        let bytes = Array(text.utf8)
        var (result, index) = ([UInt8](), 0)
        while index < bytes.count {
            guard bytes[index] == UInt8(ascii: "%"), index + 2 < bytes.count,
                let high = Hex.value(of: bytes[index + 1]), let low = Hex.value(of: bytes[index + 2])
            else {
                result.append(bytes[index])
                index += 1
                continue
            }
            let byte = high << 4 | low
            result += Self.isUnreserved(byte) ? [byte] : Self.escaped(byte)
            index += 3
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// Escapes all characters that have a meaning in URLs.
    ///
    /// - Parameter text: Any text.
    /// - Returns: A string that consists of letters, digits, `-._~,` and percent escapes.
    package static func escape(_ text: String) -> String {
        PercentEncoding.encode(text) { Self.isUnreserved($0) || $0 == UInt8(ascii: ",") }
    }

    /// Normalizes a URL: lowercase scheme and host, no default port and no fragment.
    ///
    /// - Parameter url: An absolute URL.
    /// - Returns: The normalized URL, or `nil` if the text is not an absolute URL or contains a user name or password.
    package static func address(_ url: String) -> String? {
        guard let colon = url.firstRange(of: "://") else { return nil }
        let scheme = url[..<colon.lowerBound].lowercased()
        let rest = url[colon.upperBound...].prefix { $0 != "#" }
        var host = String(rest.prefix { $0 != "/" && $0 != "?" })
        // In `http+unix`, the host is the path of a socket.
        if !scheme.hasSuffix("+unix") { host = host.lowercased() }
        guard !scheme.isEmpty, !host.isEmpty, !host.contains("@") else { return nil }
        if let port = ["http": ":80", "https": ":443"][scheme], host.hasSuffix(port) { host.removeLast(port.count) }
        let path = Self.normalize(rest.drop { $0 != "/" && $0 != "?" })
        return "\(scheme)://\(host)\(path.hasPrefix("/") ? "" : "/")\(path)"
    }

    private static func isUnreserved(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"):
            true
        default: "-._~".utf8.contains(byte)
        }
    }

    private static func escaped(_ byte: UInt8) -> [UInt8] {
        [UInt8(ascii: "%"), Hex.digit(byte >> 4), Hex.digit(byte & 15)]
    }
}
#endif
