// SPDX-License-Identifier: Apache-2.0

/// A complete request for a lock, which can be sent several times.
public struct LockRequest: Sendable, Hashable, Identifiable {
    /// What to do when the lock is not free.
    public enum Contention: Sendable, Hashable {
        /// Return ``AcquireReply/busy(blockers:)`` without waiting.
        case fail
        /// Wait in the queue.
        case queue
    }

    /// Whether a request keeps its position in the queue or competes with others for a free lock.
    public enum Fairness: String, Sendable, Hashable, Codable {
        /// Requests are granted in order of arrival, and none starves.
        case fair
        /// A free lock goes to the first request that asks for it.
        ///
        /// A released lock stays free until a request arrives. This gives a higher throughput for locks that are held
        /// briefly, but a waiter can starve, and a waiting writer does not keep new readers out.
        case barging
    }

    /// The id of the request and of its grant.
    ///
    /// A repeated request keeps its id. An id is never used for another request.
    public private(set) var id: RequestID
    /// The resource to lock.
    public var resource: Resource
    /// The lock mode.
    public var mode: LockMode
    /// The owner that requests the lock.
    public var owner: OwnerID
    /// How long the grant is valid unless it is renewed, counted from the time at which the store handles the request.
    public var lease: Duration
    /// What to do when the lock is not free.
    public var contention: Contention
    /// The longest time for which the request is queued, or `nil` for no limit.
    ///
    /// The limit starts again whenever the request is sent again. The store can keep the position for longer. The
    /// engine withdraws the request at its own deadline.
    public var waitLimit: Duration?
    /// How long the requester has to claim the lock after a hand-over, by sending the request again.
    ///
    /// At most ``lease``.
    public var claimTimeout: Duration
    /// The lock delay: how long the resource stays blocked if this grant ends without a release.
    public var lockDelay: Duration
    /// How far the request is moved forward in the queue, in steps of ``Limits/priorityHeadStart``, from -100 to 100.
    ///
    /// The request is queued as if it had arrived that much earlier. With 0, requests are served in order of arrival.
    /// No request starves, because the head start of later requests is limited.
    public var priority: Int
    /// Whether the request keeps its position in the queue or competes with others for a free lock.
    public var fairness: Fairness
    /// Whether the requester holds a lock that is handed over to it without claiming it first.
    ///
    /// The requester must be notified by its own store object with ``StoreSignal/handedOver(_:_:since:)``, and must
    /// withdraw the request when it stops waiting. A store that knows that the lock was released can then hand it over
    /// for the whole ``lease`` instead of the ``claimTimeout``. Other stores can ignore this setting.
    public var acceptsUnasked: Bool
    /// The references of the grants that are held while this request waits, which are those of the enclosing scopes.
    ///
    /// They are not secret. Deadlock detection uses them: a request that waits for one of these grants also waits for
    /// this request. At most ``Limits/maximumHolding`` are kept, the innermost first.
    public var holding: [String]
    /// Whether the loss of the lock would only repeat work, as with the load of a cache.
    ///
    /// The store then does not wait for its replicas. Otherwise all processes would load while a replica is missing.
    package var isExpendable = false
    /// Whether a cache makes the request, so that its name contains a key and stays out of reports.
    package var belongsToCache = false
    /// How long the request has waited in its process; it is queued as if it had arrived that much earlier.
    package var waited = Duration.zero
    /// The value for ``Waiter/waitersInProcess``, which changes whenever the request is sent again.
    package var waitersInProcess: Int?

    /// Creates a request.
    ///
    /// - Parameters:
    ///   - id: A new id.
    ///   - resource: The resource to lock.
    ///   - mode: The lock mode.
    ///   - owner: The owner that requests the lock.
    ///   - lease: How long the grant is valid unless it is renewed.
    ///   - contention: What to do when the lock is not free.
    ///   - waitLimit: The longest time for which the request is queued.
    ///   - claimTimeout: How long the requester has to claim the lock after a hand-over.
    ///   - lockDelay: How long the resource stays blocked if this grant ends without a release.
    ///   - priority: How far the request is moved forward in the queue.
    ///   - fairness: Whether the request keeps its position in the queue or competes with others for a free lock.
    ///   - holding: The references of the grants that are held while this request waits, the innermost first.
    ///   - acceptsUnasked: Whether the requester holds a lock that is handed over to it without claiming it first.
    public init(
        id: RequestID,
        resource: Resource,
        mode: LockMode = .exclusive,
        owner: OwnerID,
        lease: Duration,
        contention: Contention = .queue,
        waitLimit: Duration? = nil,
        claimTimeout: Duration = Limits.defaultClaimTimeout,
        lockDelay: Duration = .zero,
        priority: Int = 0,
        fairness: Fairness = .fair,
        holding: [String] = [],
        acceptsUnasked: Bool = false
    ) {
        self.id = id
        self.resource = resource
        self.mode = mode
        self.owner = owner
        self.lease = lease
        self.contention = contention
        self.waitLimit = waitLimit
        self.claimTimeout = min(claimTimeout, lease)
        self.lockDelay = lockDelay
        self.priority = priority
        self.fairness = fairness
        self.holding = holding.count <= Limits.maximumHolding ? holding : Array(holding.prefix(Limits.maximumHolding))
        self.acceptsUnasked = acceptsUnasked
    }

