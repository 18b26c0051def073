// SPDX-License-Identifier: Apache-2.0

#if Vapor
public import HoldfastPrometheus
public import HoldfastWeb
public import Vapor

extension HealthCheck: RouteCollection {
    /// Adds the routes `live` and `ready`.
    public func boot(routes: any RoutesBuilder) {
        routes.get("live") { _ async throws -> Response in try HealthReport().response() }
        routes.get("ready") { _ async throws -> Response in try await self.report().response() }
    }
}

extension PrometheusMetrics {
    /// Returns the current metrics as the response to a scraper, in the format that it asks for.
    ///
    /// ```swift
    /// app.get("metrics") { metrics.response(to: $0) }
    /// ```
    public func response(to request: Request) -> Response {
        let format = ExpositionFormat(accept: request.headers["Accept"].joined(separator: ", "))
        let headers: HTTPHeaders = ["Content-Type": format.contentType, "Cache-Control": "no-store"]
        return Response(status: .ok, headers: headers, body: .init(string: self.text(as: format)))
    }
}
#endif
