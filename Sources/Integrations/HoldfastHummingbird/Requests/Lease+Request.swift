// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
public import HoldfastCore
import Hummingbird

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
    @TaskLocal static var allOfRequest: [Lease] = []

    /// Returns the lease that a ``RequestLock`` holds on a resource for the current request, or `nil` if none does.
    ///
    /// Use it on routes with several locks, because fencing tokens of different resources cannot be compared.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The lease.
    public static func ofRequest(on resource: Resource) -> Lease? {
        Self.allOfRequest.last { $0.resource == resource }
    }

    /// Runs a handler with further leases of its request, and with the one that counts as ``ofRequest``.
    static func adding<Result>(_ leases: [Lease], as main: Lease?, to handler: () async throws -> Result) async rethrows
        -> Result
    {
        try await Self.$ofRequest.withValue(main) {
            try await Self.$allOfRequest.withValue(Self.allOfRequest + leases) { try await handler() }
        }
    }
}
#endif
