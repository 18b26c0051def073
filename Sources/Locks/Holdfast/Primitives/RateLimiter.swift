// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// A rate limiter whose permits all users of a store share.
///
/// ```swift
/// let sms = try RateLimiter("sms", limit: RateLimit(30, per: .seconds(60), burst: 15), on: locks)
/// try await sms.acquire()                                           // waits for its turn
/// try await send(message)
///
/// let decision = try await sms.tryAcquire(for: customer.id)         // a limit for each customer
/// guard decision.isAllowed else { return .tooManyRequests(retryAfter: decision.retryAfter) }
/// ```
///
/// The store counts by its own clock, and takes one round trip for each call. While it keeps its data, all processes
/// together take at most `capacity + t / interval` permits of a name in any stretch of time `t`; see ``RateLimit``.
/// Exceptions:
/// - If the store loses its data, for example when Redis restarts without persistence or fails over, all permits are
///   free again.
/// - During an outage of the store, the limiter follows its ``OutagePolicy``.
/// - The permits of a request whose reply was lost count, even if nobody used them. They can count twice.
///
/// Each limit of a name has permits of its own, so a limit for each second and one for each day both hold, and a changed
/// limit begins with all its permits. Permits are used up and not released; ``DistributedSemaphore`` limits how much work runs at the same time.
public final class RateLimiter: Sendable {
    /// What a limiter does while the store does not answer, or is read-only or full.
    ///
    /// Unless the policy is to fail, the limiter probes the store once a second and decides other requests at once.
    /// Other errors of a store, such as a missing permission, are always thrown.
    public enum OutagePolicy: Sendable, Hashable {
        /// Throws ``LockError/Code/storeUnavailable``, so that the limit is never exceeded.
        case fail
        /// Allows every request, if a refused one is worse than an exceeded limit.
        case allow
        /// Counts in this process, which gets its share of the rate and of the burst, but at least one permit at once.
        ///
        /// A request for more permits than the share of the burst is refused. The number is that of the processes that
        /// use the limit, 1 to 10,000.
        case limitLocally(processes: Int)
    }

    /// The default of the time that the store has for an answer.
    public static let defaultStoreTimeout: Duration = .seconds(1)
    /// How long after an answer the store is expected to answer the next call without delay.
    ///
    /// Such a call is made directly, which is much faster than one with a time limit of its own.
    private static let freshness: Duration = .milliseconds(100)
    /// How long a limiter that continues without the store waits until it asks the store again.
    private static let outagePause: Duration = .seconds(1)

    private struct State {
        /// What this process takes during an outage.
        var local = RateLimitTable()
        /// When to ask the store again; `nil` unless there is an outage.
        var nextQuestion: Engine.Instant?
        /// The start of the last call that the store has answered; `nil` if a later one was not answered.
        var answered: Engine.Instant?
    }

    /// The name of the limiter.
    public let resource: Resource
    /// The limit.
    public let limit: RateLimit
    /// What the limiter does while the store does not answer.
    public let outagePolicy: OutagePolicy
    /// The limit of this process during an outage; `nil` if it has none.
    private let share: RateLimit?
    private let storeTimeout: Duration
    private let engine: Engine
    private let store: any RateLimitingStore
    /// What follows each name in the store, which keeps one time for a name and knows no limits.
    private let suffix: String
    private let state = Mutex(State())
    private let waitQueues = KeyedLock<Resource>()

    /// Creates a limiter.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - resource: The name of the limiter. A lock with the same name is independent of it.
    ///   - limit: The limit.
    ///   - locks: The service whose store counts the permits; its second store does if the first one cannot.
    ///   - outagePolicy: What the limiter does while the store does not answer.
    ///   - storeTimeout: How long the store has for an answer, above zero and at most 1 h. The timeout of the store itself
    ///     applies instead while the service does not run, and to calls within 100 ms after an answer, because the store
    ///     is expected to answer again.
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported`` if the store cannot limit rates, or with code
    ///   ``LockError/Code/invalidArgument`` if a number is out of range.
    public init(
        _ resource: Resource,
        limit: RateLimit,
        on locks: LockService,
        duringOutages outagePolicy: OutagePolicy = .fail,
        storeTimeout: Duration = RateLimiter.defaultStoreTimeout
    ) throws(LockError) {
        guard storeTimeout > .zero, storeTimeout <= .seconds(3600) else {
            throw LockError(.invalidArgument, "the store timeout of a rate limiter must be above zero and at most 1 h")
        }
        if case .limitLocally(let processes) = outagePolicy {
            guard (1...10_000).contains(processes) else {
                throw LockError(.invalidArgument, "a rate limit is shared by 1 to 10000 processes, not \(processes)")
            }
            self.share = try RateLimit(
                limit.count,
                per: limit.period * processes,
                burst: max(1, limit.capacity / processes) - 1
            )
        } else {
            self.share = nil
        }
        let counting = try locks.service(offering: .rateLimits)
        self.store = try counting.engine.store.limitingRates()
        self.suffix = "\(limit.capacity)x\(limit.intervalNanoseconds)ns"
        self.resource = resource
        self.limit = limit
        self.outagePolicy = outagePolicy
        self.storeTimeout = storeTimeout
        self.engine = locks.engine
    }

