// SPDX-License-Identifier: Apache-2.0

/// The reply to an acquire request.
public enum AcquireReply: Sendable, Hashable {
    /// The lock is held.
    ///
    /// The store counts the lease from the time at which it handled the request. The requester counts it from the time
    /// at which it sent the request, which is never later.
    case granted(FencingToken)
    /// The request is queued.
    case waiting(Waiting)
    /// The lock is not free, and the request asked not to wait.
    case busy(blockers: [Holder])
    /// The request ended before: it was released, withdrawn or taken away by force.
    ///
    /// The reply is to a late copy of the request. No lock is held.
    case finished

    /// The position of a request in the queue.
    public struct Waiting: Sendable, Hashable {
        /// The number of requests before this one; 0 for the next in line.
        public var position: Int
        /// When to send the request again if no signal arrives.
        ///
        /// That is when the holder's lease ends, or the claim timeout of the previous waiter. The repeated request
        /// protects against lost signals and dead holders. It does not replace signals.
        public var checkAfter: Duration
        /// The holders that block the request.
        public var blockers: [Holder]

        /// Creates a position in the queue.
        ///
        /// - Parameters:
        ///   - position: The number of requests before this one.
        ///   - checkAfter: When to send the request again if no signal arrives.
        ///   - blockers: The holders that block the request.
        public init(position: Int, checkAfter: Duration, blockers: [Holder]) {
            self.position = position
            self.checkAfter = checkAfter
            self.blockers = blockers
        }
    }
}

/// The reason why a lock was lost.
public enum LossReason: String, Sendable, Hashable, Codable, CaseIterable {
    /// The store does not know the grant, because its lease expired there or the store lost its data.
    case expired
    /// An operator took the lock away.
    case forced
    /// No renewal was confirmed before the holder's own deadline.
    ///
    /// The store can still show the lock as held.
    case deadline
    /// The service stopped, so the lease is no longer renewed.
    case stopped
}

/// The reply to the renewal of one grant.
public enum RenewReply: Sendable, Hashable {
    /// The lease was renewed.
    ///
    /// The flag is set when another user has asked the holder to release the lock.
    case renewed(revokeRequested: Bool)
    /// The store confirms that the grant does not hold the lock.
    case lost(LossReason)
    /// The state of the grant is unknown.
    ///
    /// This alone does not end the lease; a later renewal can still be confirmed.
    case unknown
}

/// The renewal of one grant.
public struct Renewal: Sendable, Hashable {
    /// The grant to renew.
    public let key: GrantKey
    /// The new lease, counted from the time at which the store handles the renewal.
    public let lease: Duration
    /// The mode on which the holder relies; `nil` if it does not say.
    public let mode: LockMode?
    /// The fencing token on which the holder relies; `nil` if it does not say.
    public let fencingToken: FencingToken?

    /// Creates a renewal of a grant in any mode.
    public init(key: GrantKey, lease: Duration) { self.init(key: key, lease: lease, mode: nil, fencingToken: nil) }

    /// Creates a renewal that says what the holder relies on.
    public init(key: GrantKey, lease: Duration, mode: LockMode?, fencingToken: FencingToken?) {
        self.key = key
        self.lease = lease
        self.mode = mode
        self.fencingToken = fencingToken
    }

    /// Returns whether a grant in the store gives what the holder relies on; if not, the reply is `lost`.
    ///
    /// A stronger mode and a newer token do: they belong to a conversion whose reply has not reached the holder.
    public func isCovered(by mode: LockMode, fencingToken: FencingToken) -> Bool {
        let expected = self.mode ?? mode
        return (mode == expected || mode.covers(expected)) && fencingToken >= self.fencingToken ?? fencingToken
    }
}

/// The result of a release.
public enum ReleaseReply: String, Sendable, Hashable, Codable {
    /// The grant held the lock, and has released it.
    case released
    /// The grant did not hold the lock.
    ///
    /// Nothing was changed, and the present holder is not affected.
    case alreadyLost
    /// The store did not answer, or its first answer was lost.
    ///
    /// If the release did not take effect, the lease expires on its own.
    case unknown
}

/// The result of a withdrawal.
public enum WithdrawReply: Sendable, Hashable {
    /// The request was queued, and has left the queue.
    case withdrawn
    /// The request had been granted, and the lock was released.
    case released
    /// The store did not know the request.
    ///
    /// A late copy of it will be answered with ``AcquireReply/finished``.
    case notFound
}

/// The result of a change of mode.
public enum ConvertReply: Sendable, Hashable {
    /// The grant has the new mode.
    ///
    /// An upgrade gives it a new fencing token; a downgrade keeps the token.
    case converted(FencingToken)
    /// Other holders block the new mode.
    ///
    /// The grant is unchanged.
    case busy(blockers: [Holder])
    /// The grant keeps its mode until the other holders have left.
    ///
    /// No new holders are admitted meanwhile.
    case waiting(AcquireReply.Waiting)
    /// The store confirms that the grant does not hold the lock.
    case lost
}

/// The reply to a revocation, which asks the holders of a resource to release it.
public struct RevokeReply: Sendable, Hashable {
    /// The holders that were asked.
    public var asked: [Holder]
    /// The number of holders that are known to have received the request.
    ///
    /// The others receive it with their next renewal, if they are alive.
    public var reached: Int

    /// Creates a reply.
    public init(asked: [Holder], reached: Int) {
        self.asked = asked
        self.reached = reached
    }
}

/// A notification that a store sends on its own.
public enum StoreSignal: Sendable, Hashable {
    /// The lock was handed over to this waiting request.
    ///
    /// The request must claim it by being sent again before its claim timeout. For a holder that waits for an upgrade,
    /// the signal means that the upgrade is complete.
    case granted(RequestID)
    /// The lock was handed over to this waiting request, which holds it without a claim.
    ///
    /// This is sent only for requests with ``LockRequest/acceptsUnasked``. The lease starts at the given instant or
    /// later.
    case handedOver(RequestID, FencingToken, since: ContinuousClock.Instant)
    /// The state of this waiting request may have changed.
    ///
    /// Send it again after the given time unless another signal arrives.
    case check(RequestID, after: Duration)
    /// The grant was lost.
    case lost(RequestID, LossReason)
    /// Another user asks the holder of this grant to release the lock.
    case revokeRequested(RequestID)
    /// Signals may have been lost.
    ///
    /// All waiting requests of this store should be sent again, spread over a short time.
    case interrupted
    /// The connection was lost, so it is unknown whether the grants are still held until a renewal is answered.
    ///
    /// The leases continue until their deadlines.
    case doubted
    /// Another server has taken over, or the server has started again, so that the latest grants may be missing.
    ///
    /// A store sends this before it returns any reply of the new server. The number is that of
    /// ``LockStore/server(of:)``. The holders then check their leases at once, and requests wait until they have.
    case serverReplaced(server: Int)
}
