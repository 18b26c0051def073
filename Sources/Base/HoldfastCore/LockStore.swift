// SPDX-License-Identifier: Apache-2.0

/// The interface of a back end that keeps locks.
///
/// A store must implement ``acquire(_:)``, ``renew(_:)``, ``release(_:)``, ``withdraw(_:)``, ``status(of:)``,
/// ``survey(_:after:)``, ``subscribe(_:)`` and ``run()``. The other functions have default implementations for stores
/// without the feature.
///
/// `LockTable` defines the semantics: for the same commands at the same times, a store gives the same replies. The
/// contract suite in `HoldfastTesting` checks this.
///
/// Every call ends within the store's own command timeout and is **not** interrupted when the caller is cancelled,
/// because the engine must learn the result of a request. If a call throws, its outcome is unknown, unless the code of
/// the error states that nothing was sent. Every call can be repeated. No call blocks a thread of Swift's concurrency
/// pool.
public protocol LockStore: Sendable {
    /// The features that the store supports.
    var capabilities: StoreCapabilities { get }

    /// Requests a lock, or returns the state of a request that the store already knows.
    ///
    /// If the lock is not free, the request is queued unless it asks not to wait. If the lock was handed over to the
    /// request and is not yet claimed, the call claims it. If the request already holds the lock, the call renews the
    /// lease. Takes one round trip.
    ///
    /// - Parameter request: The request.
    /// - Returns: The state of the request.
    /// - Throws: ``LockError``. It is then unknown whether the request took effect, and the caller should withdraw
    ///   it.
    func acquire(_ request: LockRequest) async throws -> AcquireReply

    /// Renews grants, with one round trip for each node of the store at most.
    ///
    /// A grant that fails ``Renewal/isCovered(by:fencingToken:)`` is reported as lost, and is not renewed.
    ///
    /// - Parameter renewals: The grants, at most ``Limits/maximumRenewalBatch``.
    /// - Returns: A reply for each grant, in the same order.
    /// - Throws: ``LockError`` when the state of all grants is unknown.
    func renew(_ renewals: [Renewal]) async throws -> [RenewReply]

    /// Releases a lock and hands it over to the next waiter in the same round trip.
    ///
    /// - Parameter grant: The grant.
    /// - Returns: The result; ``ReleaseReply/unknown`` if the store has repeated the call and cannot tell whether the
    ///   first copy released the lock.
    /// - Throws: ``LockError``. If the release did not take effect, the lease expires on its own.
    func release(_ grant: GrantKey) async throws -> ReleaseReply

    /// Withdraws a request, whether it is still queued or was granted in the meantime.
    ///
    /// Takes one round trip.
    ///
    /// - Parameter request: The request.
    /// - Returns: Where the request was.
    /// - Throws: ``LockError``. A queued request then leaves the queue at its wait limit or claim timeout.
    func withdraw(_ request: GrantKey) async throws -> WithdrawReply

    /// Changes the mode of a grant without releasing the lock.
    ///
    /// Takes one round trip. The call can be repeated, also to ask whether an upgrade that waits is complete. A
    /// conversion to the present mode cancels a waiting upgrade. A conversion that conflicts with other holders and
    /// cannot wait returns ``ConvertReply/busy(blockers:)``.
    ///
    /// - Parameter conversion: The grant and its new mode.
    /// - Returns: The result.
    /// - Throws: ``LockError``. The mode of the grant is then unknown.
    func convert(_ conversion: Conversion) async throws -> ConvertReply

    /// Asks the holders of a resource to release it.
    ///
    /// The holders keep the lock until they release it.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders that were asked.
    /// - Throws: ``LockError``.
    func revoke(_ resource: Resource) async throws -> RevokeReply

    /// Takes a resource away from its holders and hands it over to the next waiter.
    ///
    /// This includes holders that use other libraries. Holders that use Holdfast are notified. If they still write to
    /// the resource, their fencing token is lower than that of the next holder.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The previous holders.
    /// - Throws: ``LockError``. It is then unknown whether the lock was taken away.
    func forceRelease(_ resource: Resource) async throws -> [Holder]

    /// Returns the state of one resource.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders and waiters; both are empty when the resource is free.
    /// - Throws: ``LockError``.
    func status(of resource: Resource) async throws -> ResourceStatus

    /// Lists the resources that are not free, page by page.
    ///
    /// - Parameters:
    ///   - pattern: The names to include.
    ///   - cursor: The end of the previous page, or `nil` for the first page.
    /// - Returns: One page.
    /// - Throws: ``LockError``.
    func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage

