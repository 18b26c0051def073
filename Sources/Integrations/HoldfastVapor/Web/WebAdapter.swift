// SPDX-License-Identifier: Apache-2.0

#if Vapor
package import HTTPTypes
package import HoldfastWeb
package import NIOCore
public import Vapor

extension Response: WebResponse {
    package static func kept(_ head: HTTPResponse, body: ByteBuffer) -> Response {
        Response(
            status: .init(statusCode: head.status.code),
            headers: HTTPHeaders(head.headerFields),
            body: .init(buffer: body)
        )
    }

    package var head: HTTPResponse {
        let fields = self.headers.compactMap { name, value in
            HTTPField.Name(name).map { HTTPField(name: $0, value: value) }
        }
        return HTTPResponse(status: HTTPResponse.Status(self.status), headerFields: HTTPFields(fields))
    }

    /// A stream has no buffer.
    package func collectBody(upTo limit: Int) -> ByteBuffer? {
        self.body.count == 0 ? ByteBuffer() : self.body.count <= limit ? self.body.buffer : nil
    }
}

extension Rejection: AbortError {
    package var status: HTTPResponseStatus { HTTPResponseStatus(statusCode: self.httpStatus.code) }
    package var reason: String { self.message }
    package var headers: HTTPHeaders { HTTPHeaders(self.fields) }
}

extension HTTPHeaders {
    init(_ fields: HTTPFields) { self.init(fields.map { ($0.name.rawName, $0.value) }) }
}

extension HTTPResponse.Status {
    /// Vapor allows codes that HTTP does not.
    init(_ status: HTTPResponseStatus) { self.init(code: Int(min(status.code, 999))) }
}
#endif