    /// The key with which a store finds this request or its grant.
    public var key: GrantKey { GrantKey(id: self.id, resource: self.resource) }
}

/// A change of the mode of a grant.
public struct Conversion: Sendable, Hashable {
    /// The grant.
    public let key: GrantKey
    /// The new mode.
    public let mode: LockMode
    /// Whether an upgrade waits for the other holders to leave.
    public let contention: LockRequest.Contention
    /// The references of the other grants that are held meanwhile; see ``LockRequest/holding``.
    public let holding: [String]
    /// The fencing token that a downgrade means, so that a late copy cannot undo a later upgrade.
    package var fencingToken: FencingToken?

    /// Creates a conversion.
    ///
    /// - Parameters:
    ///   - key: The grant.
    ///   - mode: The new mode.
    ///   - contention: What to do when other holders block the new mode.
    ///   - holding: The references of the other grants that are held meanwhile.
    public init(
        _ key: GrantKey,
        to mode: LockMode,
        contention: LockRequest.Contention = .fail,
        holding: [String] = []
    ) {
        self.key = key
        self.mode = mode
        self.contention = contention
        self.holding = Array(holding.prefix(Limits.maximumHolding))
    }
}

/// The key with which a store finds a grant or a waiting request.
public struct GrantKey: Sendable, Hashable, Codable {
    /// The id of the request and of its grant.
    public private(set) var id: RequestID
    /// The locked resource.
    public let resource: Resource

    /// Creates a key.
    public init(id: RequestID, resource: Resource) {
        self.id = id
        self.resource = resource
    }
}

/// A held lock, as its holder knows it.
///
/// A grant is `Codable`, so that a lock can be passed to another process or resumed after a restart with
/// `LockService.resume(_:)`. The encoded form contains the secret ``RequestID``; protect it like a password.
/// ``validUntil`` is measured in time since this machine's boot and has no meaning after a reboot or on another
/// machine. Resuming a grant asks the store for its state.
public struct Grant: Sendable, Hashable, Codable, Identifiable {
    /// The id of the request that acquired the lock.
    public private(set) var id: RequestID
    /// The locked resource.
    public let resource: Resource
    /// The lock mode.
    public let mode: LockMode
    /// The owner that holds the lock.
    public let owner: OwnerID
    /// The fencing token, a number that the protected resource can check.
    public let fencingToken: FencingToken
    /// The lease, which each renewal restarts.
    public let lease: Duration
    /// The deadline until which the holder can rely on the lock, unless it is renewed.
    public let validUntil: ContinuousClock.Instant
    /// Whether this describes a lock that a process still renews; `nil` if not, as in all grants of 0.7.
    package var isAttached: Bool?

    /// Creates a grant.
    ///
    /// - Parameters:
    ///   - id: The id of the request that acquired the lock.
    ///   - resource: The locked resource.
    ///   - mode: The lock mode.
    ///   - owner: The owner that holds the lock.
    ///   - fencingToken: The fencing token.
    ///   - lease: The lease, which each renewal restarts.
    ///   - validUntil: The deadline until which the holder can rely on the lock.
    public init(
        id: RequestID,
        resource: Resource,
        mode: LockMode,
        owner: OwnerID,
        fencingToken: FencingToken,
        lease: Duration,
        validUntil: ContinuousClock.Instant
    ) {
        self.id = id
        self.resource = resource
        self.mode = mode
        self.owner = owner
        self.fencingToken = fencingToken
        self.lease = lease
        self.validUntil = validUntil
    }

    /// The key with which a store finds this grant.
    public var key: GrantKey { GrantKey(id: self.id, resource: self.resource) }

    /// The same grant, for a lock that no process renews.
    package var detached: Grant {
        var grant = self
        grant.isAttached = nil
        return grant
    }
}

extension LockRequest {
    /// How much earlier than its arrival in the store the request is queued.
    package var headStart: Duration { self.waited + Limits.priorityHeadStart * self.priority }

    /// Returns the same request with another id.
    package func renamed(_ id: RequestID) -> LockRequest {
        var request = self
        request.id = id
        return request
    }
}
