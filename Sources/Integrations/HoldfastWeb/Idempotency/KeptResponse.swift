// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastSystem
package import HTTPTypes
import Logging
package import NIOCore

/// A stored response to a request with an idempotency key.
struct KeptResponse: Codable, Sendable, Equatable {
    /// What a response has in addition if its handler has thrown.
    struct Thrown: Codable, Sendable, Equatable {
        /// The message of the error, if it was the usual error of its framework.
        let reason: String?
    }

    /// The fingerprint of the request that the response belongs to; its hash in a record with a hashed name.
    let fingerprint: String
    /// The status and the headers.
    let head: HTTPResponse
    /// The body, or `nil` if it was too large to store or had no known length.
    private let body: Data?
    /// Holdfast 0.5 ignores this, and returns head and body.
    private let thrown: Thrown?

    init(fingerprint: RequestFingerprint, head: HTTPResponse, body: ByteBuffer?, thrown: Thrown? = nil) {
        self.fingerprint = fingerprint.text
        self.head = head
        self.thrown = thrown
        self.body = body.map { Data($0.readableBytesView) }
    }

    var buffer: ByteBuffer? { self.body.map { ByteBuffer(bytes: $0) } }

    /// Creates the response to a repeated request with a fingerprint.
    ///
    /// - Throws: ``Rejection`` with status 422 for another request, ``KeptError``, or the error of ``response(with:)``.
    func replay<Response: WebResponse>(to fingerprint: RequestFingerprint) throws -> Response {
        guard fingerprint.matches(self.fingerprint) else {
            throw Rejection(.unprocessableContent, message: "this Idempotency-Key was used for another request")
        }
        var head = self.head
        if let name = HTTPField.Name("Idempotent-Replayed") { head.headerFields[name] = "true" }
        if let thrown, let body = self.buffer { throw KeptError(head: head, body: body, reason: thrown.reason) }
        return try self.response(with: head)
    }

    /// Returns what a handler has returned if only its headers differ, which a middleware may have added.
    func response<Response: WebResponse>(preferring returned: Response, logger: Logger) async throws -> Response {
        var returned = returned
        let body = try? await returned.collectBody(upTo: self.body?.count ?? 0)
        if returned.head.status == self.head.status, body == self.buffer { return returned }
        logger.warning(
            "a handler has changed its response after its commit; the client gets the stored one",
            metadata: ["stored": "\(self.head.status.code)", "returned": "\(returned.head.status.code)"]
        )
        return try self.response()
    }

    /// - Throws: ``Rejection`` with status 409 if the body was not stored.
    func response<Response: WebResponse>(with head: HTTPResponse? = nil) throws -> Response {
        guard let body = self.buffer else {
            throw Rejection(
                .conflict,
                message: "the request was handled before, but its response was too large to store or a stream"
            )
        }
        return .kept(head ?? self.head, body: body)
    }
}

/// A final error of a handler, as a repeated request gets it.
package struct KeptError: Error {
    /// The status and the headers of the framework's default response to the error.
    package let head: HTTPResponse
    /// The body of that response.
    package let body: ByteBuffer
    /// The message of the error, if it was the usual error of its framework.
    package let reason: String?

    /// The headers without those that describe the body.
    package var fields: HTTPFields {
        HTTPFields(self.head.headerFields.filter { $0.name != .contentType && $0.name != .contentLength })
    }
}
#endif
