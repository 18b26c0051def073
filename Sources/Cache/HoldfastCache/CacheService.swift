// SPDX-License-Identifier: Apache-2.0

public import Holdfast
public import HoldfastCore
import HoldfastSystem
package import Synchronization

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
/// Task.yield()`. The loader begins on another thread in a shared cache, for a background refresh, with a `softTimeout`,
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
        var caches: [String: CacheCore] = [:]
        /// The statistics at the end of the service, which then lets go of its caches, because they refer to it.
        var lastStatistics: [String: CacheStatistics]?
        /// Those caches, while others keep them.
        var ended: [EndedCache] = []
        var starting: [UInt64: Wakeup] = [:]
        var nextStart: UInt64 = 0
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
        /// What other modules keep once for each service, by its type.
        var parts: [ObjectIdentifier: any Sendable] = [:]
    }

    struct EndedCache: Sendable { weak var cache: CacheCore? }

    package typealias Job = ServiceTasks.Job

    package let configuration: CacheServiceConfiguration
    /// Where loads claim their keys in the tier; `nil` without a tier.
    let claims: ClaimLocator?
    /// The locks of writes, whose tokens the source compares for ever, and of the loads that the tier does not guard.
    let locks: LocksWithBreaker?
    /// The name of this process in the entries that it writes to the tier.
    let name: String
    /// The tag of the entries that this process makes of tagged values of its shared caches; see ``MissedInvalidations``.
    let sourceTag: String
    let tier: TierWithBreaker?
    let bus: BusPort?
    /// Answers operators; `nil` without a tier, or if that is turned off.
    package let responder: OperatorResponder?
    package let clock: CacheClock
    let timers: CacheTimers
    let loadLimits: LoadLimits
    /// Limit the write-throughs that begin, and those that store their change.
    ///
    /// A timeout also counts the time in which a call waits for a processor, so a burst would look like an outage.
    let beginningWrites = TaskLimiter(capacity: 128)
    let endingWrites = TaskLimiter(capacity: 128)
    let storageCalls: CallMonitor
    package let observer: (any CacheObserver)?
    /// Whether failures go to standard error.
    package let logsFailures = Atomic(false)
    let stopRequest = Wakeup()
    /// Ends a drain at once.
    package let abortRequest = Wakeup()
    /// Woken when an error ends the service.
    let failed = Wakeup()
    /// Woken when the service has cancelled its loads and writes, which `run()` then waits for.
    package let stopped = Wakeup()
    let state = Mutex(State())
    package let tasks = ServiceTasks()
    private let generator: Mutex<any RandomNumberGenerator & Sendable>

    /// Creates a service.
    ///
    /// Nothing is sent and nothing runs before ``run()``.
    ///
    /// - Parameters:
    ///   - configuration: Limits and intervals.
    ///   - tier: The store of shared caches; `nil` for caches of this process only. The service runs it.
    ///   - bus: Tells other processes about changes. Without one, each process checks the entries that it uses
    ///     against the tier once a second. The service runs it.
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
        let host = ServiceWithBreaker.Host(clock: time, timers: self.timers) { [tasks] in
            tasks.addImmediately(Self.inContext($0))
        }
        let limit = tier?.timeout ?? CacheLimits.longestWait
        self.locks = locks.map { LocksWithBreaker($0, host: host, limit: limit) }
        self.loadLimits = LoadLimits(maximumLoaders: configuration.maximumLoads)
        var generator = generator
        let origin = generator.next()
        let process = locks?.identity ?? .current(instance: origin)
        self.name = process.name
        self.claims = tier.map { ClaimLocator(tier: $0, process: process, clock: time) }
        self.sourceTag = CacheLimits.sourceTagPrefix + String(origin, radix: 16)
        self.generator = Mutex(generator)
        self.tier = tier.map { tier in
            TierWithBreaker(tier, host: host, retries: configuration.tierRetries) {
                observer?.observe(.tierOutage(tier: tier.name, error: $0))
            }
        }
        self.bus = bus.map { BusPort($0, origin: origin, about: tier, host: host) }
        self.responder =
            configuration.answersOperators
            ? tier.flatMap { OperatorResponder(tier: $0, origin: origin, clock: time) } : nil
    }

    func messagesWereLost(_ loss: BusPort.Loss) { for cache in self.caches { cache.messagesWereLost(loss) } }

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
        try self.makeCache(name, makeAccessor: { $0.accessor }, configure: configure)
    }

    @usableFromInline
    func makeCache<Key, Value>(
        _ name: String,
        makeAccessor: TypedMemory<Key, Value>.MakeAccessor,
        configure: (inout CacheConfiguration<Key, Value>) -> Void
    ) throws(CacheError) -> Cache<Key, Value> {
        var configuration = CacheConfiguration<Key, Value>()
        configure(&configuration)
        try configuration.validate()
        try Self.check(name)
        let cache = Cache(name: name, configuration: configuration, service: self, makeAccessor: makeAccessor)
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
        let core = cache.core
        let isTaken = self.state.withLock { state in
            guard state.caches[name] == nil else { return true }
            if state.lastStatistics == nil {
                state.caches[name] = core
            } else {
                state.ended.append(.init(cache: core))
            }
            return false
        }
        guard !isTaken else { throw CacheError(.invalidArgument, "the service already has a cache named \(name)") }
        if let tierClient = core.tierClient {
            self.tasks.add { await tierClient.recovery.run() }
            self.tasks.add { await core.searchMissedInvalidations(in: tierClient) }
            if let foreign = tierClient.foreignEntries { self.tasks.add { await foreign.run(for: core) } }
        }
        if let behind = cache.source?.behind {
            self.tasks.add {
                do {
                    try await behind.run { keys in
                        do {
                            try await forget(keys)
                        } catch {
                            core.invalidationFailed(error, count: keys.count)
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
    /// Needs one round trip for each shared cache, all at the same time, and a second one if there are several. A cache that
    /// only other programs create is not reached.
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

    private static func invalidate(tag: String, in caches: [CacheCore]) async throws {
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

    /// Names the lock service that runs beside this one.
    package func runBeside(_ locks: LockService) { self.state.withLock { $0.otherLocks = locks } }

    /// Returns the one object of a type that belongs to this service; that is the candidate if it has none yet.
    package func part<Part: Sendable>(orKeep candidate: Part) -> Part {
        self.state.withLock { state in
            let part = state.parts[ObjectIdentifier(Part.self)] as? Part ?? candidate
            state.parts[ObjectIdentifier(Part.self)] = part
            return part
        }
    }

    // MARK: - For caches

    /// All caches.
    var caches: [CacheCore] { self.state.withLock { $0.caches.values + $0.ended.compactMap(\.cache) } }

    /// Whether loads can begin.
    var isRunning: Bool { self.loadLimits.isOpen }

    /// Whether a job that is added to ``tasks`` begins now.
    package var runsTasks: Bool { self.state.withLock { $0.phase == .running || $0.phase == .draining } }

    func random() -> UInt64 { self.generator.withLock { $0.next() } }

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
    func logWarnings() {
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
    package func warn(_ message: String) { self.warningLog?.log(message, at: .warning) }

    package var warningLog: (any LogSink)? {
        // A HoldfastService decides whether failures go to standard error.
        let isAlone = self.state.withLock { $0.otherLocks == nil }
        return self.observer?.logSink ?? (isAlone ? StandardErrorLog.shared : self.failureLog?.sink)
    }

    /// Standard error, if failures go there.
    var failureLog: CacheEventLog? {
        self.logsFailures.load(ordering: .relaxed) ? CacheEventLog(sink: StandardErrorLog.shared) : nil
    }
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
