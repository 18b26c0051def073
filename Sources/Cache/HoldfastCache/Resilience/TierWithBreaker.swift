// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// A shared tier behind a circuit breaker.
///
/// While it is down, calls fail at once.
final class TierWithBreaker: Sendable {
    /// The last errors.
    private struct Errors {
        /// That of a tier that is down, which counts while the breaker is open.
        var outage: (any Error)?
        /// A refusal, or the outage of one of several servers, and until when it counts.
        var other: (error: any Error, until: Int64)?
    }

    /// How long an error counts that does not open the breaker.
    static let errorTTL: Duration = .seconds(10)

    /// The tier.
    let tier: any CacheTier
    /// What the tier offers.
    let traits: TierTraits
    /// The profiler of the service.
    let profiler: TimeProfiler
    private let clock: CacheClock
    private let retries: RetryPolicy
    /// How long a call is retried, in nanoseconds; one that has timed out is not.
    private let retryTime: Int64
    private let gate: ServiceWithBreaker
    private let errors = Mutex(Errors())
    private let host: ServiceWithBreaker.Host
    private let onOutage: @Sendable (any Error) -> Void
    /// The breakers of single caches; see ``forCache(_:watchedIn:)``.
    private let parts = Mutex<[String: TierWithBreaker]>([:])

    /// Creates the breaker of a tier.
    ///
    /// - Parameters:
    ///   - tier: The tier.
    ///   - host: Clock, timers and tasks of the cache service.
    ///   - retries: How calls are retried.
    ///   - onOutage: Called when the breaker opens.
    init(
        _ tier: any CacheTier,
        host: ServiceWithBreaker.Host,
        retries: RetryPolicy,
        onOutage: @escaping @Sendable (any Error) -> Void
    ) {
        self.tier = tier
        self.traits = tier.traits
        self.profiler = host.timers.profiler
        self.clock = host.clock
        self.host = host
        self.onOutage = onOutage
        self.retries = retries
        self.retryTime = min(retries.within, (tier.timeout ?? .seconds(60)) / 2).nanoseconds
        let name = tier.name
        self.gate = ServiceWithBreaker(
            host,
            isOutage: { ($0 as? CacheError)?.isTierOutage ?? false },
            rejection: {
                CacheError(
                    .tierUnavailable,
                    "the \(name) tier is not used for a moment, because it or the lock service did not respond"
                )
            },
            onOutage: onOutage
        )
    }

    /// Returns the breaker for a new cache, which is its own where the outage of one cache says nothing about the others.
    func forCache(_ namespace: String, watchedIn tasks: ServiceTasks) -> TierWithBreaker {
        guard self.traits.servers.contains(where: \.hasNodePerCache) else { return self }
        return self.parts.withLock { parts in
            if let part = parts[namespace] { return part }
            let part = TierWithBreaker(self.tier, host: self.host, retries: self.retries, onOutage: self.onOutage)
            parts[namespace] = part
            tasks.add { [weak part] in await part?.watch { namespace } }
            return part
        }
    }

    /// The name of the tier.
    var name: String { self.tier.name }

    /// How long a call of the tier may take.
    var timeout: Duration { self.tier.timeout ?? CacheLimits.longestWait }

    /// The state of the circuit breaker.
    var circuit: CircuitState { self.gate.circuit }

    /// The same for reports, which show the breaker of any cache that is not closed.
    var worstCircuit: CircuitState { self.withParts.map(\.circuit).first { $0 != .closed } ?? .closed }

    private var withParts: [TierWithBreaker] { [self] + self.parts.withLock { $0.values } }

    /// Whether calls are rejected now, because the tier did not respond a moment ago.
    var isDown: Bool { self.gate.isDown }

    /// Why the tier does not work for some cache; `nil` if it does for all.
    var error: (any Error)? { self.withParts.compactMap(\.ownError).first }

    private var ownError: (any Error)? {
        let errors = self.errors.withLock { $0 }
        if let other = errors.other, self.clock.now < other.until { return other.error }
        guard self.circuit != .closed else { return nil }
        return errors.outage ?? CacheError(.tierUnavailable, "the \(self.name) tier does not respond")
    }

    /// Runs the tier, and again after each error.
    func run() async {
        await self.clock.keepRunning(self.tier.run) { error in
            self.errors.withLock { $0.other = (error, self.clock.now.after(Self.errorTTL)) }
        }
    }

    /// Tries the tier while the breaker is open, so that its return is noticed without a caller.
    ///
    /// - Parameter namespace: Returns a namespace to read.
    func watch(_ namespace: () -> String?) async {
        await self.gate.watch {
            guard let namespace = namespace() else { return }
            _ = try await self.probe { try await $0.read([], in: namespace) }
        }
    }

    /// Calls the tier once whatever the state of the breaker, which closes after a response.
    ///
    /// For work in the background: no caller waits for it, and it does not keep a caller from trying the tier.
    func probe<Answer: Sendable>(_ call: (any CacheTier) async throws -> Answer) async throws -> Answer {
        do {
            let answer = try await call(self.tier)
            self.gate.succeeded()
            return answer
        } catch let error as CacheError {
            self.record(error)
            if !error.isTierOutage { self.gate.succeeded() }
            throw error
        }
    }

    private func record(_ error: CacheError) {
        guard error.code != .invalidArgument, error.code != .conflict else { return }
        let until = self.clock.now.after(Self.errorTTL)
        self.errors.withLock { if error.isTierOutage { $0.outage = error } else { $0.other = (error, until) } }
    }

    /// Calls the tier.
    ///
    /// - Parameters:
    ///   - kind: The kind of call, which decides how it is retried.
    ///   - budget: The timeout budget of the load; `nil` for callers that need the tier.
    ///   - call: The call.
    /// - Returns: The response.
    /// - Throws: The error of the call, or ``CacheError`` with code ``CacheError/Code/tierUnavailable`` when the
    ///   breaker is open.
    func request<Answer: Sendable>(
        _ kind: TierCall,
        by budget: TimeoutBudget? = nil,
        call: @escaping @Sendable (any CacheTier) async throws -> Answer
    ) async throws -> Answer {
        try await self.gate.request(by: budget) {
            do {
                return try await self.callRepeatedly(self.retries.repetitions(of: kind), call: call)
            } catch let error as CacheError {
                self.record(error)
                throw error
            }
        }
    }

    /// Makes a call, and retries it while the tier is unavailable.
    private func callRepeatedly<Answer: Sendable>(
        _ repetitions: Int,
        call: (any CacheTier) async throws -> Answer
    ) async throws -> Answer {
        let end = self.clock.now.after(nanoseconds: self.retryTime)
        return try await RetrySchedule(base: self.retries.shortestPause, cap: self.retries.longestPause).retrying(
            attempts: repetitions + 1,
            immediate: 1,
            while: { ($0 as? CacheError)?.isTierOutage == true && self.clock.now < end && self.circuit == .closed },
            sleep: self.clock.sleep,
            { try await call(self.tier) }
        )
    }
}
