// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
package import HTTPTypes
import HoldfastWeb
public import Hummingbird
package import NIOCore

extension Response: WebResponse {
    package static func kept(_ head: HTTPResponse, body: ByteBuffer) -> Response {
        Response(status: head.status, headers: head.headerFields, body: ResponseBody(kept: body))
    }

    package mutating func collectBody(upTo limit: Int) async throws -> ByteBuffer? {
        try await BodyCollector.collect(&self, upTo: limit)
    }
}

extension HTTPError {
    /// Runs work of `HoldfastWeb`, and throws its rejection as an error that Hummingbird knows.
    static func converting<Result>(_ work: () async throws -> Result) async throws -> Result {
        do { return try await work() } catch let rejection as Rejection {
            throw HTTPError(rejection.httpStatus, headers: rejection.fields, message: rejection.message)
        }
    }
}
#endif
