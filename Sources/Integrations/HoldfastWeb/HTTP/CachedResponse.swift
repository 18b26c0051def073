// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HoldfastSystem
package import HTTPTypes
package import NIOCore

/// An HTTP response in a cache.
///
/// Create caches of responses with `CacheService.responses(_:configure:)` or `sharedResponses(_:configure:)`.
public struct CachedResponse: Sendable {
    /// The content of an entry.
    package enum Content: Sendable {
        /// A response.
        case response(StoredResponse)
        /// A marker that the response must not be stored, so that each request needs its own response.
        case uncacheable
        /// The reason why a load has no response, which is passed to the callers that waited for it and never stored.
        case failed(any Error)
    }

    package let content: Content

    /// Creates an entry.
    package init(_ content: Content) { self.content = content }

    /// The response, or `nil` if the entry has none.
    package var response: StoredResponse? {
        if case .response(let response) = self.content { response } else { nil }
    }

    /// The approximate size of the entry in memory, in bytes.
    public var size: Int {
        guard let response = self.response else { return StoredResponse.overhead }
        let fields = response.fields.reduce(0) { $0 + $1.name.rawName.utf8.count + $1.value.utf8.count + 64 }
        let strings = response.history.flatMap { [$0.url, $0.reason] + $0.fields.joined() }
        let history = strings.reduce(0) { $0 + $1.utf8.count + 32 }
        return response.body.readableBytes + fields + history + response.variant.utf8.count + StoredResponse.overhead
    }
}

/// A response and the time for which it can be used.
package struct StoredResponse: Sendable, Hashable {
    /// One request of a client, which sends several if it follows redirects, and the head of its response.
    package struct Hop: Sendable, Hashable, Codable {
        /// The URL; empty for the first request.
        package var url = ""
        /// The major version of HTTP.
        package var major: UInt16 = 1
        /// The minor version of HTTP.
        package var minor: UInt16 = 1
        /// The status code.
        package var status: UInt16 = 200
        /// The reason phrase.
        package var reason = ""
        /// The names and values of the headers; empty for the last response.
        package var fields: [[String]] = []

        /// Creates a hop with default values.
        package init() {}
    }

    /// The size of an entry in bytes, without its headers and its body.
    static let overhead = 256

    /// The status code.
    package var status: Int
    /// The headers.
    package var fields: HTTPFields
    /// The body.
    package var body: ByteBuffer
    /// The time at which the response was received or last validated.
    package var received: Date
    /// The age of the response at that time, in seconds.
    package var initialAge: Double
    /// The age in seconds up to which the response is fresh, or `nil` for no limit.
    package var lifetime: Double?
    /// The number of seconds after the lifetime for which the response can replace an error.
    package var staleIfError: Double
    /// The number of seconds after the lifetime for which the response can be used while a new one is requested.
    package var staleWhileRevalidate: Double
    /// The lowercase names of the request headers that the response depends on.
    package var varyNames: [String]
    /// The values of these headers in the request, in the format of ``VaryRule/variant(of:by:)``.
    package var variant: String
    /// The requests that led to the response; empty for a response of a server's own handler.
    package var history: [Hop] = []

    /// Creates a response without a limit to its lifetime.
    ///
    /// - Parameters:
    ///   - response: The status and the headers.
    ///   - body: The body.
    ///   - request: The headers of the request.
    ///   - received: The time at which the response was received.
    package init(_ response: HTTPResponse, body: ByteBuffer, to request: HTTPFields, received: Date) {
        self.status = response.status.code
        self.fields = response.headerFields
        self.body = body
        self.received = received
        (self.initialAge, self.lifetime) = (0, nil)
        (self.staleIfError, self.staleWhileRevalidate) = (0, 0)
        let rule = VaryRule(in: response.headerFields)
        self.varyNames = rule.names
        self.variant = rule.variant(of: request)
    }

    /// Returns the age of the response in seconds.
    package func age(at now: Date) -> Double {
        self.initialAge + max(0, now.timeIntervalSince(self.received))
    }

    /// Returns the remaining whole seconds for which the response is fresh.
    ///
    /// The number is negative if the response is stale, and `nil` if there is no limit.
    package func remaining(at now: Date) -> Int? {
        self.lifetime.map { Int(min(max(($0 - self.age(at: now)).rounded(.down), -1e12), 1e12)) }
    }

    /// Returns whether a request has the same headers that the response depends on.
    package func fits(_ request: HTTPFields) -> Bool {
        self.varyNames.isEmpty || VaryRule.variant(of: request, by: self.varyNames) == self.variant
    }

    /// Returns the key of the response to a request whose headers differ from those of this response.
    package func key(of request: HTTPFields, at key: String) -> String {
        "\(key) \(VaryRule.variant(of: request, by: self.varyNames))"
    }
}
#endif
