// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Hummingbird

/// The next responder of a middleware chain, for code that runs in a child task.
///
/// Hummingbird passes the next responder to a middleware as a closure that must neither escape nor run in another task.
/// A lock runs its operation in a child task, so that it can cancel it.
///
/// The type is `@unchecked Sendable`, because only one task at a time uses the closure: the task of the middleware
/// waits for its only child task.
final class NextResponder<Context: RequestContext>: @unchecked Sendable {
    typealias Next = @concurrent (Request, Context) async throws -> Response

    /// The closure, or `nil` after ``lend(_:to:)`` has returned.
    private var next: Next?

    private init(_ next: @escaping Next) { self.next = next }

    /// Provides the next responder as an object while a closure runs.
    ///
    /// - Parameters:
    ///   - next: The next responder.
    ///   - body: Uses the object. All calls to the object must have ended when it returns.
    /// - Returns: The response of the closure.
    /// - Throws: The error of the closure.
    @concurrent
    static func lend(_ next: Next, to body: (NextResponder) async throws -> Response) async throws -> Response {
        try await withoutActuallyEscaping(next) { next in
            let responder = NextResponder(next)
            defer { responder.next = nil }
            return try await body(responder)
        }
    }

    /// Calls the next responder.
    @concurrent
    func respond(to request: Request, context: Context) async throws -> Response {
        guard let next = self.next else { throw CancellationError() }
        return try await next(request, context)
    }
}
#endif
