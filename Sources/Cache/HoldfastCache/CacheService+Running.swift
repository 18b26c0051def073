// SPDX-License-Identifier: Apache-2.0

public import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

// The life of a service: its start, its periodic work, and its end.
extension CacheService {
    /// Runs the caches until the task is cancelled.
    ///
    /// Call it once, in a task that you own. When it ends, loads in progress are cancelled and their callers get
    /// ``CacheError/Code/notRunning``. Queued changes of the source stay in the journal, or are lost without one. On a
    /// graceful shutdown (trait `ServiceLifecycle`) and after ``shutDown()`` the service drains first: it accepts no
    /// new loads and queued changes, and gives those in progress ``CacheServiceConfiguration/drainTimeout`` to end.
    ///
    /// No error of a tier or a bus ends the service: they are tried again, and ``failures`` has the reason meanwhile.
    ///
    /// - Throws: ``CacheError`` when it is called twice, or when a journal cannot be opened.
    public func run() async throws {
        try await runService(self.work) { self.stopRequest.wake(.stopped) }
    }

    /// Makes ``run()`` drain and return.
    ///
    /// Returns at once; call it from any task, any number of times.
    public func shutDown() { self.stopRequest.wake(.stopped) }

    /// Runs the service, without regard to a service group.
    package func work() async throws {
        let start = self.clock.now
        self.state.withLock { $0.endOfStart = start.after(self.configuration.startupTimeout) }
        let starting = self.state.withLock { state -> [Wakeup]? in
            guard state.phase == .idle else { return nil }
            state.phase = .running
            self.loadLimits.setOpen(true)
            defer { state.starting = [:] }
            return Array(state.starting.values)
        }
        guard let starting else {
            throw CacheError(.invalidArgument, "run() of a cache service can be called only once")
        }
        for slot in starting { slot.wake(.admitted) }
        self.logWarnings()
        defer { self.releaseCaches() }
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { await self.tasks.run() }
                group.addTask { await self.timers.run() }
                group.addTask { try await self.sweep(from: start) }
                group.addTask {
                    await self.awaitStop()
                    await self.finishUpkeep()
                    await self.responder?.signOff(self)
                }
                group.addTask { _ = await self.abortRequest.wait() }
                group.addTask { try await self.awaitFailure() }
                if let tier = self.tier {
                    group.addTask { try await self.hold { await tier.run() } }
                    group.addTask { await tier.watch { self.caches.first { $0.recovery != nil }?.name } }
                }
                if let locks = self.locks { group.addTask { await locks.watch() } }
                if let bus = self.bus { group.addTask { await self.listen(bus) } }
                if let responder = self.responder { group.addTask { await responder.run(for: self) } }
                defer {
                    self.stop()
                    group.cancelAll()
                }
                try await group.next()
            }
        } catch is CancellationError {
            return
        }
    }

    /// Removes expired entries and sends reports, until the task is cancelled.
    ///
    /// An interval counts from the start of the service or of the last sweep. A clock that a test advances before this
    /// task sleeps therefore still causes a sweep.
    private func sweep(from start: Int64) async throws {
        var nextSweep = start.after(self.configuration.sweepInterval)
        var nextReport = start.after(self.configuration.reportInterval)
        var revalidation = Revalidation(from: start)
        while true {
            let sleeper = self.clock.sleeper
            try await sleeper.sleep(until: sleeper.nextRoutine(at: self.clock.instant(of: nextSweep)), tolerance: nil)
            let now = self.clock.now
            nextSweep = now.after(self.configuration.sweepInterval)
            for cache in self.caches { cache.sweep() }
            revalidation.advance(to: now, in: self)
            self.reportHealth()
            guard now >= nextReport else { continue }
            nextReport = now.after(self.configuration.reportInterval)
            self.observer?.report(self.report())
        }
    }

    /// Runs work that may return early, and then waits until the task is cancelled.
    private func hold(_ work: () async throws -> Void) async throws {
        try await work()
        _ = await Wakeup().wait()
    }

    private func listen(_ bus: BusPort) async {
        await bus.run { update in
            switch update {
            case .messagesLost(let loss): self.messagesWereLost(loss)
            case .echo(let changes, let namespace):
                self.state.withLock { $0.caches[namespace] }?.tierClient?.missed.noteMessage(changes)
            case .changes(_, ReportExchange.namespace): self.responder?.requestWasAnnounced()
            case .changes(let changes, let namespace):
                self.state.withLock { $0.caches[namespace] }?.receive(changes)
            }
        }
    }

    /// Waits for a request to stop, then for writes, removals and messages, and after ``shutDown()`` also for loads.
    private func awaitStop() async {
        let reasons = await self.stopRequest.wait()
        guard !reasons.isDisjoint(with: [.stopped, .finished]) else {
            // The work has failed. What it removed before must not be served by others.
            guard reasons == .failed else { return }
            let end = self.clock.now.after(self.configuration.drainTimeout)
            return await self.deliverChanges(by: end, isLastAttempt: true)
        }
        self.noteShutdown()
        self.state.withLock { state in
            state.phase = .draining
            self.loadLimits.setOpen(false)
        }
        let caches = self.caches
        for cache in caches { cache.source?.beginDrain() }
        let end = self.clock.now.after(self.configuration.drainTimeout)
        if reasons.contains(.stopped) {
            await self.timers.wait(for: self.loadLimits.drained, until: end) { self.loadLimits.taskCount > 0 }
        }
        for cache in caches { await cache.source?.drained(by: end) }
        await self.deliverChanges(by: end, isLastAttempt: !reasons.contains(.stopped))
    }

    /// Waits until the tier has the removals that failed, and the bus all messages.
    private func deliverChanges(by end: Int64, isLastAttempt: Bool) async {
        for cache in self.caches { cache.abandonSearch() }
        await withDiscardingTaskGroup { group in
            for recovery in self.caches.compactMap(\.recovery) {
                group.addTask { await recovery.drained(by: end, isLastAttempt: isLastAttempt) }
            }
        }
        await self.bus?.drained(by: end)
    }

    /// Does for the last writes what would have followed in the background, which a short program never reaches.
    private func finishUpkeep() async {
        guard let tier = self.tier, tier.error == nil, !Task.isCancelled else { return }
        await withDiscardingTaskGroup { group in
            group.addTask { await tier.traits.enforceSizeLimits() }
            for retention in self.caches.compactMap(\.tierClient?.retention) {
                group.addTask { await retention.finish() }
            }
        }
    }

    /// Waits for an error that ends the service, and throws it.
    private func awaitFailure() async throws {
        _ = await self.failed.wait()
        if let error = self.state.withLock({ $0.failure }) { throw error }
        // The task was cancelled.
        _ = await Wakeup().wait()
    }

    private func stop() {
        let caches = self.state.withLock { state in
            state.phase = .stopped
            self.loadLimits.setOpen(false)
            return Array(state.caches.values)
        }
        for cache in caches { cache.stop() }
        self.tasks.finish()
        self.reportUndelivered()
        if let observer = self.observer { observer.report(self.report()) }
        self.stopped.wake(.stopped)
    }

    /// Ends the references from the service to its caches, so that both can be freed.
    private func releaseCaches() {
        let statistics = self.statistics()
        let caches = self.state.withLock { state in
            state.lastStatistics = statistics
            state.ended = state.caches.values.map { EndedCache(cache: $0) }
            defer { state.caches = [:] }
            return state.caches
        }
        withExtendedLifetime(caches) { self.timers.end() }
    }

    /// Reports removals and messages that are lost, because the service ends.
    private func reportUndelivered() {
        for cache in self.caches {
            guard let recovery = cache.recovery, recovery.pending.count > 0 else { continue }
            let left = recovery.pending.count
            let message = "the service has stopped before all removals reached the tier (\(left) left)"
            cache.invalidationFailed(CacheError(.notRunning, message, underlying: recovery.error), count: 1)
        }
        guard let bus = self.bus, bus.mustFlush else { return }
        let message = "the service has stopped before other processes were told of its last changes"
        let error = CacheError(.notRunning, message, underlying: bus.error)
        self.observe(CacheHealthChange(part: .bus, error: error))
    }
}

