// SPDX-License-Identifier: Apache-2.0

public import Holdfast
public import HoldfastCore
import HoldfastSystem
import Synchronization

#if ServiceLifecycle
public import ServiceLifecycle
#endif
#if Tracing
import Tracing
#endif

/// Runs the loads, timeouts and periodic work of caches.
///
/// ```swift
/// let caches = try CacheService()
/// let products = try caches.cache("products", of: Product.self, keyedBy: Int.self) { $0.options.timeToLive = .seconds(60) }
/// // Run the service in a task group, in a ServiceGroup, or with `withCacheService`.
/// group.addTask { try await caches.run() }
///
/// let product = try await products.value(for: 42) { try await database.product(42) }
/// ```
///
/// Loads run in tasks of the service and end with it. They get the tracing context of the caller that begins them, and
/// none of its other task-local values.
///
/// **Loaders.** The task of a load usually begins on the thread of its first caller. Neither a timeout nor a
/// cancellation frees that caller before the loader first suspends, so begin a long computation with `await
/// Task.yield()`. The task begins on another thread in a shared cache, for a background refresh, with a `softTimeout`,
/// for a caller with an executor preference, and before macOS 26. It never occupies the actor of a caller.
///
/// **A lock inside a load.** If a load has to wait for a lock that one of its callers holds, that caller runs the
/// loader in its own task and re-enters the lock. The part of the loader before the lock then runs twice. Other loads
/// wait until the lock is free. If another process is loading the key, the holder waits for its value like any
/// reader. A loader there that needs the holder's lock ends at its `hardTimeout`, with an error that names the lock.
///
/// **Shutdown.** Prefer `shutDown()` to cancellation for a service with shared caches:
///
/// | the service ends by | loads | write-behind changes | messages | failed removals |
/// |---|---|---|---|---|
/// | `shutDown()`, or its service group | may finish | written | sent | repeated |
/// | a return in `withCacheService` | cancelled | written | sent | tried once more |
/// | an error in `withCacheService` | cancelled | kept only by a journal | sent | tried once more |
/// | cancellation | cancelled | kept only by a journal | lost | lost |
///
/// Removals whose failure no caller has seen are repeated in the first three cases. After `drainTimeout`, the service
/// cancels what is left and reports any loss to the observer. Callers of a cancelled load get `notRunning`.
/// Last, it reports the size and lifetime of its latest entries to the tier, for which a silent one costs a timeout.
public final class CacheService: Sendable {
    enum Phase: Sendable {
        case idle, running, draining, stopped
    }

    struct State: Sendable {
        var phase = Phase.idle
        var caches: [String: any ServedCache] = [:]
        /// The statistics at the end of the service, which then lets go of its caches, because they refer to it.
        var lastStatistics: [String: CacheStatistics]?
        /// Those caches, while others keep them.
        var ended: [EndedCache] = []
        var starting: [UInt64: Wakeup] = [:]
        var nextStart: UInt64 = 0
        /// The operations that load, until they have released their claims.
        var loads = 0
        /// Woken when all loads have ended.
        var drained: Wakeup?
        /// The error that ends the service.
        var failure: (any Error)?
        /// The parts whose failure was reported to the observer.
        var failing: Set<CachePart> = []
        /// When the startup timeout ends.
        var endOfStart = Int64.max
        /// The change feeds that invalidate caches of this service.
        var feeds: [String: FeedHealth] = [:]
        /// A lock service beside that of the caches, which profiles for operators include.
        var otherLocks: LockService?
        /// The table of sessions on a Redlock, once a driver has asked for it.
        var quorumTable: QuorumTable?
    }

    struct EndedCache: Sendable { weak var cache: (any ServedCache)? }

    typealias Job = ServiceTasks.Job

