// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
import NIOCore

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// A stored response to a request with an idempotency key.
struct KeptResponse: Codable, Sendable, Equatable {
    /// The fingerprint of the request that the response belongs to; its hash in a record with a hashed name.
    let fingerprint: String
    /// The status and the headers.
    let head: HTTPResponse
    /// The body, or `nil` if it was too large to store or had no known length.
    private let body: Data?

    init(fingerprint: String, head: HTTPResponse, body: ByteBuffer?) {
        (self.fingerprint, self.head) = (fingerprint, head)
        self.body = body.map { Data($0.readableBytesView) }
    }

    var buffer: ByteBuffer? { self.body.map { ByteBuffer(bytes: $0) } }

    /// Creates the response to a repeated request with a fingerprint.
    ///
    /// - Throws: ``Rejection`` with status 422 for another request, or the error of ``response(with:)``.
    func replay<Response: WebResponse>(to fingerprint: String) throws -> Response {
        guard self.fingerprint == fingerprint else {
            throw Rejection(.unprocessableContent, message: "this Idempotency-Key was used for another request")
        }
        var head = self.head
        if let name = HTTPField.Name("Idempotent-Replayed") { head.headerFields[name] = "true" }
        return try self.response(with: head)
    }

    /// Returns what a handler has returned if only its headers differ, which a middleware may have added.
    func response<Response: WebResponse>(preferring returned: Response) async throws -> Response {
        var returned = returned
        let body = try? await returned.collectBody(upTo: self.body?.count ?? 0)
        return returned.head.status == self.head.status && body == self.buffer ? returned : try self.response()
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
#endif