/// Runs a cache service during a closure.
///
/// When the closure returns, queued changes are written and other processes are told of all changes, for up to
/// ``CacheServiceConfiguration/drainTimeout``; loads in progress are cancelled. When it throws, the service only tells
/// the other processes. When its task is cancelled, the service ends at once.
///
/// - Parameters:
///   - service: The service.
///   - body: The work.
/// - Returns: The result of the work.
/// - Throws: The error of the work or of the service.
public func withCacheService<Result: Sendable>(
    _ service: CacheService,
    _ body: (CacheService) async throws -> Result
) async throws -> Result {
    try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { try await service.run() }
        defer { group.cancelAll() }
        try await service.awaitStart()
        let result: Result
        do {
            result = try await body(service)
        } catch {
            service.responder?.noteEnd(by: error)
            service.stopRequest.wake(.failed)
            try? await group.next()
            throw error
        }
        service.stopRequest.wake(.finished)
        try await group.next()
        return result
    }
}

/// Creates a cache service and runs it during a closure.
///
/// ```swift
/// try await withCacheService { caches in
///     let products = try caches.cache("products", of: Product.self, keyedBy: Int.self)
///     let product = try await products.value(for: 42) { try await database.product(42) }
/// }
/// ```
///
/// ``withCacheService(_:_:)`` describes how it ends.
///
/// - Parameters:
///   - configuration: Limits and intervals.
///   - tier: The store of shared caches; `nil` for caches of this process only.
///   - bus: Tells other processes about changes.
///   - locks: Lets one process load a key for all; run it beside the cache service.
///   - observer: Receives events and reports.
///   - body: The work.
/// - Returns: The result of the work.
/// - Throws: The error of the work or of the service, or ``CacheError`` for a setting that is out of range.
public func withCacheService<Result: Sendable>(
    configuration: CacheServiceConfiguration = CacheServiceConfiguration(),
    tier: (any CacheTier)? = nil,
    bus: (any CacheBus)? = nil,
    locks: LockService? = nil,
    observer: (any CacheObserver)? = nil,
    _ body: (CacheService) async throws -> Result
) async throws -> Result {
    let service = try CacheService(
        configuration: configuration,
        tier: tier,
        bus: bus,
        locks: locks,
        observer: observer
    )
    return try await withCacheService(service, body)
}
