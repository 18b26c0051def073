// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
package import Holdfast
import HoldfastCache
import HoldfastCore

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
        guard var values = store as? ValueStore else { return }
        values.storage.holdsRecords = true
        self.store = values
    }

    /// The memory for the bodies of requests.
    package var uploads: UploadBudget { self.options.uploads }

    /// Handles a request, or returns the stored response to an earlier one.
    ///
    /// - Throws: The handler's error, a stored one, or ``Rejection``.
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
        // Before the body, so that a stranger takes no memory.
        let client = try exchange.client()
        var exchange = exchange
        // Before the lock, so that an upload that stalls holds no key.
        let fingerprint = try await RequestFingerprint(of: &exchange, options: self.options)
        // The length of the client's ID makes the names of the clients `a/b` and `a` differ.
        let plainName = "\(client.utf8.count):\(client)/\(key)"
        let hasPlainName = !(self.store is ValueStore) || plainName.utf8.count <= CacheLimits.maximumKey
        let record = IdempotencyRecord(
            hashed: .init(key: Credentials.digest(of: [client, key]), fingerprint: fingerprint.hashed),
            plain: hasPlainName ? .init(key: plainName, fingerprint: fingerprint) : nil,
            store: self.store,
            options: self.options,
            logger: exchange.logger
        )
        do {
            return try await KeyedRequest(exchange, record: record, locks: self.locks).respond()
        } catch let kept as KeptError {
            throw exchange.error(repeating: kept)
        }
    }
}
#endif
