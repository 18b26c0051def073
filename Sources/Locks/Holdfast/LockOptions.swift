// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// The settings of a lock request, such as the wait limit and the lease.
///
/// Every function that acquires a lock accepts them. Settings that you leave out have their default values.
///
/// ```swift
/// let nightly = LockOptions(waitLimit: .seconds(30), lease: .seconds(60), label: "nightly report")
///
/// try await locks.withLock("reports/nightly", options: nightly) { lease in
///     try lease.checkValid()
/// }
/// ```
public struct LockOptions: Sendable, Hashable {
    /// The longest time to wait for the lock, or `nil` for no limit.
    ///
    /// With a limit of zero, the request is tried once. Functions that never wait, such as `tryAcquire`, ignore this
    /// setting.
    ///
    /// The limit covers the wait behind other tasks of the process, the queue in the store, and retries. If the store
    /// does not answer, the call throws ``LockError/Code/storeUnavailable`` shortly after the limit: a call to the
    /// store gets at least 250 ms. A request that is tried once waits for the store's own timeout. The service releases
    /// a lock that the store grants afterwards.
    ///
    /// A request that has not reached the store for 30 s leaves the queue, and rejoins it at the end.
    public var waitLimit: Duration?
    /// How long the lock stays held after its holder died; `nil` for ``LockServiceConfiguration/lease``.
    ///
    /// The service renews the lease automatically while the lock is held.
    public var lease: Duration?
    /// By how many seconds the request is moved forward in the queue, from -100 to 100.
    ///
    /// Functions that never wait ignore this setting.
    public var priority: Int
    /// Whether the request keeps its position in the queue or competes with others for a free lock.
    ///
    /// Barging gives short holds a higher throughput. But a waiter can starve, and a waiting writer does not keep new
    /// readers out.
    ///
    /// Functions that never wait and functions that acquire several locks ignore this setting.
    public var fairness: LockRequest.Fairness
    /// How long the resource stays blocked after the holder vanished without releasing it, 0 to 60 s.
    public var lockDelay: Duration
    /// A human-readable name of the owner, shown by `holdfast ls` and in the errors of other requests.
    public var label: String?
    /// The longest time to hold the lock, counted from the grant, or `nil` for no limit.
    ///
    /// At the limit the lock is lost: scoped work is cancelled, and ``LockError/exceededHoldLimit`` is set in the error.
    /// The service releases the lock one safety margin later (a tenth of the lease by default), even if the work
    /// ignores the cancellation. A lease that is longer than both the limit and 10 s is shortened to the longer of them.
    ///
    /// For several locks, the time starts when all are held. The limit of a re-entry applies to the whole lock until
    /// that hold is released, and never extends an outer limit. A lock with a limit cannot be detached.
    public var atMost: Duration?
    /// Whether a scoped call such as `withLock` waits until the store has confirmed the release; on by default.
    ///
    /// If it is off, the call starts the release and returns. That saves a round trip, but the call then succeeds even
    /// if the release finds that the lock was lost. Other processes, and
    /// ``LockService/status(of:)``, can see the lock as held for that much longer. A request of the same service that may
    /// not queue waits for the reply first, and so does ``LockService/run()`` before it returns.
    /// A release that fails is reported to the observer and retried. Until it succeeds, the lock stays held.
    /// Before macOS 26, and with the clock of a test, the setting has no effect.
    public var awaitsRelease = true
    /// Whether the loss of the lock would only repeat work; see `LockRequest.isExpendable`.
    package var isExpendable = false
    /// Whether a cache makes the request; see `LockRequest.belongsToCache`.
    package var belongsToCache = false
    /// Whether the request waits only to take over from a leader or a job, which is no wait for metrics and lists.
    package var isStandby = false
    /// Whether the lock is for the work of a closure, which becomes its owner.
    private(set) var isScoped = false

    /// Creates options.
    ///
    /// - Parameters:
    ///   - waitLimit: The longest time to wait for the lock, or `nil` for no limit.
    ///   - lease: How long the lock stays held after its holder died; `nil` for the configured lease.
    ///   - priority: By how many seconds the request is moved forward in the queue.
    ///   - fairness: Whether the request keeps its position in the queue or competes with others for a free lock.
    ///   - lockDelay: How long the resource stays blocked after the holder vanished without releasing it.
    ///   - label: A human-readable name of the owner.
    ///   - atMost: The longest time to hold the lock, or `nil` for no limit; see ``atMost``.
    public init(
        waitLimit: Duration? = nil,
        lease: Duration? = nil,
        priority: Int = 0,
        fairness: LockRequest.Fairness = .fair,
        lockDelay: Duration = .zero,
        label: String? = nil,
        atMost: Duration? = nil
    ) {
        self.waitLimit = waitLimit
        self.lease = lease
        self.priority = priority
        self.fairness = fairness
        self.lockDelay = lockDelay
        self.label = label
        self.atMost = atMost
    }

    /// Returns the options with the arguments that a call was given.
    @inlinable
    consuming func replacing(
        lease: Duration?,
        waitLimit: Duration? = nil,
        priority: Int? = nil,
        fairness: LockRequest.Fairness? = nil,
        lockDelay: Duration? = nil,
        label: String?
    ) -> LockOptions {
        var options = self
        if let lease { options.lease = lease }
        if let waitLimit { options.waitLimit = waitLimit }
        if let priority { options.priority = priority }
        if let fairness { options.fairness = fairness }
        if let lockDelay { options.lockDelay = lockDelay }
        if let label { options.label = label }
        return options
    }

    /// The options of a request whose lock is for the work of a closure.
    @usableFromInline
    var scoped: LockOptions {
        var options = self
        options.isScoped = true
        return options
    }

    /// The options of a request that does not wait.
    var withoutWaiting: LockOptions {
        var options = self
        (options.waitLimit, options.priority, options.fairness) = (nil, 0, .fair)
        return options
    }

    /// Returns the lease to request.
    ///
    /// With ``atMost``, a long lease is shortened, so that a frozen process does not keep the lock long after the limit.
    /// It stays long enough to outlast a short outage of the store.
    package func lease(orElse configured: Duration) -> Duration {
        let lease = self.lease ?? configured
        return self.atMost.map { min(lease, max($0, .seconds(10))) } ?? lease
    }
}
