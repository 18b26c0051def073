// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import HoldfastAccess
public import Hummingbird

/// Lets only callers pass that may do something, as ``AccessControl`` found out.
public struct Permission<Context: RequestContext>: RouterMiddleware {
    private let permission: AccessPermission

    /// Creates the middleware.
    ///
    /// - Parameter permission: What the routes do. The routes themselves ask for each name.
    public init(_ permission: AccessPermission) { self.permission = permission }

    /// Passes a request on, or answers it with status 403.
    @concurrent
    public func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        do { try Caller.current.requireSome(self.permission) } catch { return error.response }
        return try await next(request, context)
    }
}
#endif
