// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// A store for the tasks of one process: a `LockTable` behind a mutex.
///
/// Its locks are not visible to other processes and are lost when the process ends. Calls return without suspension.
/// Leases are measured by the given clock.
public final class MemoryStore: LockStore {
    let table = Mutex(LockTable())
    let rateLimits = Mutex(RateLimitTable())
    private let handlers = Mutex<Handlers>(Handlers())
    private let clock: any LeaseClock
    private let clockReader: ClockReader
    private let origin: LeaseInstant

    private struct Handlers {
        var next = 0
        var active: [Int: @Sendable (StoreSignal) -> Void] = [:]
    }

    /// The time between two sweeps that remove expired leases which no request refers to, and free their memory.
    private static let sweepInterval: Duration = .seconds(10)

    /// Creates an empty store.
    ///
    /// - Parameter clock: The clock that measures leases.
    public init(clock: any LeaseClock = ContinuousClock()) {
        self.clock = clock
        self.clockReader = ClockReader(clock)
        self.origin = self.clockReader.now
    }

    /// The features of the store: all lock modes, within one process.
    public let capabilities = StoreCapabilities(
        name: "memory",
        scope: .process,
        modes: Set(LockMode.Kind.allCases),
        converts: true,
        showsWaits: true
    ).backdating

    /// Requests a lock; see ``LockStore/acquire(_:)``.
    ///
    /// Makes no round trip.
    ///
    /// - Parameter request: The request.
    /// - Returns: The state of the request.
    /// - Throws: ``LockError`` when the store does not support the request or the queue is full. No lock is held
    ///   then.
    public func acquire(_ request: LockRequest) async throws -> AcquireReply {
        try self.take(request)
    }

    /// A separate synchronous function.
    ///
    /// In an asynchronous one, the request would be copied at each step.
    @inline(never)
    private func take(_ request: LockRequest) throws(LockError) -> AcquireReply {
        try self.capabilities.check(request)
        return try self.apply { table, now, signals throws(LockError) in
            try table.acquire(request, at: now, signals: &signals)
        }
    }

    /// Renews grants; see ``LockStore/renew(_:)``.
    ///
    /// Never throws.
    ///
    /// - Parameter renewals: The grants.
    /// - Returns: A reply for each grant, in the same order.
    public func renew(_ renewals: [Renewal]) async -> [RenewReply] {
        self.apply { table, now, signals in
            var replies: [RenewReply] = []
            replies.reserveCapacity(renewals.count)
            for renewal in renewals { replies.append(table.renew(renewal, at: now, signals: &signals)) }
            return replies
        }
    }

    /// Releases a lock; see ``LockStore/release(_:)``.
    ///
    /// Never throws.
    ///
    /// - Parameter grant: The grant.
    /// - Returns: The result.
    public func release(_ grant: GrantKey) async -> ReleaseReply {
        self.apply { table, now, signals in table.release(grant, at: now, signals: &signals) }
    }

    /// Withdraws a request; see ``LockStore/withdraw(_:)``.
    ///
    /// Never throws.
    ///
    /// - Parameter request: The request.
    /// - Returns: Where the request was.
    public func withdraw(_ request: GrantKey) async -> WithdrawReply {
        self.apply { table, now, signals in table.withdraw(request, at: now, signals: &signals) }
    }

    /// Changes the mode of a grant; see ``LockStore/convert(_:)``.
    ///
    /// Never throws.
    ///
    /// - Parameter conversion: The grant and its new mode.
    /// - Returns: The result.
    public func convert(_ conversion: Conversion) async -> ConvertReply {
        self.apply { table, now, signals in table.convert(conversion, at: now, signals: &signals) }
    }

    /// Asks the holders of a resource to release it; see ``LockStore/revoke(_:)``.
    ///
    /// Never throws.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders that were asked.
    public func revoke(_ resource: Resource) async -> RevokeReply {
        let asked = self.apply { table, now, signals in table.revoke(resource, at: now, signals: &signals) }
        return RevokeReply(asked: asked, reached: asked.count)
    }

