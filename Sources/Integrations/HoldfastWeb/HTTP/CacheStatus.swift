// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HTTPTypes
import RawStructuredFieldValues

/// The result of a cache lookup for the `Cache-Status` header (RFC 9211).
package enum CacheStatus: Sendable, Hashable {
    /// The reason why a request was forwarded to the origin.
    package enum Forward: String, Sendable, Hashable {
        /// The request bypasses the cache.
        case bypass
        /// The cache does not support the method of the request.
        case method
        /// The cache has no response for the URL.
        case miss
        /// The stored response depends on other request headers.
        case vary = "vary-miss"
        /// The stored response is stale.
        case stale
        /// The request asked for a new response.
        case request
    }

    /// A stored response was used; `lifetime` is negative if the response is stale.
    case hit(lifetime: Int?)
    /// The request was forwarded.
    ///
    /// `isCollapsed` is `true` if the request used the response to another request. `detail` is the reason why a
    /// response was not stored.
    case forwarded(Forward, isStored: Bool = false, isCollapsed: Bool = false, detail: String? = nil)

    /// Adds this result to the `Cache-Status` header.
    ///
    /// The header lists caches in order, beginning with the one that is closest to the origin.
    ///
    /// - Parameters:
    ///   - fields: The headers of the response.
    ///   - name: The name of the cache.
    ///   - variant: The headers in the key, of which the first unknown ones are named.
    package func add(to fields: inout HTTPFields, as name: String, for variant: RequestVariant? = nil) {
        let value: RFC9651BareItem = name.structuredHeadersIsValidToken ? .token(name) : .string(name)
        var parameters = self.parameters
        if let names = variant?.unknownNames, !names.isEmpty {
            parameters["split-by"] = .string(names.prefix(8).joined(separator: " "))
        }
        let item = Item(bareItem: value, parameters: parameters)
        var serializer = StructuredFieldValueSerializer()
        // A name with characters other than ASCII cannot be encoded, and is left out.
        guard let bytes = try? serializer.writeListFieldValue([.item(item)]) else { return }
        fields.append(HTTPField(name: .cacheStatus, value: String(decoding: bytes, as: UTF8.self)))
    }

    private var parameters: OrderedMap<String, RFC9651BareItem> {
        var parameters = OrderedMap<String, RFC9651BareItem>()
        switch self {
        case .hit(let lifetime):
            parameters["hit"] = .bool(true)
            parameters["ttl"] = lifetime.map { .integer(Int64($0)) }
        case .forwarded(let reason, let isStored, let isCollapsed, let detail):
            parameters["fwd"] = .token(reason.rawValue)
            if isStored { parameters["stored"] = .bool(true) }
            if isCollapsed { parameters["collapsed"] = .bool(true) }
            parameters["detail"] = detail.map { .token($0) }
        }
        return parameters
    }
}
#endif
