// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
package import Holdfast
import HoldfastCache
package import HoldfastCore
import Synchronization

/// Runs request handlers under a lock, and converts errors of the lock into HTTP errors.
package struct LockedRequests: Sendable {
    /// The lock service.
    package let locks: LockService
    /// The response to a request that does not get its lock within the wait limit.
    let busy: Rejection

    /// Creates the rule for a lock service.
    package init(locks: LockService, busy: Rejection) {
        self.locks = locks
        self.busy = busy
    }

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
    /// - Throws: The error of the handler, ``Rejection``, or `LockError` if the lock request is invalid or refused.
    package func respond<Response: Sendable>(
        under resource: Resource,
        mode: LockMode,
        options: LockOptions,
        _ handler: @escaping @Sendable (Lease) async throws -> Response
    ) async throws -> Response {
        let returned = Mutex<Response?>(nil)
        do {
            return try await self.locks.withLock(resource, mode: mode, options: options) { lease in
                do {
                    let response = try await handler(lease)
                    returned.withLock { $0 = response }
                    return response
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
        case .lost: Rejection(.serviceUnavailable, message: "the request was stopped, because its lock was lost")
        case _ where error.isTemporary: Rejection.unavailable("the lock service does not respond")
        default: error
        }
    }
}
#endif
