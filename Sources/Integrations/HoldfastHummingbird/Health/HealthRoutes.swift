// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import HoldfastWeb
public import Hummingbird

extension HealthCheck {
    /// Returns the routes `live` and `ready`.
    ///
    /// - Parameter context: The type of the router's context, which the compiler infers.
    /// - Returns: The routes, for `router.addRoutes(_:atPath:)`.
    public func routes<Context: RequestContext>(for context: Context.Type = Context.self) -> RouteCollection<Context> {
        let routes = RouteCollection(context: context)
        routes.get("live") { _, _ in HealthReport() }
        routes.get("ready") { _, _ in await self.report() }
        return routes
    }
}

extension HealthReport: ResponseGenerator {
    /// Encodes the report as an HTTP response.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - context: The context of the request.
    /// - Returns: The response, which caches must not store.
    /// - Throws: `EncodingError`.
    public func response(from request: Request, context: some RequestContext) throws -> Response { try self.response() }
}
#endif
