// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Calls of a service that may be down: behind a circuit breaker, and with a time limit for loads.
final class ServiceWithBreaker: Sendable {
    /// The parts of the cache service that calls need.
    struct Host: Sendable {
        let clock: CacheClock
        let timers: CacheTimers
        /// Runs a closure in a task of the cache service, which may begin on this thread.
        let launch: @Sendable (@escaping ServiceTasks.Job) -> Void
    }

    /// How long a load waits for a call that tries the service, in nanoseconds.
    ///
    /// The call itself continues.
    private static let trialWait: Int64 = 20_000_000
    /// The longest pause of the breaker, in nanoseconds.
    ///
    /// Short, because calls that try the service cost little.
    private static let longestPause: Int64 = 1_000_000_000
    /// How often a service that is down is tried without a caller.
    static let probeInterval: Duration = .seconds(1)

    private let host: Host
    /// Woken when the breaker opens.
    private let opened = Wakeup()
    private let lastOutage = Mutex<(any Error)?>(nil)
    private let breaker = Mutex(CircuitBreaker(longestPause: ServiceWithBreaker.longestPause))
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

    /// The error that has opened the breaker; `nil` while it is closed.
    var outage: (any Error)? { self.circuit == .closed ? nil : self.lastOutage.withLock { $0 } }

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
    func request<Answer: Sendable>(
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
            return try await self.callDetached(by: budget, within: limit, isTrial: true, call: call, late: late)
        case .passes:
            guard limit != nil else { return try await self.callDirectly(by: budget, call: call) }
            return try await self.callDetached(by: budget, within: limit, isTrial: false, call: call, late: late)
        }
    }

    /// Calls the service while the breaker is open, so that its return is noticed without a caller.
    ///
    /// - Parameter probe: Makes a call, whose error the breaker records.
    func watch(probe: () async throws -> Void) async {
        while await !self.opened.wait().contains(.cancelled) {
            while (try? await self.host.clock.sleep(for: Self.probeInterval)) != nil, self.circuit != .closed {
                try? await probe()
            }
            self.lastOutage.withLock { if self.circuit == .closed { $0 = nil } }
        }
    }

    /// Makes a call in the task of the caller.
    func callDirectly<Answer: Sendable>(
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
        let (now, isOutage) = (self.host.clock.now, self.isOutage(error))
        if isOutage { budget?.failed(at: now, since: start) }
        if self.breaker.withLock({ $0.record(error, isOutage: isOutage, at: now, since: start) }) {
            self.lastOutage.withLock { $0 = error }
            self.opened.wake(.signal)
            self.onOutage(error)
        }
    }

    /// Makes a call in a task of its own, so that the caller can stop waiting before the call ends.
    ///
    /// A response after the limit does not close the breaker, or an overloaded service would get more calls with each one.
    private func callDetached<Answer: Sendable>(
        by budget: TimeoutBudget,
        within limit: Duration?,
        isTrial: Bool,
        call: @escaping @Sendable () async throws -> Answer,
        late: @escaping @Sendable (Answer) async -> Void
    ) async throws -> Answer {
        let (reply, ended, work) = (CallReply<Result<Answer, any Error>>(), Wakeup(), GuardedWork())
        let (start, timers) = (self.host.clock.now, self.host.timers)
        let limit = limit?.nanoseconds ?? .max
        self.host.launch {
            do {
                try await work.run {
                    let answer = try await call()
                    let isAwaited = reply.put(.success(answer))
                    if isAwaited || self.host.clock.now - start < limit {
                        self.succeeded()
                    } else if isTrial {
                        self.recordFailure(self.rejection(), budget: nil, since: start)
                    }
                    if !isAwaited { await late(answer) }
                }
            } catch {
                self.recordFailure(error, budget: budget, since: start)
                _ = reply.put(.failure(error))
            }
            ended.wake(.finished)
        }
        let wait = isTrial ? Self.trialWait : limit
        var reasons = await timers.wait(for: ended, until: start.after(nanoseconds: wait))
        if reasons == .timer, (self.host.clock.now - start) / 2 > wait {
            // The process was suspended meanwhile, so a response may have arrived that nobody has read yet.
            reasons = await timers.wait(for: ended, until: self.host.clock.now.after(nanoseconds: wait))
        }
        if let result = reply.take() { return try result.get() }
        if reasons.contains(.cancelled) {
            work.cancel()
            throw CancellationError()
        }
        let error = self.rejection()
        if !isTrial { self.recordFailure(error, budget: budget, since: start) }
        throw error
    }
}

/// The timeout budget of one load for the tier and the lock service together.
///
/// After the first slow failure the load continues without both, so that an outage costs it one timeout.
final class TimeoutBudget: Sendable {
    private let end = Atomic(Int64.max)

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
