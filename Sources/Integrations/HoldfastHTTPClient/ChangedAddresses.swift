// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import HoldfastSystem
import AsyncHTTPClient
import HoldfastWeb
import NIOHTTP1

extension HTTPClientRequest {
    /// Returns the normalized URLs whose resources the request may have changed (RFC 9111, section 4.4).
    ///
    /// - Parameter response: The response to this request, not that of a redirect; `nil` if none has arrived.
    /// - Returns: The URL of the request, and those in `Location` and `Content-Location` on the same server.
    func changedAddresses(by response: HTTPResponseHead?) -> [String] {
        // Without a response, or with one of a gateway that got none, the server may have made the change.
        let mayHaveSucceeded = response.map { $0.status.code < 400 || [502, 504].contains($0.status.code) } ?? true
        guard ![.GET, .HEAD, .OPTIONS, .TRACE].contains(self.method), mayHaveSucceeded,
            var base = URLComponents(string: self.url)
        else {
            return []
        }
        (base.user, base.password) = (nil, nil)
        guard let address = CacheURL.address(self.url) ?? base.string.flatMap(CacheURL.address) else { return [] }
        let origin = CacheURL.origin(of: address)
        // Behind a gateway, the server calls itself by the name in `Host`.
        let aliases = self.headers["Host"].flatMap { ["http://\($0)", "https://\($0)"] }.map(CacheURL.origin)
        let named = ["Location", "Content-Location"].flatMap { response?.headers[$0] ?? [] }
        let others = named.compactMap { text -> String? in
            guard let url = URL(string: text, relativeTo: base.url), let other = CacheURL.address(url.absoluteString)
            else {
                return nil
            }
            // A response must not invalidate URLs of other servers.
            let server = CacheURL.origin(of: other)
            return server == origin || aliases.contains(server) ? origin + other.dropFirst(server.count) : nil
        }
        return [address] + others
    }
}

extension CacheURL {
    /// Returns the normalized scheme, host and port of a URL.
    static func origin(of url: String) -> String {
        (Self.address(url) ?? url).split(separator: "/").prefix(2).joined(separator: "//")
    }
}
#endif
