// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastWeb
import Hummingbird

/// What the headers of a request say about where it comes from.
extension Request {
    /// Whether the method changes nothing.
    var onlyReads: Bool { self.method == .get || self.method == .head }

    /// Whether the request comes from a page of this server, or from no page.
    ///
    /// Browsers add the password that they remember to requests of any page, but they also say which page it is.
    var isOfThisSite: Bool {
        // Browsers send this header only over https and to localhost.
        if let site = self.headers[.fetchSite] { return site == "same-origin" || site == "none" }
        guard let origin = self.headers[.origin] else { return true }
        // A proxy can replace the host. A page of another site can add neither of the two headers: its browser would
        // first ask for a permission (CORS), which the server never gives.
        let host = origin.split(separator: "/").last.map(String.init)
        return host == self.head.authority || self.headers.contains(.requestedWith)
            || host != nil && host == self.headers[.forwardedHost]
    }
}

extension HTTPField.Name {
    fileprivate static let origin = Self(valid: "Origin")
    fileprivate static let fetchSite = Self(valid: "Sec-Fetch-Site")
    fileprivate static let forwardedHost = Self(valid: "X-Forwarded-Host")
    fileprivate static let requestedWith = Self(valid: "X-Requested-With")
}
#endif
