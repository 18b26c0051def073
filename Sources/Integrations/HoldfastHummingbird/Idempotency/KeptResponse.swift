// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCore
import HoldfastHTTP
import Hummingbird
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
    /// - Throws: `HTTPError` with status 422 for another request, or the error of ``response()``.
    func replay(to fingerprint: String) throws -> Response {
        guard self.fingerprint == fingerprint else {
            throw HTTPError(.unprocessableContent, message: "this Idempotency-Key was used for another request")
        }
        var response = try self.response()
        if let name = HTTPField.Name("Idempotent-Replayed") { response.headers[name] = "true" }
        return response
    }

    /// Returns what a handler has returned if only its headers differ, which a middleware may have added.
    func response(preferring returned: Response) async throws -> Response {
        var returned = returned
        let body = try? await BodyCollector.collect(&returned, upTo: self.body?.count ?? 0)
        return returned.status == self.head.status && body == self.buffer ? returned : try self.response()
    }

    /// - Throws: `HTTPError` with status 409 if the body was not stored.
    func response() throws -> Response {
        guard let body = self.buffer else {
            throw HTTPError(
                .conflict,
                message: "the request was handled before, but its response was too large to store or a stream"
            )
        }
        return Response(status: self.head.status, headers: self.head.headerFields, body: ResponseBody(kept: body))
    }

    /// Returns a fingerprint that distinguishes the requests that a client sends with the same key.
    ///
    /// It detects mistakes of the client. A short hash is sufficient, because a client that forges a fingerprint only
    /// gets its own earlier response.
    ///
    /// The body is read into memory, unless its `Content-Length` exceeds the limit. Only that length counts then.
    static func fingerprint(of request: inout Request, readingUpTo limit: Int) async throws -> String {
        if let length = request.headers[.contentLength].flatMap({ Int($0) }), length > limit {
            return "\(request.method.rawValue) \(request.uri.string) \(length)"
        }
        let body = try await request.collectBody(upTo: limit)
        let hash = Hex.text(of: FNV1a.hash(body.readableBytesView))
        return "\(request.method.rawValue) \(request.uri.string) \(body.readableBytes) \(hash)"
    }
}
#endif
