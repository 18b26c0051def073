// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HTTPTypes

/// The request headers that a response depends on, as listed in its `Vary` headers (RFC 9111, section 4.1).
package struct VaryRule: Sendable, Hashable {
    /// The lowercase names of the headers, sorted.
    package let names: [String]
    /// Whether the response also depends on other parts of the request (`Vary: *`).
    package let isAny: Bool

    /// Reads the `Vary` headers of a response.
    ///
    /// - Parameter fields: The headers of the response.
    package init(in fields: HTTPFields) {
        let names = fields[values: .vary].flatMap { HTTPList.split($0) }.map { $0.lowercased() }
        self.isAny = names.contains("*")
        self.names = Set(names).sorted()
    }

    /// Returns the request headers that the response depends on as one text.
    ///
    /// Requests with the same text get the same response. Spaces around commas are ignored.
    ///
    /// - Parameter fields: The headers of the request.
    /// - Returns: The text, which is empty if the response depends on no headers.
    package func variant(of fields: HTTPFields) -> String {
        Self.variant(of: fields, by: self.names)
    }

    /// Returns a hash of the values of certain request headers, which can be secrets.
    ///
    /// - Parameters:
    ///   - fields: The headers of the request.
    ///   - names: The names of the headers, always in the same order.
    /// - Returns: The hash, or an empty string if there are no names.
    package static func variant(of fields: HTTPFields, by names: [String]) -> String {
        guard !names.isEmpty else { return "" }
        let parts = names.map { name in
            let values = HTTPField.Name(name).map { fields[values: $0] } ?? []
            guard !values.isEmpty else { return name }
            let members = values.flatMap { HTTPList.split($0) }.joined(separator: ",")
            // Language tags are case-insensitive.
            return "\(name):\(name == "accept-language" ? members.lowercased() : members)"
        }
        return Credentials.digest(of: parts)
    }
}
#endif
