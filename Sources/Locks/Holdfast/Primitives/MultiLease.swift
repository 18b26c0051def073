// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// Several locks that one owner holds, or has held, together.
///
/// Each lock is a separate ``Lease`` with its own fencing token and deadline. The locks can be relied on together only
/// until the first of them is lost. All leases are renewed in one call. The limits described for ``Lease`` also apply
/// here.
public final class MultiLease: Sendable {
    /// The largest number of resources that can be locked together.
    ///
    /// Deadlock detection supports no more.
    public static let maximumCount = Limits.maximumHolding

    /// An event of one of the leases.
    public struct Event: Sendable, Hashable {
        /// The resource of the lease.
        public let resource: Resource
        /// The event.
        public let event: LeaseEvent
    }

    /// The leases, one for each resource, in the order in which the caller named the resources.
    public let leases: [Lease]
    let engine: Engine

    /// Combines leases.
    ///
    /// - Parameters:
    ///   - leases: The leases, in any order.
    ///   - order: The resources as the caller named them.
    ///   - engine: The engine that holds the leases.
    init(_ leases: [Lease], inOrderOf order: [Resource], engine: Engine) {
        var remaining = Dictionary(uniqueKeysWithValues: leases.map { ($0.resource, $0) })
        self.leases = order.compactMap { remaining.removeValue(forKey: $0) }
        self.engine = engine
    }

    /// The locked resources.
    public var resources: [Resource] { self.leases.map(\.resource) }
    /// The owner that holds the locks.
    ///
    /// All locks have the same owner, unless one was re-entered.
    public var owner: OwnerID { self.leases[0].owner }
    /// The earliest deadline of the leases.
    ///
    /// Until then all locks can be relied on.
    public var validUntil: ContinuousClock.Instant { self.leases.map(\.validUntil).min() ?? self.engine.clock.now }

    /// Returns the lease of one resource.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The lease, or `nil` when the resource is not among the locked ones.
    public func lease(for resource: Resource) -> Lease? { self.leases.first { $0.resource == resource } }

    /// Returns the fencing token for one resource.
    ///
    /// Tokens of different resources cannot be compared.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The token, or `nil` when the resource is not among the locked ones.
    public func fencingToken(for resource: Resource) -> FencingToken? { self.lease(for: resource)?.fencingToken }

    /// Throws an error if one of the locks can no longer be relied on.
    ///
    /// Makes no round trip.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` when one of the locks was lost or released, or its
    ///   deadline has passed.
    public func checkValid() throws(LockError) {
        for lease in self.leases { try lease.checkValid() }
    }

    /// Releases all locks at the same time.
    ///
    /// The release is completed even if the task is cancelled. It takes one round trip in a store that sends concurrent
    /// requests together, and otherwise one for each lock, in parallel. A second call does nothing.
    ///
    /// - Returns: The result for each lock, in the order of ``leases``.
    @discardableResult
    public func release() async -> [ReleaseReply] { await self.leases.release() }

    /// A stream of the events of all leases, starting with ``LeaseEvent/acquired`` for each of them.
    ///
    /// Each access returns a new stream. A stream buffers the newest 16 events for each lease and ends after all locks
    /// are released.
    public var events: AsyncStream<Event> {
        let (stream, continuation) = AsyncStream.makeStream(
            of: Event.self,
            bufferingPolicy: .bufferingNewest(16 * self.leases.count)
        )
        let open = Mutex(self.leases.count)
        let cores = self.leases.map(\.core)
        let keys = cores.map { core in
            let resource = core.key.resource
            return core.listen(
                LeaseListener(
                    yield: { continuation.yield(Event(resource: resource, event: $0)) },
                    finish: {
                        let isLast = open.withLock { count in
                            count -= 1
                            return count == 0
                        }
                        if isLast { continuation.finish() }
                    }
                )
            )
        }
        continuation.onTermination = { [cores = cores.map(Weak.init)] _ in
            for (core, key) in zip(cores, keys) { if let key { core.value?.unlisten(key) } }
        }
        return stream
    }
}

/// A weak reference to a lease, for streams that must not keep the lease alive.
private struct Weak: Sendable {
    private(set) weak var value: LeaseCore?

    init(_ value: LeaseCore) { self.value = value }
}