    let configuration: CacheServiceConfiguration
    /// Where loads claim their keys in the tier; `nil` without a tier.
    let claims: ClaimLocator?
    /// The locks of writes, whose tokens the source compares for ever, and of the loads that the tier does not guard.
    let locks: GuardedLocks?
    /// The name of this process in the entries that it writes to the tier.
    let name: String
    /// The tag of the entries that this process makes of tagged values of its shared caches; see ``MissedInvalidations``.
    let sourceTag: String
    let tier: GuardedTier?
    let bus: BusPort?
    /// Answers operators; `nil` without a tier, or if that is turned off.
    let responder: OperatorResponder?
    let clock: CacheClock
    let timers: CacheTimers
    let loaders: LoaderLimit
    /// Limit the write-throughs that begin, and those that store their change.
    ///
    /// A timeout also counts the time in which a call waits for a processor, so a burst would look like an outage.
    let beginningWrites = TaskLimiter(capacity: 128)
    let endingWrites = TaskLimiter(capacity: 128)
    let storageCalls: CallMonitor
    let observer: (any CacheObserver)?
    /// Whether failures go to standard error.
    let logsFailures = Atomic(false)
    let stopRequest = Wakeup()
    /// Ends a drain at once.
    let abortRequest = Wakeup()
    /// Woken when an error ends the service.
    let failed = Wakeup()
    /// Woken when the service has cancelled its loads and writes, which `run()` then waits for.
    let stopped = Wakeup()
    let state = Mutex(State())
    let tasks = ServiceTasks()
    /// Counted for all services together, because a loader may read the caches of another one.
    private static let lastLoad = Atomic<UInt64>(0)
    private let generator: Mutex<any RandomNumberGenerator & Sendable>

    /// Creates a service.
    ///
    /// Nothing is sent and nothing runs before ``run()``.
    ///
    /// - Parameters:
    ///   - configuration: Limits and intervals.
    ///   - tier: The store of shared caches; `nil` for caches of this process only. The service runs it.
    ///   - bus: Tells other processes about changes. Without one, a process notices changes of others when an entry
    ///     expires. The service runs it.
    ///   - locks: Orders the writes of a write-through cache; run it beside this service. It also guards loads if the
    ///     tier cannot (``CacheTier/keepsLoadLocks``), or with ``CacheServiceConfiguration/guardsLoadsWithLocks``.
    ///   - observer: Receives events and reports.
    ///   - clock: The clock of lifetimes and timeouts; replace it in tests.
    ///   - generator: The source of randomness.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when a setting is out of range.
    public init(
        configuration: CacheServiceConfiguration = CacheServiceConfiguration(),
        tier: (any CacheTier)? = nil,
        bus: (any CacheBus)? = nil,
        locks: LockService? = nil,
        observer: (any CacheObserver)? = nil,
        clock: any LeaseClock = ContinuousClock(),
        generator: any RandomNumberGenerator & Sendable = SystemRandomNumberGenerator()
    ) throws(CacheError) {
        try configuration.validate()
        self.configuration = configuration
        let time = CacheClock(clock)
        self.observer = observer
        self.clock = time
        self.timers = CacheTimers(time)
        self.storageCalls = CallMonitor(clock: time)
        let host = GuardedService.Host(clock: time, timers: self.timers) { [tasks] in
            tasks.addImmediately(Self.inContext($0))
        }
        let limit = tier?.timeout ?? CacheLimits.longestWait
        self.locks = locks.map { GuardedLocks($0, host: host, limit: limit) }
        self.loaders = LoaderLimit(configuration.maximumLoads)
        var generator = generator
        let origin = generator.next()
        let process = locks?.identity ?? .current(instance: origin)
        self.name = process.name
        self.claims = tier.map { ClaimLocator(tier: $0, process: process, clock: time) }
        self.sourceTag = CacheLimits.sourceTagPrefix + String(origin, radix: 16)
        self.generator = Mutex(generator)
        self.tier = tier.map { tier in
            GuardedTier(tier, host: host, retries: configuration.tierRetries) {
                observer?.observe(.tierOutage(tier: tier.name, error: $0))
            }
        }
        self.bus = bus.map { BusPort($0, origin: origin, about: tier, host: host) }
        self.responder =
            configuration.answersOperators
            ? tier.flatMap { OperatorResponder(tier: $0, origin: origin, clock: time) } : nil
    }

    private func messagesWereLost(_ loss: BusPort.Loss) { for cache in self.caches { cache.messagesWereLost(loss) } }

