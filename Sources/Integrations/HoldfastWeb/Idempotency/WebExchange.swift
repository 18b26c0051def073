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
    /// The size up to which the framework reads bodies into memory, unless a route has a limit of its own.
    var bodyLimit: Int { get }
    /// Whether a route can still apply its own limit after ``collectBody(upTo:)``.
    var keepsRouteLimit: Bool { get }
    /// Its headers `Content-Encoding`.
    var contentEncodings: [String] { get }
    /// Its logger.
    var logger: Logger { get }

    /// Reads the body within the ``UploadBudget``; the handler can read it again. `nil` if it has more than some bytes.
    mutating func collectBody(upTo limit: Int) async throws -> ByteBuffer?
    /// Returns the ID of the client.
    func client() throws -> String
    /// Returns what the application compares in place of the body; `nil` if it has no function for that.
    func ownFingerprint() async throws -> String?
    /// Calls the handler, which can find the state of the key; `nil` if the request has none.
    func handle(with state: KeyState?) async throws -> Response
    /// Returns how the framework answers an error by default, if the error has a status that meets a condition.
    func answer(to error: any Error, if isFinal: (HTTPResponse.Status) -> Bool) throws -> ErrorAnswer<Response>?
    /// Returns a stored error as one of the framework, which passes through the application's error middleware.
    func error(repeating kept: KeptError) -> any Error
}

/// The default response to an error of a handler.
package struct ErrorAnswer<Response: WebResponse> {
    var response: Response
    let reason: String?

    /// Creates the answer, with the message of the error if it is the framework's usual one.
    package init(response: Response, reason: String?) {
        self.response = response
        self.reason = reason
    }
}
#endif
