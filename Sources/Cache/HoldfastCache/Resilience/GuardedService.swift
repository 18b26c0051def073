// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

#if Tracing
import Tracing
#endif

/// Calls of a service that may be down: behind a circuit breaker, and with a time limit for loads.
final class GuardedService: Sendable {
    /// The parts of the cache service that calls need.
    struct Host: Sendable {
        let clock: CacheClock
        let timers: CacheTimers
        /// Runs a closure in a task of the cache service.
        let launch: @Sendable (@escaping CacheService.Job) -> Void
    }

    /// How long a load waits for a call that tries the service, in nanoseconds.
    ///
    /// The call itself continues.
    private static let trialWait: Int64 = 20_000_000
    /// The longest pause of the breaker, in nanoseconds.
    ///
    /// Short, because calls that try the service cost little.
    private static let longestPause: Int64 = 1_000_000_000

    private let host: Host
    private let breaker = Mutex(CircuitBreaker(longestPause: GuardedService.longestPause))
    private let isOutage: @Sendable (any Error) -> Bool
    private let rejection: @Sendable () -> any Error
    /// Called when the breaker opens.
    private let onOutage: @Sendable (any Error) -> Void

    /// Creates the breaker of a service.
    ///
    /// - Parameters:
    ///   - host: Clock, timers and tasks of the cache service.
    ///   - isOutage: Whether an error means that the service is down.
    ///   - rejection: The error of calls that are not made, or not waited for.
    ///   - onOutage: Called when the breaker opens.
    init(
        _ host: Host,
        isOutage: @escaping @Sendable (any Error) -> Bool,
        rejection: @escaping @Sendable () -> any Error,
        onOutage: @escaping @Sendable (any Error) -> Void = { _ in }
    ) {
        self.host = host
        self.isOutage = isOutage
        self.rejection = rejection
        self.onOutage = onOutage
    }

    /// The state of the circuit breaker.
    var circuit: CircuitState { self.breaker.withLock { $0.state } }

    /// Whether a call would be rejected now.
    var isDown: Bool { self.breaker.withLock { $0.phase != .closed && $0.refuses(at: self.host.clock.now) } }

    /// Records a response to a call that did not pass the breaker.
    func succeeded() { self.breaker.withLock { $0.succeeded(at: self.host.clock.now) } }

    /// Makes a call, unless the breaker is open.
    ///
    /// - Parameters:
    ///   - budget: The timeout budget of the load; `nil` for callers that need the response.
    ///   - limit: How long a load waits; `nil` for as long as the call takes.
    ///   - call: The call. It continues when the load stops waiting.
    ///   - late: Handles a response that comes too late.
    /// - Returns: The response.
    /// - Throws: The error of the call, the rejection, or `CancellationError`.
    func ask<Answer: Sendable>(
        by budget: TimeoutBudget?,
        within limit: Duration? = nil,
        _ call: @escaping @Sendable () async throws -> Answer,
        late: @escaping @Sendable (Answer) async -> Void = { _ in }
    ) async throws -> Answer {
        guard let budget else {
            guard self.breaker.withLock({ $0.admits(at: self.host.clock.now) }) else { throw self.rejection() }
            return try await self.callDirectly(by: nil, call: call)
        }
        if let silentSince = budget.silentSince {
            // Both services are often on one server. The next load must not wait to find that out.
            self.breaker.withLock { $0.probeNext(since: silentSince) }
            throw self.rejection()
        }
        switch self.breaker.withLock({ $0.admission(at: self.host.clock.now) }) {
        case .refused: throw self.rejection()
        case .tries:
            return try await self.callDetached(
                by: budget,
                within: Self.trialWait,
                isTrial: true,
                call: call,
                late: late
            )
        case .passes:
            guard let limit else { return try await self.callDirectly(by: budget, call: call) }
            return try await self.callDetached(
                by: budget,
                within: limit.nanoseconds,
                isTrial: false,
                call: call,
                late: late
            )
        }
    }

    /// Makes a call without a time limit.
    ///
    /// When the load is cancelled, it does not wait for the end of the call.
    ///
    /// - Parameters:
    ///   - budget: The timeout budget of the load; `nil` for other callers, who wait for the end.
    ///   - call: The call.
    ///   - late: Handles a response that comes too late.
    /// - Returns: The response.
    /// - Throws: The error of the call, or `CancellationError`.
    func wait<Answer: Sendable>(
        by budget: TimeoutBudget?,
        _ call: @escaping @Sendable () async throws -> Answer,
        late: @escaping @Sendable (Answer) async -> Void
    ) async throws -> Answer {
        guard let budget else { return try await self.callDirectly(by: nil, call: call) }
        return try await self.callDetached(by: budget, within: nil, isTrial: false, call: call, late: late)
    }

    /// Makes a call in the task of the caller.
    private func callDirectly<Answer: Sendable>(
        by budget: TimeoutBudget?,
        call: @Sendable () async throws -> Answer
    ) async throws -> Answer {
        let start = self.host.clock.now
        do {
            let answer = try await call()
            self.breaker.withLock { $0.succeeded(at: self.host.clock.now) }
            return answer
        } catch {
            self.recordFailure(error, budget: budget, since: start)
            throw error
        }
    }