    /// Returns the resources that an owner waits for, directly or through other owners.
    ///
    /// Deadlock checks use it. The result starts with the resources that the owner waits for, followed by those that
    /// the blocking owners wait for, and so on. If possible, a store reads all of them and their waiting times in one
    /// step, because every process that checks must agree on which request is the youngest. A store may know only the
    /// waits of owners for which this function has been called.
    ///
    /// - Parameters:
    ///   - owner: The owner.
    ///   - resource: A resource that the owner waits for.
    /// - Returns: The resources, at most ``Limits/maximumWaitGraph``.
    /// - Throws: ``LockError``.
    func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus]

    /// Makes a wait known to ``waits(of:for:)`` of other owners, without reading anything.
    ///
    /// - Parameters:
    ///   - owner: The owner.
    ///   - resource: A resource that the owner waits for.
    /// - Throws: ``LockError``.
    func recordWait(of owner: OwnerID, for resource: Resource) async throws

    /// Returns a number that identifies the server of a resource.
    ///
    /// Resources with the same number are kept by the same server, as far as the store currently knows. Renewals are
    /// sent separately for each server, so that a server that does not answer does not delay the others. Makes no round
    /// trip.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: An arbitrary number; 0 if the store has one server or none.
    func server(of resource: Resource) -> Int

    /// Registers a handler for signals.
    ///
    /// The handler can be called on any thread and must not block. It also receives signals for requests of other
    /// services that use the same store object.
    ///
    /// - Parameter handler: Called with each signal.
    /// - Returns: The subscription, which ends when it is cancelled.
    func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription

    /// Runs the store's background work until the task is cancelled.
    ///
    /// The work includes signals, reconnects and the detection of dead holders. Each service that uses the store calls
    /// this function once, so several calls can run at the same time.
    ///
    /// - Throws: ``LockError`` when the store cannot work at all, for example because of a wrong password or a
    ///   corrupt file.
    func run() async throws
}

/// Default implementations of the features that a store can leave out.
///
/// ``StoreCapabilities`` states which features a store supports, and the engine uses no others.
extension LockStore {
    /// Returns 0: all resources are on the same server.
    public func server(of resource: Resource) -> Int { 0 }

    /// Throws an error, for stores without ``StoreCapabilities/converts``.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported``.
    public func convert(_ conversion: Conversion) async throws -> ConvertReply {
        throw LockError(.unsupported, "the \(self.capabilities.name) store cannot change the mode of a lock")
    }

    /// Returns no resources, for stores without ``StoreCapabilities/showsWaits``.
    public func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus] { [] }

    /// Calls ``waits(of:for:)``, which has the same effect.
    ///
    /// - Throws: ``LockError``.
    public func recordWait(of owner: OwnerID, for resource: Resource) async throws {
        _ = try await self.waits(of: owner, for: resource)
    }

    /// Throws an error, for stores that cannot reach the holders of a lock.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported``.
    public func revoke(_ resource: Resource) async throws -> RevokeReply {
        throw LockError(
            .unsupported,
            "the \(self.capabilities.name) store cannot ask the holders of a lock to release it"
        )
    }

    /// Throws an error, for stores that cannot take a lock away from its holders.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported``.
    public func forceRelease(_ resource: Resource) async throws -> [Holder] {
        throw LockError(.unsupported, "the \(self.capabilities.name) store cannot take a lock from its holders")
    }
}

/// The registration of a signal handler.
public struct SignalSubscription: Sendable {
    private let onCancel: @Sendable () -> Void

    /// Creates a subscription.
    ///
    /// - Parameter onCancel: Removes the handler. It can be called several times.
    public init(onCancel: @escaping @Sendable () -> Void) { self.onCancel = onCancel }

    /// Removes the handler.
    ///
    /// A call of the handler that has already started can end after this function returns.
    public func cancel() { self.onCancel() }
}

/// The features that a store supports.
///
/// A request for anything else throws an error before anything is sent.
public struct StoreCapabilities: Sendable, Hashable, Codable {
    /// The range within which the locks of a store exclude each other.
    public enum Scope: String, Sendable, Hashable, Codable {
        /// The tasks of one process.
        case process
        /// All processes of one machine.
        case machine
        /// All machines that can reach the store.
        case network
    }

    /// The short name of the store, such as `memory`, `sqlite` or `redis`.
    public var name: String
    /// The range within which the locks exclude each other.
    public var scope: Scope
    /// The lock modes that the store grants.
    public var modes: Set<LockMode.Kind>
    /// Whether the mode of a grant can be changed.
    public var converts: Bool
    /// Whether the store reports which resources a waiting request depends on, so that deadlocks can be found.
    public var showsWaits: Bool
    /// Whether requests can wait in a queue of the store.
    public var queues: Bool
    /// Whether the store supports a lock delay after a holder vanished.
    public var delaysAfterLoss: Bool
    /// Whether the store supports priorities.
    public var prioritizes: Bool
    /// Whether the store supports barging requests.
    public var barges: Bool
    /// Whether a release makes the next waiter the holder.
    ///
    /// Without hand-over, waiters are notified and send their requests again. A waiter that asks at the right
    /// moment can then overtake an earlier one.
    public var handsOver: Bool
    /// For stores that tie locks to sessions: how long a holder can rely on its lock without hearing from the store.
    ///
    /// Longer leases are shortened to this value. Such a store ends a lease that is not renewed while the process
    /// lives. If the process dies, the lock ends with its session, which can be later than its lease. Grants cannot be
    /// passed to another process. `nil` for stores whose locks have leases of their own. The value can grow when the
    /// store first connects and learns which sessions its servers grant.
    public var sessionLease: Duration?
    /// The shortest supported lease.
    public var minimumLease: Duration
    /// The longest supported lease.
    public var maximumLease: Duration
    /// The name of the store that keeps each lock on a majority of Redis servers.
    package static var quorumName: String { "redis quorum" }
    /// Whether the queue takes ``LockRequest/waited`` into account; `nil` if the store does not say.
    package private(set) var backdates: Bool?
    /// The value to which ``sessionLease`` can grow; `nil` if it is fixed.
    package var longestSessionLease: Duration?

