// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
package import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastHTTP
import NIOCore

/// Handles requests with the same `Idempotency-Key` only once, for the middleware of any framework.
package struct Idempotency: Sendable {
    private var store: any ResponseStorage
    private var options: IdempotencyOptions
    private let locks: LockService

    /// Creates the rule for a group of routes.
    package init(_ store: any ResponseStorage, locks: LockService, options: IdempotencyOptions) {
        self.store = store
        self.options = options
        self.locks = locks
        if var values = store as? ValueStore, values.usesPlainNames || options.usesPlainNames {
            values.usesPlainNames = true
            self.options.usesPlainNames = true
            self.store = values
        }
    }

    /// Handles a request, or returns the stored response to an earlier one.
    ///
    /// - Throws: The handler's error, or ``Rejection``.
    package func respond<Exchange: WebExchange>(to exchange: Exchange) async throws -> Exchange.Response {
        guard self.options.methods.contains(where: { $0.rawValue == exchange.method }) else {
            return try await exchange.handle(with: .ignored)
        }
        guard let key = try IdempotencyKeyField.key(among: exchange.keys) else {
            guard !self.options.isRequired else {
                throw Rejection(.badRequest, message: "the request needs an Idempotency-Key")
            }
            return try await exchange.handle(with: nil)
        }
        var exchange = exchange
        let fingerprint = try await Self.fingerprint(of: &exchange)
        let client = try exchange.client()
        // The length of the client's ID makes the names of the clients `a/b` and `a` differ.
        let plainName = "\(client.utf8.count):\(client)/\(key)"
        let hasPlainName = !(self.store is ValueStore) || plainName.utf8.count <= CacheLimits.maximumKey
        let record = IdempotencyRecord(
            hashed: .init(
                key: Credentials.digest(of: [client, key]),
                fingerprint: Credentials.digest(of: [fingerprint])
            ),
            plain: hasPlainName ? .init(key: plainName, fingerprint: fingerprint) : nil,
            store: self.store,
            options: self.options,
            logger: exchange.logger
        )
        return try await KeyedRequest(exchange, record: record, locks: self.locks).respond()
    }

    /// Returns a fingerprint that distinguishes the requests that a client sends with the same key.
    ///
    /// It detects mistakes of the client. A short hash is sufficient, because a client that forges a fingerprint only
    /// gets its own earlier response.
    ///
    /// The body is read into memory, unless its `Content-Length` exceeds the limit. Only that length counts then.
    private static func fingerprint(of exchange: inout some WebExchange) async throws -> String {
        let line = "\(exchange.method) \(exchange.target)"
        if let length = exchange.contentLength, length > exchange.bodyLimit { return "\(line) \(length)" }
        let body = try await exchange.collectBody()
        return "\(line) \(body.readableBytes) \(Hex.text(of: FNV1a.hash(body.readableBytesView)))"
    }
}
#endif
