// SPDX-License-Identifier: Apache-2.0

public import Holdfast
package import HoldfastCore
import HoldfastSystem
import Synchronization

#if ServiceLifecycle
public import ServiceLifecycle
#endif

/// Locks, caches and jobs as one service, which starts them together and stops them in the right order.
///
/// ```swift
/// let holdfast = try HoldfastService(url: "redis://localhost")  // with `import HoldfastKit`
/// try await holdfast.start()
/// try await holdfast.locks.withLock("nightly") { _ in try await report() }
/// await holdfast.shutDown()
/// ```
///
/// A service runs once, in one of three ways: during the closure of ``withHoldfast(_:_:)``, in a task of yours with
/// ``run()``, or between ``start()`` and ``shutDown()``. Without a logger, it writes failures to standard error.
public final class HoldfastService: Sendable {
    private enum Phase {
        case idle, running, ended
    }

    private struct State {
        var phase = Phase.idle
        var failure: (any Error)?
        /// Whether the store has answered or was down, after which its refusals are outages.
        var hasStarted = false
        var endedParts = 0
        /// Those who wait for the end.
        var waiting: [Wakeup] = []
    }

    /// How long cancelled work has to end and to release its locks, and a store that refuses has to end the service.
    private static let gracePeriod: Duration = .seconds(1)

    /// The locks.
    public let locks: LockService
    /// The caches.
    public let caches: CacheService
    /// The lock service of ``caches``.
    private let cacheLocks: LockService
    /// The store of the tier, if it is not that of the locks, which then do not find its refusal.
    private let secondStore: SecondStore?
    let jobs: ServiceJobs
    private let stopRequest = Wakeup()
    private let state = Mutex(State())

    /// The clock of leases, lifetimes and schedules.
    package var clock: any LeaseClock { self.caches.clock.sleeper }
    /// The clock of a test, if the service has one.
    private var testClock: (any TestClock)? { self.caches.clock.sleeper as? any TestClock }

    /// Joins two services that are not running yet, for any store and any tier.
    ///
    /// - Parameters:
    ///   - locks: The lock service.
    ///   - caches: The cache service, usually created with the same lock service.
    public convenience init(locks: LockService, caches: CacheService) {
        self.init(locks: locks, caches: caches, cacheLocks: locks)
    }

    /// Joins services whose caches may have a lock service of their own, which accepts more servers.
    ///
    /// If only `locks` is refused by the store, its calls throw the reason and the caches go on.
    package init(
        locks: LockService,
        caches: CacheService,
        cacheLocks: LockService,
        secondLocks: LockService? = nil,
        logsFailures: Bool = true
    ) {
        self.secondStore = secondLocks.map { SecondStore($0, of: locks) }
        self.jobs = ServiceJobs(schedules: locks.schedules)
        self.locks = locks
        self.caches = caches
        self.cacheLocks = cacheLocks
        caches.runBeside(locks)
        locks.logFailures(logsFailures ? .all : .off)
        secondLocks?.logFailures(logsFailures ? .all : .off)
        caches.logsFailures.store(logsFailures && caches.observer?.logSink == nil, ordering: .relaxed)
    }

    /// The error that has ended the service, such as a journal that cannot be opened; otherwise `nil`.
    public var failure: (any Error)? { self.state.withLock { $0.failure } }

    /// Runs locks and caches in the current task.
    ///
    /// After ``shutDown()``, or a graceful shutdown of its service group, the function stops the jobs, drains the
    /// caches, stops the locks and returns. When its task is cancelled, it does not drain. Either way it waits for loaders and writers
    /// that ignore their cancellation.
    ///
    /// - Throws: `LockError` when the store refuses the start as in ``start()``, or when the
    ///   service has run before; ``CacheError`` when a journal cannot be opened.
    public func run() async throws {
        guard self.begin() else { throw LockError(.invalidArgument, "a HoldfastService can run only once") }
        async let _: Void = self.finishStart()
        try await runService(self.work) { self.stopRequest.wake(.stopped) }
    }

    /// Runs locks and caches in a task of the service, until ``shutDown()``.
    ///
    /// The function returns when the store has answered, or when it has not within its timeout: a store that is down
    /// is tried again later. From then on no reply of the store ends the service: a refusal is logged, fails the calls
    /// and is waited out. Calling the function for a running service starts nothing.
    ///
    /// - Throws: `LockError` when the store refuses this program, for example because of a wrong password, or when the
    ///   service was shut down. It does not run then.
    public func start() async throws {
        self.launch()
        await self.finishStart()
        guard self.hasEnded || self.failure != nil else { return }
        await self.shutDown()
        throw self.failure ?? LockError(.notRunning, "the HoldfastService was shut down, and cannot start again")
    }

