// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastWeb
public import Hummingbird

extension Request {
    /// Fences your open PostgreSQL transaction, and stores the response to this request in it.
    ///
    /// ```swift
    /// try await database.transaction { sql in
    ///     let payment = try await book(order, on: sql)
    ///     return try await request.fenceAndComplete(with: created(payment)) { try await sql.execute($0) }
    /// }
    /// ```
    ///
    /// Call it last in the one transaction that has the effect of a handler behind ``IdempotencyKey``. If that commits,
    /// this request and each repeat get the response, even if the handler throws afterwards or its process dies. If not,
    /// a repeat runs the handler again.
    ///
    /// The transaction also commits only while the request has the lock of each ``RequestLock``. For a request without a
    /// key or such a lock, the closure is not called. With a store in memory it is not called either. That store sees no
    /// rollback, so it keeps the response when the handler has ended.
    ///
    /// - Parameters:
    ///   - response: The response, which must be no stream and no larger than ``IdempotencyOptions/maximumResponse``.
    ///   - execute: Runs one statement, which has no parameters and returns no rows, and throws if that fails. It
    ///     contains the response, which PostgreSQL logs with an error.
    /// - Returns: The response, for the handler to return.
    /// - Throws: As `Lease.fenceAndComplete`. The code is also `invalidArgument` if the response cannot be stored or the
    ///   task is not that of the middleware, and `unsupported` unless the driver's table is beside the locks.
    public func fenceAndComplete(with response: Response, _ execute: (String) async throws -> Void) async throws
        -> Response
    {
        try await HTTPError.converting {
            try await KeyState.complete(
                KeyState.current,
                of: self.idempotencyKeys,
                with: response,
                under: Lease.allOfRequest,
                by: execute
            )
        }
    }

    var idempotencyKeys: [String] { self.headers[values: HTTPField.Name(valid: IdempotencyKeyField.name)] }
}

extension KeyState {
    /// That of the request that the current task handles; a `Request` has no storage.
    @TaskLocal static var current: KeyState?
}
#endif
