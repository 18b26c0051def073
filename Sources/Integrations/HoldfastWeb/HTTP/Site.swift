// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HTTPTypes

/// The tags of the addresses of a site.
package enum Site {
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

    /// The `Forwarded` header (RFC 7239).
    package static let forwarded = HTTPField.Name(valid: "Forwarded")
}
#endif
