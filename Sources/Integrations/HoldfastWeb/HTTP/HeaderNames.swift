// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient || Vapor
package import HTTPTypes

extension HTTPField.Name {
    /// The `Cache-Status` header (RFC 9211).
    package static let cacheStatus = HTTPField.Name(valid: "Cache-Status")
    /// The `Pragma` header of HTTP/1.0.
    static let pragma = HTTPField.Name(valid: "Pragma")

    /// Creates a name from a constant text, which must be a valid header name.
    package init(valid name: String) {
        guard let name = HTTPField.Name(name) else { preconditionFailure("not the name of a header: \(name)") }
        self = name
    }
}
#endif