    // MARK: - Permits

    /// Takes permits if enough are free, without waiting for others to become free.
    ///
    /// Takes one round trip. It can take permits for which a call of ``acquire(_:for:waitingAtMost:)`` waits.
    ///
    /// - Parameters:
    ///   - permits: The number of permits, 0 to ``RateLimit/capacity``. With 0, the call only reads.
    ///   - key: A part of the name, such as the id of a client. Each key has permits of its own. Use ids that you have
    ///     issued, because whoever can choose the key can evade the limit.
    /// - Returns: Whether the permits were taken, and how many are left.
    /// - Throws: ``LockError`` when the number of permits is out of range or the store fails, or `CancellationError`.
    public func tryAcquire(_ permits: Int = 1, for key: String? = nil) async throws -> RateLimitDecision {
        try self.limit.check(permits)
        try Task.checkCancellation()
        return try await self.take(permits, of: self.name(for: key), until: nil)
    }

    /// Waits until enough permits are free, and takes them.
    ///
    /// Takes one round trip if they are free. Tasks that wait for the same limiter object and key get their permits in
    /// order of arrival. Between processes there is no queue. A request that has already been refused more often asks
    /// slightly earlier than others, but one for many permits can wait for long while other processes take single ones.
    ///
    /// - Parameters:
    ///   - permits: The number of permits, 0 to ``RateLimit/capacity``.
    ///   - key: A part of the name; see ``tryAcquire(_:for:)``.
    ///   - waitingAtMost: The longest time to wait, or `nil` for no limit.
    /// - Returns: How many permits are left.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout`` as soon as it is certain that the permits do not
    ///   become free within the limit. With ``OutagePolicy/fail``, ``LockError`` with code
    ///   ``LockError/Code/storeUnavailable`` when the store does not answer for
    ///   ``LockServiceConfiguration/outageTimeout``. `CancellationError` when the task was cancelled. In the first and
    ///   the last case no permit is taken.
    @discardableResult
    public func acquire(
        _ permits: Int = 1,
        for key: String? = nil,
        waitingAtMost: Duration? = nil
    ) async throws -> RateLimitDecision {
        try self.limit.check(permits)
        if let waitingAtMost, waitingAtMost < .zero {
            throw LockError(.invalidArgument, "a wait limit cannot be negative")
        }
        try Task.checkCancellation()
        let now = self.engine.now
        let deadline = waitingAtMost.map { now.advanced(by: min($0, Limits.maximumWait)) }
        var request = Request(permits: permits, name: self.name(for: key), deadline: deadline, nextAttempt: now)
        if !self.waitQueues.isLocked(request.name), let decision = try await self.attempt(&request) {
            return decision
        }
        let ticket = self.waitQueues.request([request.name])
        defer { self.waitQueues.release(ticket) }
        guard try await self.waitQueues.wait(for: ticket, until: deadline?.clockInstant, on: self.engine.clock) else {
            throw self.timeout(of: request)
        }
        while true {
            if request.nextAttempt > self.engine.now {
                try await self.engine.clock.sleep(until: request.nextAttempt.clockInstant, tolerance: nil)
            }
            try Task.checkCancellation()
            if let decision = try await self.attempt(&request) { return decision }
        }
    }

    private func name(for key: String?) -> Resource {
        key.map { Resource(escaping: "\(self.resource.name)/\($0)") } ?? self.resource
    }

    // MARK: - Waiting

    /// A request that waits for permits.
    private struct Request {
        let permits: Int
        let name: Resource
        let deadline: Engine.Instant?
        /// When to ask the store again.
        var nextAttempt: Engine.Instant
        /// How often the request was refused.
        var refusals = 0
        /// Since when the store has not answered.
        var outageBegan: Engine.Instant?
    }

    /// How much later than others a request asks again after its first refusal.
    ///
    /// The delay becomes shorter with each refusal, so that requests that have waited for longer ask first.
    private static let newcomerDelay: Duration = .milliseconds(5)
    /// The pause between two attempts while the store does not answer.
    private static let retryPause: Duration = .milliseconds(100)

    /// Asks once for the permits of a waiting request.
    ///
    /// - Parameter request: The request, which learns when to ask again.
    /// - Returns: The decision if the permits were taken; otherwise `nil`.
    /// - Throws: ``LockError`` if the request cannot succeed in time, or if the store fails.
    private func attempt(_ request: inout Request) async throws -> RateLimitDecision? {
        let began = self.engine.now
        let decision: RateLimitDecision
        do {
            decision = try await self.take(request.permits, of: request.name, until: request.deadline)
            request.outageBegan = nil
        } catch let error as LockError where error.isPassing {
            let outageBegan = request.outageBegan ?? began
            let next = self.engine.now.advanced(by: Self.retryPause)
            guard outageBegan.duration(to: next) < self.engine.configuration.outageTimeout,
                request.deadline.map({ next <= $0 }) ?? true
            else { throw error }
            request.outageBegan = outageBegan
            request.nextAttempt = next
            return nil
        }
        if decision.isAllowed { return decision }
        request.refusals += 1
        let earliest = self.engine.now.advanced(by: decision.retryAfter ?? Self.outagePause)
        let delay = min(Self.newcomerDelay, self.limit.interval / 32) / request.refusals
        request.nextAttempt = earliest.advanced(by: delay)
        if let deadline = request.deadline {
            guard earliest <= deadline else { throw self.timeout(of: request) }
            request.nextAttempt = min(request.nextAttempt, deadline)
        }
        return nil
    }

