// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
package import HTTPTypes
package import NIOCore

/// The response of a web framework, as far as this module needs it.
package protocol WebResponse: Sendable {
    /// Creates a response from what was stored.
    static func kept(_ head: HTTPResponse, body: ByteBuffer) -> Self

    /// The status and the headers.
    var head: HTTPResponse { get }

    /// Reads the body, which can still be sent afterwards; `nil` if it exceeds a limit or has no known length.
    mutating func collectBody(upTo limit: Int) async throws -> ByteBuffer?
}
#endif