    /// Stops the service, and waits until it has stopped, even if the current task is cancelled.
    ///
    /// First each run in progress has its grace period, also one of `runScheduled`. Then schedules and elections are cancelled, and have at least half of
    /// ``CacheServiceConfiguration/drainTimeout`` to end and to record that. Then loads, writes, removals and messages of
    /// the caches have that whole timeout. Then the locks stop, which cancels work that still holds one. What is
    /// cancelled has one more second to end and to release its locks. Call the function any number of times.
    public func shutDown() async {
        // A service that never ran stops its parts too, so that their callers do not wait for a start.
        self.launch()
        self.jobs.stop()
        self.stopRequest.wake(.stopped)
        _ = await self.endEvent().waitUncancelled()
    }

    /// Records a profile of the locks and the caches; see ``CacheService/profile(for:)``.
    ///
    /// - Parameter duration: How long to record time and network, 0 to 1 h.
    /// - Returns: The profile.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` for another duration, or
    ///   `CancellationError`.
    public func profile(for duration: Duration) async throws -> ServiceProfile {
        try await self.caches.profile(for: duration, including: self.locks)
    }

    /// Returns an event that is woken when the service has ended.
    fileprivate func endEvent() -> Wakeup {
        let event = Wakeup()
        let hasEnded = self.state.withLock { state in
            if state.phase != .ended { state.waiting.append(event) }
            return state.phase == .ended
        }
        if hasEnded { event.wake(.stopped) }
        return event
    }

    private var hasEnded: Bool { self.state.withLock { $0.phase == .ended } }

    private func begin() -> Bool {
        self.state.withLock { state in
            guard state.phase == .idle else { return false }
            state.phase = .running
            self.jobs.begin()
            return true
        }
    }

    /// Starts the work in a task that ``shutDown()`` waits for; ``failure`` keeps its error.
    ///
    /// The task is detached, so that it has neither the caller's locks nor its service group.
    private func launch() {
        if self.begin() { Task.detached(executorPreference: self.testClock?.executor) { try? await self.work() } }
    }

    /// Gives the store its one chance to refuse the service.
    private func finishStart() async {
        if let refusal = await self.refusalOfSecondStore() { _ = self.refuseStart(refusal) }
        let failure = await self.firstFailure()
        if failure?.isPassing != true {
            // The parts find a refusal themselves, and only they know whether it ends them.
            await self.waitBriefly {
                let haveTried = self.jobs.haveTried && self.caches.responder?.isStarting != true
                return self.hasEnded || self.failure != nil || failure == nil && haveTried
            }
        }
        self.state.withLock { $0.hasStarted = true }
    }

    /// Makes an error of the store the failure of the service, unless the start is over; returns whether it is.
    @Sendable private func failStart(_ error: any Error) -> Bool {
        self.state.withLock { state in
            if !state.hasStarted { state.failure = state.failure ?? error }
            return !state.hasStarted
        }
    }

    /// Ends the service for a job or a tier that its store refuses, unless the start is over; returns whether it does.
    @Sendable private func refuseStart(_ error: any Error) -> Bool {
        guard self.failStart(error) else { return false }
        self.fail(error)
        return true
    }

    /// Reads from the store, and returns the error.
    private func firstFailure() async -> LockError? {
        guard !self.hasEnded else { return nil }
        do {
            _ = try await self.cacheLocks.status(of: LockService.probeResource)
            return nil
        } catch {
            return error as? LockError ?? LockError(.storeRefused, "\(error)")
        }
    }

    /// Reads from the tier of a second URL, and returns the error unless it is an outage.
    private func refusalOfSecondStore() async -> LockError? {
        guard self.secondStore != nil, !self.hasEnded, self.state.withLock({ !$0.hasStarted }) else { return nil }
        do {
            try await self.caches.sharedTier?.checkAccess()
            return nil
        } catch {
            guard let error = error as? CacheError, error.code == .tierRefused else { return nil }
            return LockError(
                .storeRefused,
                "the store of the caches refuses this program: \(error.message)",
                underlying: error
            )
        }
    }

    private func work() async throws {
        var parts: [@Sendable () async throws -> Void] = [
            { try await self.caches.work() }, { try await self.cacheLocks.runUntilStopped(endingIf: self.failStart) },
            { await self.jobs.run(endingIf: self.refuseStart) },
        ]
        // Each call of these locks throws the error that has ended them.
        if self.locks !== self.cacheLocks {
            parts.append { try? await self.locks.runUntilStopped { _ in !self.state.withLock { $0.hasStarted } } }
        }
        if let secondStore = self.secondStore { parts.append(secondStore.run) }
        let cachesStopped = Wakeup()
        await withDiscardingTaskGroup { group in
            for part in parts { group.addTask { await self.run(part) } }
            group.addTask {
                _ = await self.caches.stopped.wait()
                cachesStopped.wake(.stopped)
                self.stopRequest.wake(.stopped)
            }
            _ = await self.stopRequest.wait()
            self.caches.noteShutdown()
            await self.stopJobs()
            await self.drainCaches(until: cachesStopped)
            let checks = [self.locks, self.cacheLocks].map { $0.releaseCheck() }
            self.locks.stop()
            self.cacheLocks.stop()
            self.secondStore?.stop()
            await self.waitBriefly {
                self.state.withLock { $0.endedParts == parts.count } && checks.allSatisfy { $0() }
            }
            self.end()
        }
        if let failure = self.failure { throw failure }
    }

