// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// A lock service behind a circuit breaker.
///
/// While it is down, loads fail at once instead of waiting for a timeout.
final class LocksWithBreaker: Sendable {
    /// The last request that the store has refused, which does not open the breaker.
    private struct Refusal {
        let error: LockError
        let countsUntil: Int64
    }

    /// How long a load waits for a response.
    ///
    /// Does not limit the wait for a lock that another owner has.
    let limit: Duration
    let locks: LockService
    private let clock: CacheClock
    private let gate: ServiceWithBreaker
    private let refusal = Mutex<Refusal?>(nil)

    /// Creates the breaker of a lock service.
    ///
    /// - Parameters:
    ///   - locks: The lock service.
    ///   - host: Clock, timers and tasks of the cache service.
    ///   - limit: How long a load waits for a response. The call itself may take longer, because a lock that was
    ///     acquired late has to be released.
    init(_ locks: LockService, host: ServiceWithBreaker.Host, limit: Duration) {
        self.locks = locks
        self.limit = limit
        self.clock = host.clock
        self.gate = ServiceWithBreaker(
            host,
            isOutage: Self.isOutage,
            rejection: {
                LockError(
                    .storeUnavailable,
                    "the lock store is not used for a moment, because it or the shared tier did not respond"
                )
            }
        )
    }

    /// The state of the circuit breaker.
    var circuit: CircuitState { self.gate.circuit }

    /// The error that has opened the breaker; `nil` while it is closed.
    var outage: (any Error)? { self.gate.outage }

    /// Why loads and writes get no locks; `nil` if they do.
    var error: (any Error)? {
        guard let refusal = self.refusal.withLock({ $0 }), self.clock.now < refusal.countsUntil else {
            return self.gate.outage
        }
        return refusal.error
    }

    /// Tries the store while the breaker is open, so that the first loads after an outage get their locks.
    func watch() async {
        await self.gate.watch {
            _ = try await self.gate.callDirectly(by: nil) { try await self.locks.status(of: LockService.probeResource) }
        }
    }

    /// Measures the steps of the locks.
    var profiler: TimeProfiler { self.locks.profiler }

    /// Whether fencing tokens grow over restarts of this process.
    var hasLastingTokens: Bool { self.locks.capabilities.scope != .process }

    /// Whether the store can be asked for its time.
    var hasClock: Bool { self.hasLastingTokens && (self.locks.store is any JobStore || self.timestamps != nil) }

    private var timestamps: (any TimestampingStore)? { self.locks.store as? any TimestampingStore }

    /// Reads the clock of the store, in microseconds since 1970; `nil` if that is the clock of this host.
    ///
    /// - Throws: `LockError`, or `CancellationError`.
    func time() async throws -> UInt64? {
        try await self.gate.request(by: nil, within: self.limit) {
            if let store = self.timestamps { return try await store.timestamp() }
            let time = try await (self.locks.store as? any JobStore)?.timeOfDay()
            return time.map { UInt64(clamping: $0.nanoseconds / 1000) }
        }
    }

    /// Returns a number above those of all earlier holders of a lock, and below those of later ones.
    ///
    /// It is the time of the store, unless that has only counters; `nil` for locks that end with this process.
    ///
    /// - Throws: `LockError`, or `CancellationError`.
    func rank(of lease: Lease) async throws -> UInt64? {
        guard self.hasLastingTokens else { return nil }
        guard self.timestamps != nil else { return lease.fencingToken.rawValue }
        let time = try await self.time()
        // A holder that was paused may have read the clock after its successor.
        try lease.checkValid()
        return time
    }

    /// Acquires a lock if it is free.
    ///
    /// - Parameters:
    ///   - resource: The resource.
    ///   - mode: The lock mode.
    ///   - options: The lease and the label.
    ///   - budget: The timeout budget of the load; `nil` for other callers, who wait for the response. A lock that is
    ///     acquired after the load has stopped waiting is released.
    /// - Returns: The lock; `nil` if another owner has it.
    /// - Throws: `LockError`, or `CancellationError`.
    func tryAcquire(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        options: LockOptions,
        by budget: TimeoutBudget? = nil
    ) async throws -> Lease? {
        try await self.gate.request(by: budget, within: self.limit) {
            do {
                return try await self.locks.tryAcquire(resource, mode: mode, options: options)
            } catch let error as LockError where error.code == .storeRefused || error.code == .storeCorrupted {
                let refusal = Refusal(error: error, countsUntil: self.clock.now.after(TierWithBreaker.errorTTL))
                self.refusal.withLock { $0 = refusal }
                throw error
            }
        } late: {
            _ = await $0?.release()
        }
    }

    /// Waits for a lock that another owner has, whatever the state of the breaker.
    ///
    /// Call ``tryAcquire(_:mode:options:by:)`` first, which shows within one timeout whether the service responds. A waiting
    /// request would outlast an outage of seconds.
    ///
    /// - Throws: `LockError`, or `CancellationError`.
    func wait(for resource: Resource, options: LockOptions) async throws -> Lease {
        try await self.gate.callDirectly(by: nil) { try await self.locks.acquire(resource, options: options) }
    }

    /// Asks the holder of a lock to release it soon.
    ///
    /// - Throws: `LockError`, or `CancellationError`.
    func revoke(_ resource: Resource) async throws {
        _ = try await self.gate.request(by: nil, within: self.limit) { try await self.locks.revoke(resource) }
    }

    /// Returns the holders and waiters of a lock.
    ///
    /// - Throws: `LockError`, or `CancellationError`.
    func status(of resource: Resource, by budget: TimeoutBudget? = nil) async throws -> ResourceStatus {
        try await self.gate.request(by: budget, within: self.limit) { try await self.locks.status(of: resource) }
    }

    /// Whether an error means that the lock service is down.
    @Sendable
    private static func isOutage(_ error: any Error) -> Bool {
        guard let code = (error as? LockError)?.code else { return false }
        return code == .storeUnavailable || code == .notRunning
    }
}