    /// Creates a cache in the memory of this process.
    ///
    /// - Parameters:
    ///   - name: The name, unique in this service: 1 to `CacheLimits.maximumNamespace` bytes.
    ///   - value: The type of values.
    ///   - key: The type of keys.
    ///   - configure: Changes the default configuration.
    /// - Returns: The cache.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when the name is in use or a setting is
    ///   out of range.
    @inlinable
    public func cache<Key: Hashable & Sendable, Value: Sendable>(
        _ name: String,
        of value: Value.Type = Value.self,
        keyedBy key: Key.Type = Key.self,
        configure: (inout CacheConfiguration<Key, Value>) -> Void = { _ in }
    ) throws(CacheError) -> Cache<Key, Value> {
        try self.makeCache(name, shardAccess: Cache<Key, Value>.ShardAccess(), configure: configure)
    }

    @usableFromInline
    func makeCache<Key, Value>(
        _ name: String,
        shardAccess: Cache<Key, Value>.ShardAccess,
        configure: (inout CacheConfiguration<Key, Value>) -> Void
    ) throws(CacheError) -> Cache<Key, Value> {
        var configuration = CacheConfiguration<Key, Value>()
        configure(&configuration)
        try configuration.validate()
        try Self.check(name)
        let cache = Cache(name: name, configuration: configuration, service: self, shardAccess: shardAccess)
        return try self.add(cache) { for key in $0 { cache.remove(key) } }
    }

    /// Registers a cache by its name.
    ///
    /// - Parameters:
    ///   - cache: The cache.
    ///   - forget: Removes keys from the cache whose values may differ from the source.
    /// - Returns: The cache.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when the name is in use.
    func add<Key: Hashable & Sendable, Value: Sendable>(
        _ cache: Cache<Key, Value>,
        forget: @escaping @Sendable ([Key]) async throws -> Void
    ) throws(CacheError) -> Cache<Key, Value> {
        let name = cache.name
        let isTaken = self.state.withLock { state in
            guard state.caches[name] == nil else { return true }
            if state.lastStatistics == nil {
                state.caches[name] = cache
            } else {
                state.ended.append(.init(cache: cache))
            }
            return false
        }
        guard !isTaken else { throw CacheError(.invalidArgument, "the service already has a cache named \(name)") }
        if let tierClient = cache.tierClient {
            self.tasks.add { await tierClient.recovery.run() }
            self.tasks.add { await cache.searchMissedInvalidations(in: tierClient) }
            if let foreign = tierClient.foreignEntries { self.tasks.add { await foreign.run(for: cache) } }
        }
        if let behind = cache.source?.behind {
            self.tasks.add {
                do {
                    try await behind.run { keys in
                        do {
                            try await forget(keys)
                        } catch {
                            cache.invalidationFailed(error, count: keys.count)
                        }
                    }
                } catch {
                    self.state.withLock { if $0.failure == nil { $0.failure = error } }
                    self.failed.wake(.stopped)
                }
            }
        }
        return cache
    }

