// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
package import HTTPTypes

/// The cause of a refused write of a session that was removed.
///
/// Hummingbird stores a login under the id of the request's cookie, so a browser can log in again only without it.
package struct EndedSession: Error {
    /// A hash of the id, because errors end up in logs.
    private let digest: String
    private let cookieScope: String

    init(id: String, cookieScope: String) {
        self.digest = Credentials.digest(of: [id])
        self.cookieScope = cookieScope
    }

    /// Returns the headers that delete the cookie with the id.
    package func deletion(ofCookieIn headers: HTTPFields) -> [HTTPField] {
        headers[values: .cookie].flatMap { $0.split { $0 == ";" || $0 == " " } }.compactMap { cookie in
            let parts = cookie.split(separator: "=", maxSplits: 1)
            guard parts.count == 2, Credentials.digest(of: [String(parts[1])]) == self.digest else { return nil }
            let needsTLS = parts[0].hasPrefix("__Host-") || parts[0].hasPrefix("__Secure-")
            return HTTPField(
                name: .setCookie,
                value: "\(parts[0])=; Max-Age=0; \(self.cookieScope)\(needsTLS ? "; Secure" : "")"
            )
        }
    }
}
#endif
