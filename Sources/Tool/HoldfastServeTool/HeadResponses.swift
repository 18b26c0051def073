// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Hummingbird

/// Removes the body from each answer to HEAD, also from errors: a client would take it for the start of the next answer.
struct HeadResponses<Context: RequestContext>: RouterMiddleware {
    @concurrent
    func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        guard request.method == .head else { return try await next(request, context) }
        do {
            return try await next(request, context).createHeadResponse()
        } catch let error as any HTTPResponseError {
            return try error.response(from: request, context: context).createHeadResponse()
        }
    }
}
#endif
