// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
package import HTTPTypes

/// The answer to a request that is not handled, which each framework turns into its own error.
///
/// It reveals no names of locks or holders.
package struct Rejection: Error {
    /// The status.
    package let httpStatus: HTTPResponse.Status
    /// The headers.
    package let fields: HTTPFields
    /// One sentence for the client.
    package let message: String

    init(_ status: HTTPResponse.Status, fields: HTTPFields = [:], message: String) {
        self.httpStatus = status
        self.fields = fields
        self.message = message
    }

    /// Returns an answer that asks the client to repeat the request after a second.
    package static func busy(_ status: HTTPResponse.Status, message: String) -> Rejection {
        Rejection(status, fields: [.retryAfter: "1"], message: message)
    }

    /// The answer to a request whose idempotency key another request has.
    static let keyInUse = Rejection.busy(.conflict, message: "a request with this Idempotency-Key is being handled")

    /// Returns the answer to a request that had no effect because a required service does not respond.
    static func unavailable(_ message: String) -> Rejection { .busy(.serviceUnavailable, message: message) }
}
#endif