    /// Takes a resource away from its holders; see ``LockStore/forceRelease(_:)``.
    ///
    /// Never throws.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The previous holders.
    public func forceRelease(_ resource: Resource) async -> [Holder] {
        self.apply { table, now, signals in table.forceRelease(resource, at: now, signals: &signals) }
    }

    /// Returns the state of one resource; see ``LockStore/status(of:)``.
    ///
    /// Never throws.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders and waiters.
    public func status(of resource: Resource) async -> ResourceStatus {
        self.table.withLock { $0.status(of: resource, at: self.now()) }
    }

    /// Lists the resources that are not free; see ``LockStore/survey(_:after:)``.
    ///
    /// Never throws. The time is proportional to the number of resources that are not free.
    ///
    /// - Parameters:
    ///   - pattern: The names to include.
    ///   - cursor: The end of the previous page, or `nil` for the first page.
    /// - Returns: One page, ordered by name.
    public func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async -> SurveyPage {
        self.table.withLock { $0.survey(pattern, after: cursor, at: self.now()) }
    }

    /// Returns the resources that an owner waits for; see ``LockStore/waits(of:for:)``.
    ///
    /// Never throws. The time is proportional to the number of resources that are not free.
    ///
    /// - Parameters:
    ///   - owner: The owner.
    ///   - resource: A resource that the owner waits for.
    /// - Returns: The resources.
    public func waits(of owner: OwnerID, for resource: Resource) async -> [ResourceStatus] {
        self.table.withLock { $0.waits(of: owner, at: self.now()) }
    }

    /// Does nothing, because the store knows all waits.
    public func recordWait(of owner: OwnerID, for resource: Resource) async {}

    /// Registers a handler for signals; see ``LockStore/subscribe(_:)``.
    ///
    /// The handler is called in the task whose command caused the signal.
    ///
    /// - Parameter handler: Called with each signal.
    /// - Returns: The subscription, which ends when it is cancelled.
    public func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        let key = self.handlers.withLock { handlers in
            handlers.next += 1
            handlers.active[handlers.next] = handler
            return handlers.next
        }
        return SignalSubscription { _ = self.handlers.withLock { $0.active.removeValue(forKey: key) } }
    }

    /// Removes expired leases every ten seconds until the task is cancelled.
    ///
    /// - Throws: Nothing at present.
    public func run() async throws {
        while !Task.isCancelled {
            try? await self.clock.sleep(until: self.clock.nextRoutine(after: Self.sweepInterval), tolerance: nil)
            self.apply { table, now, signals in table.expire(at: now, signals: &signals) }
        }
    }

    func now() -> Timestamp { Timestamp(nanoseconds: self.origin.duration(to: self.clockReader.now).nanoseconds) }

    /// Runs a command while the mutex is locked, and delivers its signals after it is unlocked.
    @inline(__always)
    private func apply<Reply, Failure: Error>(
        _ command: (inout LockTable, Timestamp, inout [StoreSignal]) throws(Failure) -> Reply
    ) throws(Failure) -> Reply {
        var signals: [StoreSignal] = []
        let reply = self.table.withLock { table -> Result<Reply, Failure> in
            do throws(Failure) {
                return .success(try command(&table, self.now(), &signals))
            } catch {
                return .failure(error)
            }
        }
        if !signals.isEmpty { self.deliver(signals) }
        return try reply.get()
    }

    private func deliver(_ signals: [StoreSignal]) {
        let handlers = self.handlers.withLock { Array($0.active.values) }
        for signal in signals {
            for handler in handlers { handler(signal) }
        }
    }
}

extension MemoryStore: HolderRenamingStore {
    package func renameHolder(of grant: GrantKey, to owner: OwnerID) {
        self.table.withLock { $0.renameHolder(of: grant, to: owner) }
    }
}