    /// Records an error of a call.
    private func recordFailure(_ error: any Error, budget: TimeoutBudget?, since start: Int64) {
        let now = self.host.clock.now
        if error is CancellationError {
            self.breaker.withLock { $0.withdrew(at: now) }
        } else if self.isOutage(error) {
            budget?.failed(at: now, since: start)
            if self.breaker.withLock({ $0.failed(at: now, after: now - start) }) { self.onOutage(error) }
        } else {
            // The service responded, although with an error.
            self.breaker.withLock { $0.succeeded(at: now) }
        }
    }

    /// Makes a call in a task of its own, so that the caller can stop waiting before the call ends.
    private func callDetached<Answer: Sendable>(
        by budget: TimeoutBudget,
        within limit: Int64?,
        isTrial: Bool,
        call: @escaping @Sendable () async throws -> Answer,
        late: @escaping @Sendable (Answer) async -> Void
    ) async throws -> Answer {
        let detached = DetachedCall<Answer>()
        let start = self.host.clock.now
        self.host.launch {
            await detached.run {
                try await self.callDirectly(by: budget, call: call)
            } late: {
                await late($0)
            }
        }
        let giveUp = { @Sendable in
            let error = self.rejection()
            guard detached.end(.failure(error)), !isTrial else { return }
            self.recordFailure(error, budget: budget, since: start)
        }
        let alarm = limit.map { limit in
            let due = start.after(nanoseconds: limit)
            return self.host.timers.schedule(at: due) {
                let now = self.host.clock.now
                // The process was suspended meanwhile, so a response may have arrived that nobody has read yet.
                guard now > due.after(nanoseconds: limit) else { return giveUp() }
                _ = self.host.timers.schedule(at: now.after(nanoseconds: limit), giveUp)
            }
        }
        defer { if let alarm { self.host.timers.cancel(alarm) } }
        return try await detached.answer()
    }
}

/// A call in a task of its own, and the caller that waits for it.
private final class DetachedCall<Answer: Sendable>: Sendable {
    private enum State {
        case inFlight
        case ended(Result<Answer, any Error>)
        /// The caller has stopped waiting.
        case left
    }

    private let state = Mutex(State.inFlight)
    private let ended = Wakeup()
    private let stop = Wakeup()

    /// Makes the call.
    ///
    /// Cancels it when the caller is cancelled.
    ///
    /// - Parameters:
    ///   - call: The call.
    ///   - late: Handles a response that comes too late.
    func run(
        _ call: @escaping @Sendable () async throws -> Answer,
        late: @escaping @Sendable (Answer) async -> Void
    ) async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                do {
                    let answer = try await call()
                    if !self.end(.success(answer)) { await late(answer) }
                } catch {
                    self.end(.failure(error))
                }
                self.stop.wake(.finished)
            }
            _ = await self.stop.wait()
            group.cancelAll()
        }
    }

    /// Records the result.
    ///
    /// Only the first call has an effect.
    ///
    /// - Returns: Whether this was the first call and the caller still waits.
    @discardableResult
    func end(_ result: Result<Answer, any Error>) -> Bool {
        let isFirst = self.state.withLock { state in
            guard case .inFlight = state else { return false }
            state = .ended(result)
            return true
        }
        if isFirst { self.ended.wake(.finished) }
        return isFirst
    }

    /// Waits for the result.
    ///
    /// - Throws: The error of the call, or `CancellationError`; the call is cancelled then.
    func answer() async throws -> Answer {
        _ = await self.ended.wait()
        let result = self.state.withLock { state -> Result<Answer, any Error>? in
            defer { state = .left }
            guard case .ended(let result) = state else { return nil }
            return result
        }
        guard let result else {
            self.stop.wake(.stopped)
            throw CancellationError()
        }
        return try result.get()
    }
}

extension CacheService {
    /// Returns a job that runs in another task with the tracing context of this one.
    static func inContext(_ job: @escaping Job) -> Job {
        #if Tracing
        let context = ServiceContext.current
        return { await ServiceContext.$current.withValue(context) { await job() } }
        #else
        return job
        #endif
    }
}

/// The timeout budget of one load for the tier and the lock service together.
///
/// After the first slow failure the load continues without both, so that an outage costs it one timeout.
final class TimeoutBudget: Sendable {
    private let end = Atomic(Int64.max)

    init() {}

    /// When the call began that did not get a response; `nil` while all services respond.
    var silentSince: Int64? {
        let time = self.end.load(ordering: .relaxed)
        return time == .max ? nil : time
    }

    /// Records a failed call.
    ///
    /// - Parameters:
    ///   - now: The current time. Fast failures do not use up the budget.
    ///   - start: When the call began.
    func failed(at now: Int64, since start: Int64) {
        if now - start >= CircuitBreaker.silence { self.end.store(start, ordering: .relaxed) }
    }
}
