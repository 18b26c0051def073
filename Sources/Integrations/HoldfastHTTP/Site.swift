// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HTTPTypes

/// The headers by which a request names the site that it is for, beside its URL.
///
/// Responses often depend on them without naming them in `Vary`. A CORS middleware, for example, adds no `Vary` to its
/// response to a request without `Origin`.
package enum Site {
    private static let addressing =
        [.origin] + ["X-Forwarded-Proto", "X-Forwarded-Prefix"].map { HTTPField.Name(valid: $0) }
    private static let hosts = [.forwardedHost] + ["X-Forwarded-Port", "Host"].map { HTTPField.Name(valid: $0) }
    private static let forwarded = HTTPField.Name(valid: "Forwarded")

    /// Returns what these headers of a request add to its key.
    ///
    /// - Parameters:
    ///   - fields: The headers of the request.
    ///   - others: Further headers that belong to the key.
    ///   - includingHost: Whether host and port count.
    /// - Returns: The names and values, for ``Credentials/digest(of:)``.
    package static func parts(of fields: HTTPFields, and others: [HTTPField.Name], includingHost: Bool) -> [String] {
        let names = others + Self.addressing + (includingHost ? Self.hosts : [])
        let values = names.flatMap { name in fields[values: name].map { "\(name.canonicalName):\($0)" } }
        // The other parameters of `Forwarded` are the addresses of the client and the proxy.
        let parameters = fields[values: Self.forwarded].flatMap { $0.lowercased().split { ",; ".contains($0) } }
        let kept = parameters.filter { $0.hasPrefix("proto=") || includingHost && $0.hasPrefix("host=") }
        return values + kept.map { String($0) }
    }

    /// Returns the tag by which a change invalidates the responses for an address.
    ///
    /// A tier remembers each invalidated tag for a month. Addresses therefore share 65,536 tags, which show no secret and
    /// need a limited amount of storage.
    package static func tag(of address: [String]) -> String {
        "holdfast:page:\(Credentials.digest(of: address).prefix(4))"
    }
}

extension HTTPField.Name {
    /// The header in which a proxy names the host that the client asked for.
    package static let forwardedHost = HTTPField.Name(valid: "X-Forwarded-Host")
}
#endif
