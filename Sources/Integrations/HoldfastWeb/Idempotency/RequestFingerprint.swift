// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
import HoldfastCore
import NIOCore

/// Distinguishes the requests that a client sends with the same key.
///
/// It detects mistakes of the client. A short hash is sufficient, because a client that forges a fingerprint only gets its
/// own earlier response.
struct RequestFingerprint: Sendable {
    /// The limit of a body unless the framework's is higher, or the options have one.
    private static let defaultMaximumBody = 16 << 20

    /// The forms under which a stored response belongs to the request; a new response gets the first.
    private let forms: [String]

    /// What is stored with a new response.
    var text: String { self.forms[0] }
    /// The fingerprint for a record with a hashed name.
    var hashed: RequestFingerprint { RequestFingerprint(forms: self.forms.map { Credentials.digest(of: [$0]) }) }

    private init(forms: [String]) { self.forms = forms }

    /// Reads the whole body of a request into memory, and hashes it.
    ///
    /// - Throws: ``Rejection`` with status 413 or 400, or the error of the upload or of the application's fingerprint.
    init(of exchange: inout some WebExchange, options: IdempotencyOptions) async throws {
        let limit =
            options.maximumBody ?? max(exchange.keepsRouteLimit ? Self.defaultMaximumBody : 0, exchange.bodyLimit)
        guard let body = try await exchange.collectBody(upTo: limit) else {
            throw Rejection(.contentTooLarge, message: "a request with an Idempotency-Key can have \(limit) bytes")
        }
        // The server may have decoded the body, which changes its length.
        let isEncoded = exchange.contentEncodings.contains { $0.lowercased() != "identity" }
        // Over HTTP/2, Vapor ends the body of a closed connection as if it were whole.
        if let length = exchange.contentLength, body.readableBytes < length, !isEncoded {
            throw Rejection(.badRequest, message: "the body is shorter than its Content-Length")
        }
        let hash = body.withUnsafeReadableBytes { FNV1a.hash($0) }
        let line = "\(exchange.method) \(exchange.target)"
        var forms = ["\(line) \(body.readableBytes) \(Hex.text(of: hash))"]
        if let own = try await exchange.ownFingerprint() {
            forms.insert("\(line) own \(Credentials.digest(of: [own]))", at: 0)
        }
        // Holdfast 0.5 has stored only the length of a large body.
        if let length = exchange.contentLength, length > exchange.bodyLimit { forms.append("\(line) \(length)") }
        self.forms = forms
    }

    /// Whether a stored fingerprint is that of the request.
    func matches(_ stored: String) -> Bool { self.forms.contains(stored) }
}
#endif
