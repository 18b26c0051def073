// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A call of a store by a lock service, and how long it took.
///
/// Its duration includes the network and the retries of the store.
public struct StoreCall: Sendable {
    /// The functions of ``LockStore``.
    public enum Operation: String, Sendable, Hashable, CaseIterable {
        /// A request for a lock, or for its state.
        case acquire
        /// A renewal of leases.
        case renew
        /// A release.
        case release
        /// A withdrawal of a request.
        case withdraw
        /// A change of mode.
        case convert
        /// A request to release a lock.
        case revoke
        /// A release by an operator.
        case forceRelease
        /// A read of one lock.
        case status
        /// A read of a page of locks.
        case survey
        /// A read of what an owner waits for.
        case waits
        /// A separation of a grant from its process.
        case detach
        /// A request for permits of a rate limit.
        case takePermits
    }

    /// The function.
    public let operation: Operation
    /// The lock, or `nil` if the call concerns several.
    public let resource: Resource?
    /// The time until the reply.
    public let duration: Duration
    /// The error, or `nil` if the store replied.
    public let error: (any Error)?

    /// Creates the description of a call.
    ///
    /// - Parameters:
    ///   - operation: The function.
    ///   - resource: The lock, or `nil` if the call concerns several.
    ///   - duration: The time until the reply.
    ///   - error: The error, or `nil` if the store replied.
    public init(operation: Operation, resource: Resource?, duration: Duration, error: (any Error)?) {
        self.operation = operation
        self.resource = resource
        self.duration = duration
        self.error = error
    }
}

/// An observer that also receives the calls of the store.
///
/// A service measures its calls only if its observer conforms to this protocol.
public protocol StoreCallObserver: LockObserver {
    /// Called after each call of the store, in the task that made it; must not block.
    ///
    /// - Parameter call: The call.
    func observe(_ call: StoreCall)
}
