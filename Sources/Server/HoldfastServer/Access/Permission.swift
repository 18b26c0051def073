// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import HoldfastAccess
public import Hummingbird

/// Lets only callers pass that may do something, as ``AccessControl`` found out.
///
/// Without ``AccessControl``, only this machine passes, and only to see names.
public struct Permission<Context: RequestContext>: RouterMiddleware {
    private let permission: AccessPermission
    private let defaultAccess = DefaultAccess<Context>()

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
        return try await self.defaultAccess.handle(request, context: context, next: next)
    }
}
#endif
