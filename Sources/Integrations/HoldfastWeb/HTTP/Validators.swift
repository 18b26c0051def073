// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HTTPTypes
import HoldfastCore

/// Entity tags and dates that tell whether a response has changed (RFC 9110, section 13).
package enum Validators {
    /// The request headers that ask for a part of a response, or make the request conditional.
    package static let conditions: [HTTPField.Name] = [
        .ifMatch, .ifNoneMatch, .ifModifiedSince, .ifUnmodifiedSince, .ifRange, .range,
    ]

    /// The response headers that a `304` does not replace, because they describe the stored body or the connection.
    private static let kept: Set<HTTPField.Name> = [
        .contentLength, .contentEncoding, .contentRange, .contentType, .transferEncoding, .connection, .trailer,
    ]

    /// Returns whether the client already has the response that it requests.
    ///
    /// - Parameters:
    ///   - response: The headers of the response.
    ///   - request: The headers of the request.
    /// - Returns: `true` if the status of the response should be `304 Not Modified`.
    package static func isNotModified(_ response: HTTPFields, for request: HTTPFields) -> Bool {
        let wanted = request[values: .ifNoneMatch].flatMap { HTTPList.split($0) }
        if !wanted.isEmpty {
            if wanted.contains("*") { return true }
            guard let tag = response[.eTag] else { return false }
            let opaque = Self.opaque(tag[...])
            return wanted.contains { Self.opaque($0) == opaque }
        }
        guard let text = request[.ifModifiedSince], let changed = response[.lastModified] else { return false }
        if text == changed { return true }
        guard let since = HTTPDate.parse(text), let date = HTTPDate.parse(changed) else { return false }
        return date <= since
    }

    /// Returns an entity tag without the prefix `W/` of weak tags.
    private static func opaque(_ tag: Substring) -> Substring {
        tag.hasPrefix("W/") || tag.hasPrefix("w/") ? tag.dropFirst(2) : tag
    }

    /// Returns the request headers that validate a stored response.
    ///
    /// - Parameter response: The headers of the stored response.
    /// - Returns: `If-None-Match` and `If-Modified-Since`, as far as the response has an `ETag` and a `Last-Modified`
    ///   header.
    package static func request(for response: HTTPFields) -> HTTPFields {
        var fields = HTTPFields()
        if let tag = response[.eTag] { fields[.ifNoneMatch] = tag }
        if let date = response[.lastModified] { fields[.ifModifiedSince] = date }
        return fields
    }

    /// Returns whether a `304` is about the version for which a request has asked (RFC 9111, section 4.3.4).
    package static func isAnswer(_ response: HTTPFields, to conditions: HTTPFields) -> Bool {
        guard let asked = conditions[.ifNoneMatch], let tag = response[.eTag] else { return true }
        return Self.opaque(asked[...]) == Self.opaque(tag[...])
    }

    /// Updates a stored response with the headers of a `304 Not Modified` (RFC 9111, section 3.2).
    ///
    /// - Parameters:
    ///   - stored: The headers of the stored response.
    ///   - fields: The headers of the `304`.
    /// - Returns: The updated headers of the stored response.
    package static func update(_ stored: HTTPFields, by fields: HTTPFields) -> HTTPFields {
        let names = Set(fields.map(\.name)).subtracting(Self.kept)
        var updated = stored
        // The stored age and date belong to the earlier response.
        updated[.age] = nil
        updated[.date] = nil
        for name in names { updated[fields: name] = fields[fields: name] }
        return updated
    }

    /// Returns an entity tag for a body.
    ///
    /// The tag is weak, because another middleware may compress the body later.
    ///
    /// - Parameter body: The body.
    /// - Returns: The tag, which is the same for the same bytes in every process.
    package static func entityTag(of body: some Collection<UInt8>) -> String {
        "W/\"\(String(body.count, radix: 36))-\(String(FNV1a.hash(body), radix: 36))\""
    }
}
#endif
