// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import HTTPTypes
import HoldfastWeb
import NIOCore
import NIOHTTP1

extension HTTPFields {
    /// Converts headers of async-http-client to headers of swift-http-types.
    ///
    /// Headers with invalid names, such as names with spaces, are left out.
    init(_ headers: HTTPHeaders) {
        self.init()
        self.reserveCapacity(headers.count)
        for header in headers {
            guard let name = HTTPField.Name(header.name) else { continue }
            self.append(HTTPField(name: name, value: header.value))
        }
    }
}

extension HTTPHeaders {
    /// Converts headers of swift-http-types to headers of async-http-client.
    init(_ fields: HTTPFields) { self.init(fields.map { ($0.name.rawName, $0.value) }) }
}

extension HTTPClientRequest {
    /// The method and the headers, which the caching rules need.
    var head: HTTPRequest {
        HTTPRequest(
            method: HTTPRequest.Method(self.method.rawValue) ?? .post,
            scheme: nil,
            authority: nil,
            path: nil,
            headerFields: HTTPFields(self.headers)
        )
    }
}

extension HTTPResponse {
    /// Converts the head of a response of async-http-client.
    init(_ head: HTTPResponseHead) {
        self.init(status: Status(code: Int(min(head.status.code, 999))), headerFields: HTTPFields(head.headers))
    }
}

extension StoredResponse.Hop {
    /// Returns the history of a response without the requests, whose URL and headers can contain secrets.
    static func all(of response: HTTPClientResponse) -> [Self] {
        response.history.enumerated().map { index, step in
            let head = step.responseHead
            var hop = Self()
            if index > 0 { hop.url = step.request.url }
            (hop.major, hop.minor) = (UInt16(head.version.major), UInt16(head.version.minor))
            (hop.status, hop.reason) = (UInt16(clamping: head.status.code), head.status.reasonPhrase)
            if index < response.history.count - 1 { hop.fields = head.headers.map { [$0.name, $0.value] } }
            return hop
        }
    }
}

extension HTTPResponseHead {
    /// Restores the head of a stored response.
    init(_ hop: StoredResponse.Hop) {
        self.init(
            version: HTTPVersion(major: Int(hop.major), minor: Int(hop.minor)),
            status: HTTPResponseStatus(statusCode: Int(hop.status), reasonPhrase: hop.reason),
            headers: HTTPHeaders(hop.fields.map { ($0[0], $0[1]) })
        )
    }
}

extension HTTPClientResponse {
    /// Restores a stored response, with the history that async-http-client gives it for a request.
    init(_ stored: StoredResponse, to request: HTTPClientRequest) {
        var (request, history) = (request, [HTTPClientRequestResponse]())
        var head = HTTPResponseHead(stored.history.last ?? StoredResponse.Hop())
        head.status = HTTPResponseStatus(statusCode: stored.status, reasonPhrase: head.status.reasonPhrase)
        head.headers = HTTPHeaders(stored.fields)
        for (index, hop) in stored.history.enumerated() {
            if index > 0 {
                if CacheURL.origin(of: hop.url) != CacheURL.origin(of: request.url) {
                    for name in ["Origin", "Cookie", "Authorization", "Proxy-Authorization"] {
                        request.headers.remove(name: name)
                    }
                }
                request.url = hop.url
            }
            let isLast = index == stored.history.count - 1
            history.append(.init(request: request, responseHead: isLast ? head : HTTPResponseHead(hop)))
        }
        let body = stored.body.readableBytes == 0 ? Body() : .bytes(stored.body)
        self.init(version: head.version, status: head.status, headers: head.headers, body: body, history: history)
    }
}
#endif
