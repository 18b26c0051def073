// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
package import Hummingbird

/// Says what is wrong with a request for a path that does not exist, which otherwise has an empty answer.
package struct UnknownPath<Context: RequestContext>: RouterMiddleware {
    /// Creates the middleware.
    package init() {}

    /// Passes a request on, and adds a message to an answer with status 404 that has none.
    @concurrent
    package func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        do {
            return try await next(request, context)
        } catch let error as HTTPError where error.status == .notFound && error.body == nil {
            throw HTTPError(
                .notFound,
                message: "there is nothing at this path; / is the page, and /v1/openapi.yaml describes the API"
            )
        }
    }
}
#endif
