// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastSystem
import Hummingbird
import NIOCore

extension RouteList {
    /// Does the work of a route.
    typealias Handler = @Sendable (APICall, Self) async throws -> Response

    /// Returns routes that check the caller, the method, the client's limit and the body, and answer errors as problems.
    static func routes<Context: RequestContext>(
        limits: RequestLimits?,
        handler: @escaping Handler
    ) -> RouteCollection<Context> {
        let routes = RouteCollection(context: Context.self).add(middleware: DefaultAccess<Context>())
        for route in Self.allCases {
            for method in HTTPRequest.Method.known {
                routes.on(RouterPath(route.path), method: method) { request, context in
                    let connection = (context as? ServerRequestContext)?.connection
                    let response = await route.answer(request, over: connection, limits: limits, handler: handler)
                    return method == .head ? response.createHeadResponse() : response
                }
            }
        }
        return routes
    }

    private func answer(
        _ request: Request,
        over connection: ClientConnection?,
        limits: RequestLimits?,
        handler: Handler
    ) async -> Response {
        guard self.methods.contains(request.method.rawValue) else {
            var problem = Problem(405, code: "methodNotAllowed", detail: "use \(self.method)")
            problem.headers[.allow] = self.methods.joined(separator: ", ")
            return problem.response
        }
        var headers: HTTPFields = [:]
        var response: Response
        do {
            if self.isLimited, let limits { headers = try await limits.admit(.current) }
            response = try await handler(APICall(request, caller: .current, connection: connection), self)
        } catch {
            response = Problem(for: error).response
        }
        response.headers.append(contentsOf: headers)
        return response
    }
}

extension HTTPRequest.Method {
    /// The methods that each route answers, with status 405 if it does not have them.
    fileprivate static let known =
        [.get, .head, .post, .put, .patch, .delete, .options, .trace] + [HTTPRequest.Method("QUERY")].compactMap(\.self)
}

extension Response {
    /// Creates an answer with JSON, which no cache may keep.
    init(json: JSONValue, status: Int = 200) {
        self.init(
            status: HTTPResponse.Status(code: status),
            headers: [.contentType: "application/json", .cacheControl: "no-store"],
            body: ResponseBody(byteBuffer: ByteBuffer(string: json.text))
        )
    }
}
#endif