    package static func check(_ name: String) throws(CacheError) {
        guard (1...CacheLimits.maximumNamespace).contains(name.utf8.count) else {
            throw CacheError(
                .invalidArgument,
                "the name of a cache must have 1 to \(CacheLimits.maximumNamespace) bytes"
            )
        }
        guard name.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7F && !"{}:*?[]\\".utf8.contains($0) }) else {
            throw CacheError(
                .invalidArgument,
                "the name of a cache must not contain spaces, control characters, or any of {}:*?[]\\"
            )
        }
    }

    /// Returns the statistics of all caches.
    ///
    /// - Returns: The statistics, by the names of the caches.
    public func statistics() -> [String: CacheStatistics] {
        var statistics = self.state.withLock { $0.lastStatistics } ?? [:]
        for cache in self.caches { statistics[cache.name] = cache.statistics() }
        return statistics
    }

    /// Invalidates the entries that carry a tag in all caches of this service, and for shared ones in all processes.
    ///
    /// Needs one round trip for each shared cache, all at the same time. A cache that only other programs create is not
    /// reached.
    ///
    /// - Parameter tag: The tag.
    /// - Throws: The first error of ``AsyncCache/invalidate(tag:)``, after all caches were tried.
    public func invalidate(tag: String) async throws {
        try await self.awaitBus()
        let caches = self.caches
        try await Self.invalidate(tag: tag, in: caches)
        // Between the invalidations of two caches, another process may have made an entry of one from the other.
        let shared = caches.filter(\.isShared)
        if shared.count > 1 { try await Self.invalidate(tag: tag, in: shared) }
    }

    private static func invalidate(tag: String, in caches: [any ServedCache]) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for cache in caches { group.addTask { try await cache.invalidateEverywhere(tag: tag) } }
            try await group.waitForAll()
        }
    }

    /// Whether the service receives messages from other processes; `false` without a bus.
    ///
    /// Without messages, shared caches check their memory against the tier every
    /// ``CacheServiceConfiguration/sweepInterval``.
    public var isListening: Bool { self.bus?.isListening ?? false }

    /// The tier of shared caches, without the circuit breaker.
    package var sharedTier: (any CacheTier)? { self.tier?.tier }
    /// The bus, for operators.
    package var sharedBus: (any CacheBus)? { self.bus?.bus }

    /// The tiers that keep the entries of shared caches.
    package var servers: [any CacheTier] { self.tier?.traits.servers.map(\.tier) ?? [] }

    // MARK: - For caches

    /// All caches.
    var caches: [any ServedCache] { self.state.withLock { $0.caches.values + $0.ended.compactMap(\.cache) } }

    func nextLoad() -> LoadID { LoadID(number: Self.lastLoad.add(1, ordering: .relaxed).newValue) }

    /// Whether loads can begin.
    var isRunning: Bool { self.state.withLock { $0.phase == .running } }

    /// Whether a job that is added to ``tasks`` begins now.
    var runsTasks: Bool { self.state.withLock { $0.phase == .running || $0.phase == .draining } }

    func random() -> UInt64 { self.generator.withLock { $0.next() } }

    /// Counts an operation that loads, if the service runs.
    ///
    /// Call it under the lock of the shard where the load is registered: `stop()` then finds all loads that were
    /// admitted.
    func admitLoad() -> Bool {
        self.state.withLock { state in
            guard state.phase == .running else { return false }
            state.loads += 1
            return true
        }
    }

    func loadEnded() {
        let drained = self.state.withLock { state in
            state.loads -= 1
            return state.loads == 0 ? state.drained : nil
        }
        drained?.wake(.finished)
    }

    /// Waits until the service runs if it has a bus, because a change would otherwise not reach the other processes.
    func awaitBus() async throws {
        guard self.bus != nil else { return }
        let phase = self.state.withLock { $0.phase }
        if phase == .idle || phase == .stopped { try await self.awaitStart() }
    }

    /// Waits until the service runs.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/notRunning``, or `CancellationError`.
    func awaitStart() async throws {
        let waiting = self.state.withLock { state -> (Wakeup, UInt64)? in
            guard state.phase == .idle else { return nil }
            let slot = Wakeup()
            state.nextStart += 1
            state.starting[state.nextStart] = slot
            return (slot, state.nextStart)
        }
        if let (slot, number) = waiting {
            defer { self.state.withLock { _ = $0.starting.removeValue(forKey: number) } }
            let end = self.clock.instant(of: self.clock.now.after(self.configuration.startupTimeout))
            let reasons = await slot.wait(until: end, on: self.clock.sleeper)
            if reasons.contains(.cancelled) { throw CancellationError() }
            guard reasons.contains(.admitted) else {
                throw CacheError(
                    .notRunning,
                    "the cache service does not run; call run() in a task, or use withCacheService"
                )
            }
        }
        let (phase, failure) = self.state.withLock { ($0.phase, $0.failure) }
        guard phase == .draining || phase == .stopped else { return }
        let cause = failure.map { ": \(($0 as? CacheError)?.message ?? ErrorText.forLog($0))" } ?? ""
        throw CacheError(.notRunning, "the cache service has stopped\(cause)", underlying: failure)
    }

    func observe(_ event: @autoclosure () -> CacheEvent) {
        self.observer?.observe(event())
        self.failureLog?.observe(event())
    }

    func observe(_ change: CacheHealthChange) {
        self.observer?.observe(change)
        self.failureLog?.observe(change)
    }

    /// Passes the warnings of the tier and the bus to the log; no call and no event tells of them.
    private func logWarnings() {
        let log = self.warningLog
        if let tier = self.tier, !tier.traits.withheld.isEmpty {
            let abilities = tier.traits.withheld.sorted().joined(separator: "; ")
            self.warn("the tier \(tier.tier.name) wraps another one, and so does without: \(abilities)")
        }
        let tiers = self.servers.map { $0 as? any WarningSource }
        for source in tiers + [self.bus?.bus as? any WarningSource] {
            source?.onWarning { log?.log($0, at: .warning) }
        }
    }

    /// Logs what no call and no event tells of.
    func warn(_ message: String) { self.warningLog?.log(message, at: .warning) }

    var warningLog: (any LogSink)? {
        // A HoldfastService decides whether failures go to standard error.
        let isAlone = self.state.withLock { $0.otherLocks == nil }
        return self.observer?.logSink ?? (isAlone ? StandardErrorLog.shared : self.failureLog?.sink)
    }

    /// Standard error, if failures go there.
    var failureLog: CacheEventLog? {
        self.logsFailures.load(ordering: .relaxed) ? CacheEventLog(sink: StandardErrorLog.shared) : nil
    }
}