    /// The same description, of a store that queues requests by when they began to wait in their processes.
    package var backdating: StoreCapabilities {
        var capabilities = self
        capabilities.backdates = true
        return capabilities
    }

    /// Creates a description of a store.
    ///
    /// - Parameters:
    ///   - name: The short name of the store.
    ///   - scope: The range within which the locks exclude each other.
    ///   - modes: The lock modes that the store grants.
    ///   - converts: Whether the mode of a grant can be changed.
    ///   - showsWaits: Whether the store reports which resources a waiting request depends on.
    ///   - queues: Whether requests can wait in a queue of the store.
    ///   - delaysAfterLoss: Whether the store supports a lock delay after a holder vanished.
    ///   - prioritizes: Whether the store supports priorities.
    ///   - barges: Whether the store supports barging requests.
    ///   - handsOver: Whether a release makes the next waiter the holder.
    ///   - sessionLease: How long a holder can rely on a lock that is tied to a session.
    ///   - minimumLease: The shortest supported lease.
    ///   - maximumLease: The longest supported lease.
    public init(
        name: String,
        scope: Scope,
        modes: Set<LockMode.Kind>,
        converts: Bool = false,
        showsWaits: Bool = false,
        queues: Bool = true,
        delaysAfterLoss: Bool = true,
        prioritizes: Bool = true,
        barges: Bool = true,
        handsOver: Bool = true,
        sessionLease: Duration? = nil,
        minimumLease: Duration = Limits.minimumLease,
        maximumLease: Duration = Limits.maximumLease
    ) {
        self.name = name
        self.scope = scope
        self.modes = modes
        self.converts = converts
        self.showsWaits = showsWaits
        self.queues = queues
        self.delaysAfterLoss = delaysAfterLoss
        self.prioritizes = prioritizes
        self.barges = barges
        self.handsOver = handsOver
        self.sessionLease = sessionLease
        self.minimumLease = minimumLease
        self.maximumLease = maximumLease
    }

    /// Checks that the store supports a request, before anything is sent.
    ///
    /// - Parameter request: The request.
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported`` or ``LockError/Code/invalidArgument``.
    public func check(_ request: LockRequest) throws(LockError) {
        guard self.modes.contains(request.mode.kind) else {
            let known = self.modes.map(\.rawValue).sorted().joined(separator: ", ")
            throw LockError(
                .unsupported,
                "the \(self.name) store does not grant \(request.mode.kind.rawValue) locks, only \(known)"
            )
        }
        if case .permit(of: let count) = request.mode, count < 1 {
            throw LockError(.invalidArgument, "a semaphore needs at least 1 permit, not \(count)")
        }
        guard self.minimumLease <= request.lease,
            request.lease <= self.maximumLease
                || request.isRecordOfOnce && request.lease <= Limits.maximumRetention
        else {
            throw LockError(
                .invalidArgument,
                "a lease of \(request.lease.brief) is outside \(self.minimumLease.brief) to \(self.maximumLease.brief)"
            )
        }
        let hasDelay = request.lockDelay != .zero
        guard !hasDelay || (Duration.zero...Limits.maximumLockDelay).contains(request.lockDelay) else {
            throw LockError(
                .invalidArgument,
                "a lock delay of \(request.lockDelay.brief) is outside 0 to \(Limits.maximumLockDelay.brief)"
            )
        }
        guard Limits.priorities.contains(request.priority) else {
            throw LockError(.invalidArgument, "a priority of \(request.priority) is outside \(Limits.priorities)")
        }
        guard !hasDelay || self.delaysAfterLoss else {
            throw LockError(.unsupported, "the \(self.name) store has no lock delay")
        }
        guard request.priority == 0 || self.prioritizes else {
            throw LockError(.unsupported, "the \(self.name) store has no priorities")
        }
        guard request.fairness == .fair || self.barges else {
            throw LockError(.unsupported, "the \(self.name) store has no barging requests")
        }
        guard request.contention == .fail || self.queues else {
            throw LockError(.unsupported, "the \(self.name) store has no queue")
        }
    }
}
