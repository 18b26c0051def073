// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
import HoldfastCache
public import HoldfastCore
import HoldfastHTTP
import Hummingbird
import Synchronization

extension Lease {
    /// The lease of the current request in ``RequestLock`` and ``IdempotencyKey``, or `nil` outside of them.
    ///
    /// ```swift
    /// try await ledger.write(total, fencedBy: Lease.ofRequest?.fencingToken)
    /// ```
    ///
    /// With several middlewares, it is the lease of the innermost ``RequestLock``. It is the lease of an idempotency key
    /// only if the request holds no other lock.
    @TaskLocal public static var ofRequest: Lease?
    /// The leases of all middlewares of the current request.
    @TaskLocal fileprivate static var allOfRequest: [Lease] = []

    /// Returns the lease that a ``RequestLock`` holds on a resource for the current request, or `nil` if none does.
    ///
    /// Use it on routes with several locks, because fencing tokens of different resources cannot be compared.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The lease.
    public static func ofRequest(on resource: Resource) -> Lease? {
        Self.allOfRequest.last { $0.resource == resource }
    }
}

/// Runs request handlers under a lock, and converts errors of the lock into HTTP errors.
struct LockedRequests: Sendable {
    let locks: LockService
    /// The response to a request that does not get its lock within the wait limit.
    let busy: HTTPError
    /// Whether the lease replaces that of an outer middleware as `Lease.ofRequest`.
    var replacesLease = true

    /// A `LockError` that the handler threw, to distinguish it from an error of the request's lock.
    private struct HandlerFailure: Error {
        let error: LockError
    }

    /// Runs a handler under a lock.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - mode: The mode of the lock.
    ///   - options: The wait limit and other settings of the lock.
    ///   - handler: Handles the request. It is cancelled if the lease is lost.
    /// - Returns: The handler's response.
    /// - Throws: The error of the handler, `HTTPError`, or `LockError` if the lock request is invalid or refused.
    func respond(
        under resource: Resource,
        mode: LockMode,
        options: LockOptions,
        _ handler: @escaping @Sendable (Lease) async throws -> Response
    ) async throws -> Response {
        let returned = Mutex<Response?>(nil)
        do {
            return try await self.locks.withLock(resource, mode: mode, options: options) { lease in
                do {
                    return try await Lease.$ofRequest.withValue(self.replacesLease ? lease : Lease.ofRequest ?? lease) {
                        try await Lease.$allOfRequest.withValue(Lease.allOfRequest + [lease]) {
                            let response = try await handler(lease)
                            returned.withLock { $0 = response }
                            return response
                        }
                    }
                } catch let error as LockError {
                    throw HandlerFailure(error: error)
                }
            }
        } catch let failure as HandlerFailure {
            throw failure.error
        } catch {
            if RecordedWork.isRunning, let response = returned.withLock({ $0 }) { return response }
            throw (error as? LockError).map(self.answer) ?? error
        }
    }

    /// Converts an error of the lock into an HTTP error that reveals no names of locks or holders.
    ///
    /// Errors that are caused by a wrong setup of the program or the store are returned unchanged, for the server's
    /// log.
    private func answer(to error: LockError) -> any Error {
        switch error.code {
        // A request that was rejected because of a deadlock can succeed after the other requests have ended.
        case .timeout, .deadlock: self.busy
        // The handler may have done part of its work, so the response has no `Retry-After`.
        case .lost: HTTPError(.serviceUnavailable, message: "the request was stopped, because its lock was lost")
        case _ where error.isTemporary: HTTPError.unavailable("the lock service does not respond")
        default: error
        }
    }
}

extension HTTPError {
    /// The `Retry-After` header, which asks the client to wait for one second.
    private static var retryAfter: HTTPFields { [.retryAfter: "1"] }

    /// Returns an error that asks the client to repeat the request later.
    static func busy(_ status: HTTPResponse.Status, message: String) -> HTTPError {
        HTTPError(status, headers: Self.retryAfter, message: message)
    }

    /// Returns an error for a request that had no effect because a required service does not respond.
    static func unavailable(_ message: String) -> HTTPError { .busy(.serviceUnavailable, message: message) }
}
#endif
