// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
package import HTTPTypes
package import Logging
package import NIOCore

/// A request in the middleware of a web framework, with the way to its handler.
package protocol WebExchange: Sendable {
    associatedtype Response: WebResponse

    /// The method of the request.
    var method: String { get }
    /// Its path and query.
    var target: String { get }
    /// Its headers `Idempotency-Key`.
    var keys: [String] { get }
    /// Its `Content-Length`.
    var contentLength: Int? { get }
    /// The size up to which the framework reads bodies into memory.
    var bodyLimit: Int { get }
    /// Its logger.
    var logger: Logger { get }

    /// Reads the body, which the handler can read again.
    mutating func collectBody() async throws -> ByteBuffer
    /// Returns the ID of the client.
    func client() throws -> String
    /// Calls the handler, which can find the state of the key; `nil` if the request has none.
    func handle(with state: KeyState?) async throws -> Response
    /// Returns the response that the framework gives to an error, if the error has a status that meets a condition.
    func response(for error: any Error, if isFinal: (HTTPResponse.Status) -> Bool) async throws -> Response?
}
#endif