    private func timeout(of request: Request) -> LockError {
        LockError(
            .timeout,
            "\(request.permits) permits of \(request.name) do not become free within the wait limit"
        )
    }

    // MARK: - One round trip

    /// Takes permits in the store, or as the policy says if the store does not answer.
    private func take(_ permits: Int, of name: Resource, until deadline: Engine.Instant?) async throws
        -> RateLimitDecision
    {
        let now = self.engine.now
        let way = self.way(at: now)
        if way == .alone, let decision = self.decideAlone(on: permits, of: name, at: now) { return decision }
        do {
            let stored = name.appending(self.suffix)
            let decision = try await self.engine.calls.counting(.rateLimit, on: self.resource) {
                if way == .direct { return try await self.store.takePermits(permits, of: stored, within: self.limit) }
                // As for locks, a store has a moment for an answer even if the wait limit has passed.
                let patience = deadline.map { max(now.duration(to: $0), Engine.grace) } ?? self.storeTimeout
                let end = now.advanced(by: min(patience, self.storeTimeout))
                return try await self.ask(for: permits, of: stored, until: end)
            }
            self.state.withLock { state in
                state.nextQuestion = nil
                state.answered = now
            }
            return decision
        } catch {
            guard (error as? LockError)?.isPassing == true else { throw error }
            let end = self.engine.now
            self.state.withLock { $0.answered = nil }
            guard let decision = self.decideAlone(on: permits, of: name, at: end) else { throw error }
            self.state.withLock { $0.nextQuestion = end.advanced(by: Self.outagePause) }
            return decision
        }
    }

    private func ask(for permits: Int, of name: Resource, until end: Engine.Instant) async throws -> RateLimitDecision {
        let (store, limit, engine) = (self.store, self.limit, self.engine)
        let reply = await engine.call(for: engine.identifiers.requestID(), until: end) {
            do {
                // Permits that a request takes after its caller has left would be lost. The wait ends slightly before the
                // caller leaves, so that the caller learns the reason.
                let patience = engine.now.duration(to: end) * 0.9
                try await (store as? any ConnectingStore)?.awaitConnection(within: patience)
                return Result<RateLimitDecision, any Error>.success(
                    try await store.takePermits(permits, of: name, within: limit)
                )
            } catch {
                return .failure(error)
            }
        } late: { _ in
        }
        if let reply { return try reply.get() }
        guard engine.isRunning else { throw engine.stoppedError }
        throw LockError(.storeUnavailable, "the store did not answer a request for permits of \(self.resource) in time")
    }

    // MARK: - Outages

    /// How to decide on a request.
    private enum Way {
        /// By a call of the store.
        case direct
        /// By a call of the store with a time limit.
        case limited
        /// Without the store.
        case alone
    }

    /// Returns how to decide on a request.
    ///
    /// During an outage, one request at a time asks the store, and the others need not wait for it.
    private func way(at now: Engine.Instant) -> Way {
        self.state.withLock { state in
            if let answered = state.answered, answered.duration(to: now) < Self.freshness { return .direct }
            guard let next = state.nextQuestion else { return .limited }
            guard now >= next else { return .alone }
            state.nextQuestion = now.advanced(by: self.storeTimeout + Self.outagePause)
            return .limited
        }
    }

    /// Decides on a request without the store, or returns `nil` if the policy does not permit it.
    private func decideAlone(on permits: Int, of name: Resource, at now: Engine.Instant) -> RateLimitDecision? {
        switch self.outagePolicy {
        case .fail: return nil
        case .allow: return self.limit.take(permits, at: .zero, arrival: nil).decision
        case .limitLocally:
            guard let share = self.share else { return nil }
            let time = self.engine.timestamp(now)
            return self.state.withLock { $0.local.take(permits, of: name, within: share, at: time) }
        }
    }
}

extension LockService {
    /// Creates a rate limiter of which all permits of a period can be taken at once.
    ///
    /// ```swift
    /// let limiter = try locks.rateLimiter("api", 100, per: .seconds(60))
    /// ```
    ///
    /// - Parameters:
    ///   - resource: The name, the same in all processes.
    ///   - count: The number of permits that become free in each period, one by one.
    ///   - period: The period.
    /// - Returns: The limiter. ``RateLimiter/init(_:limit:on:duringOutages:storeTimeout:)`` has further settings.
    /// - Throws: ``LockError`` if a number is out of range, or the store keeps no rate limits.
    public func rateLimiter(_ resource: Resource, _ count: Int, per period: Duration) throws(LockError) -> RateLimiter {
        try RateLimiter(resource, limit: RateLimit(count, per: period, burst: max(count, 1) - 1), on: self)
    }
}