    private func stopJobs() async {
        self.jobs.stop()
        let drainTimeout = self.caches.configuration.drainTimeout
        if self.testClock?.advancesByItself == false {
            // The time of a grace period may never pass.
            await self.waitBriefly { self.jobs.hasEnded }
            self.locks.schedules.endGracePeriods()
        }
        // With the defaults, the whole shutdown thus stays below the 30 s that Kubernetes gives it.
        let limit = max(drainTimeout, self.locks.schedules.longestGracePeriod + drainTimeout / 2)
        await self.waitBriefly(for: limit) { self.jobs.hasEnded }
    }

    private func drainCaches(until stopped: Wakeup) async {
        self.caches.shutDown()
        if self.testClock?.advancesByItself == false {
            // The time of the drain may never pass.
            let end = ContinuousClock.now.advanced(
                by: min(self.caches.configuration.drainTimeout, Self.gracePeriod * 2)
            )
            guard await stopped.wait(until: end, on: ContinuousClock()) == .timer else { return }
            self.caches.abortRequest.wake(.stopped)
        }
        _ = await stopped.wait()
    }

    /// Runs one of the parts; its error ends all of them.
    private func run(_ part: () async throws -> Void) async {
        do { try await part() } catch {
            self.locks.log?.log("the service ends", at: .error, fields: [LockNames.error: ErrorText.forLog(error)])
            self.fail(error)
            // Also if the caches could not even start.
            self.caches.stopped.wake(.stopped)
        }
        self.state.withLock { $0.endedParts += 1 }
    }

    private func fail(_ error: any Error) {
        self.state.withLock { $0.failure = $0.failure ?? error }
        self.caches.responder?.noteEnd(by: error)
        self.stopRequest.wake(.stopped)
    }

    private func end() {
        let waiting = self.state.withLock { state in
            state.phase = .ended
            defer { state.waiting = [] }
            return state.waiting
        }
        for event in waiting { event.wake(.stopped) }
    }

    /// Waits until a condition holds, some time is over, or the task is cancelled.
    ///
    /// It is real time, unless that of a simulation passes.
    private func waitBriefly(for limit: Duration = HoldfastService.gracePeriod, until isOver: () -> Bool) async {
        let clock: any LeaseClock = self.testClock.flatMap { $0.advancesByItself ? $0 : nil } ?? ContinuousClock()
        let end = clock.now + limit
        while !isOver(), clock.now < end {
            guard (try? await clock.sleep(until: clock.now + .milliseconds(2), tolerance: nil)) != nil else { return }
        }
    }
}

#if ServiceLifecycle
/// List the service after what its jobs use and before what uses it, because a group stops them in reverse order.
extension HoldfastService: Service {}
#endif

/// Runs locks and caches during a closure.
///
/// However the closure ends, ``HoldfastService/shutDown()`` follows. If the task is cancelled, the closure can still
/// release its locks, and other processes learn of its changes. A ``HoldfastService/failure`` cancels the closure.
///
/// - Parameters:
///   - service: A service that is not running yet.
///   - body: The work. It runs in a child task, in the caller's isolation.
/// - Returns: The result of the work.
/// - Throws: The error of ``HoldfastService/start()``, of the work, or the ``HoldfastService/failure`` of the service.
public func withHoldfast<Result>(
    _ service: HoldfastService,
    _ body: (HoldfastService) async throws -> Result
) async throws -> Result {
    try await service.start()
    let result: Result
    do {
        result = try await lend {
            try await body(service)
        } to: { work in
            try await withThrowingTaskGroup(of: Bool.self) { group in
                // Each task returns whether it is the work.
                group.addTask {
                    try await work.run()
                    return true
                }
                group.addTask {
                    _ = await service.endEvent().wait()
                    if let failure = service.failure { throw failure }
                    return false
                }
                defer { group.cancelAll() }
                while try await group.next() == false {}
            }
        }
    } catch {
        // After a failure, the error of the work only says that the service has stopped.
        let cause = service.failure ?? error
        service.caches.responder?.noteEnd(by: cause)
        await service.shutDown()
        throw cause
    }
    await service.shutDown()
    if let failure = service.failure { throw failure }
    return result
}
