// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Hummingbird

/// Lets a request that has passed no ``AccessControl`` go on only if it comes from this machine.
///
/// Every route of this module stands behind it. The caller stays the one that may only see names.
struct DefaultAccess<Context: RequestContext>: RouterMiddleware {
    private let control = AccessControl<Context>(.thisMachine)

    @concurrent
    func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        let caller = Caller.current
        guard caller.isUnchecked else { return try await next(request, context) }
        return try await self.control.handle(request, context: context) { request, context in
            try await Caller.$current.withValue(caller) { try await next(request, context) }
        }
    }
}
#endif