/// A cache as the service sees it, whatever the types of its keys and values.
protocol ServedCache: AnyObject, Sendable {
    var name: String { get }
    /// The shared tier; `nil` for a cache of this process only.
    var tierClient: TierClient? { get }
    /// Repeats removals that failed; `nil` for a cache of this process only.
    var recovery: InvalidationRecovery? { get }
    /// The parts of the cache that do not work now.
    var failures: [CachePart: any Error] { get }
    /// Makes the next read of each entry check the tier, because messages from other processes may be missing.
    func requireRevalidation()
    /// Does the same, and invalidates what other caches have made of the entries.
    func messagesWereLost(_ loss: BusPort.Loss)
    /// Begins to compare memory with the tier; `nil` for a cache without one.
    func beginMemoryCheck() -> MemoryCheck?
    /// Invalidates what may depend on lost messages without asking the tier, because the service stops.
    func abandonSearch()
    /// Applies changes of other processes.
    func receive(_ changes: [BusMessage.Change])
    /// Invalidates a tag in memory, and in the tier if the cache has one.
    func invalidateEverywhere(tag: String) async throws
    /// Removes expired entries.
    func sweep()
    /// The statistics since the cache was created.
    func statistics() -> CacheStatistics
    /// Its open and failed calls.
    var calls: CallMonitor { get }
    /// The state for a report to operators; hot keys are counted from the first call on.
    func stateForOperators(withKeys: Bool) -> ProcessReport.CacheState
    /// Stops counting hot keys.
    func endHotKeys()
    /// Explains the key with a string form; `nil` if there is none.
    func explain(keyNamed text: String) async -> CacheExplanation?
    /// Writes queued changes to the source without waiting for more, and accepts no new ones.
    func beginDrain()
    /// Waits until all changes are written, or until a time.
    func drained(by time: Int64) async
    /// Records that keys could not be removed from the cache of all processes.
    func invalidationFailed(_ error: any Error, count: Int)
    /// Ends all loads, because the service stops.
    func stop()
}

extension ServedCache {
    /// Whether the cache keeps its entries in the tier too.
    var isShared: Bool { self.recovery != nil }
}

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
    func work() async throws {
        let start = self.clock.now
        self.state.withLock { $0.endOfStart = start.after(self.configuration.startupTimeout) }
        let starting = self.state.withLock { state -> [Wakeup]? in
            guard state.phase == .idle else { return nil }
            state.phase = .running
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
        let drained = self.state.withLock { state -> Wakeup? in
            state.phase = .draining
            guard state.loads > 0, reasons.contains(.stopped) else { return nil }
            let slot = Wakeup()
            state.drained = slot
            return slot
        }
        let caches = self.caches
        for cache in caches { cache.beginDrain() }
        let end = self.clock.now.after(self.configuration.drainTimeout)
        if let drained { await self.timers.wait(for: drained, until: end) }
        for cache in caches { await cache.drained(by: end) }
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
            (state.lastStatistics, state.ended) = (statistics, state.caches.values.map { EndedCache(cache: $0) })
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

#if ServiceLifecycle
extension CacheService: Service {}
#endif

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
