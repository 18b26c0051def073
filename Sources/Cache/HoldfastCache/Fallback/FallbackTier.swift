// SPDX-License-Identifier: Apache-2.0

import Holdfast
public import HoldfastCore
import Synchronization

/// A tier with a secondary one that takes over while the primary is down.
///
/// ```swift
/// let tier = FallbackTier(primary: RedisCacheTier(one), secondary: RedisCacheTier(other))
/// let caches = try CacheService(tier: tier, bus: bus, locks: locks)
/// ```
///
/// After three consecutive failures of the primary, or a slow failure without a success meanwhile, calls go to the
/// secondary. After a pause one call tries the primary again; the pause grows with each failure. That call takes as
/// long as the primary needs.
///
/// **No invalid entry comes back.** Each process records the changes of an outage (removals, invalidations, values that
/// were set) in the secondary before they take effect there. The first process that returns to the primary replays the
/// records of all processes there, also of those that have ended, and reads no entry of the primary before. Changes
/// during the replay go to both tiers. Then it invalidates the entries of the secondary, so that the next outage does
/// not find them. If the primary works again while the secondary is down, the records cannot be read; the process then
/// invalidates all namespaces of the primary that it has used. If the primary rejects a change, its whole namespace is
/// invalidated instead. While the primary rejects that too, the secondary stays in use, and
/// ``CacheEvent/tierReturnFailed(tier:error:)`` reports why.
///
/// A process that starts may be the only one left after an outage, so its first call replays the records. While the
/// secondary is down, the process does not use entries of the primary from before its own start, and loads those keys
/// again. It does not invalidate them for others, which would empty the cache with every process that starts. It tries
/// to read the records again after pauses.
///
/// **Versions and generations.** Their lowest bit tells from which tier they are. A version of one tier matches only an
/// absent entry of the other. The other tier rejects values that were loaded under its counterpart's generations, with
/// version 0. All processes must use the same two tiers in the same roles. Entries from before this type was used may
/// read as invalid. To stop using it, choose another prefix for the tier, because its entries would outlast later
/// invalidations.
///
/// **Limits.** Each process detects an outage on its own. While one process uses the secondary and another the primary,
/// each learns of the other's changes by the bus only. Entries in memory are then correct, and entries that are read
/// from a tier may be as old as their time to live, or ``secondaryLife`` in the secondary. Loads under a lock are not
/// recorded: after the outage, an entry from before it may come back until its time to live ends, unless the key was
/// changed.
///
/// The secondary must neither evict nor lose its data, or the removals of a process that has ended are lost with their
/// records. Each process looks for new records once a second.
public final class FallbackTier: CacheTier {
    /// Counts since the tier was created.
    public struct Counts: Sendable, Hashable {
        /// How often the secondary took over.
        public var outages = 0
        /// The number of calls of the secondary.
        public var secondaryCalls = 0
        /// The number of changes that were replayed to the primary.
        ///
        /// Invalidating a whole namespace counts once.
        public var replayed = 0
        /// The number of writes that were rejected because their values were loaded under generations of the other
        /// tier.
        public var refusedWrites = 0
    }

    struct State: Sendable {
        var breaker = CircuitBreaker()
        /// Whether the secondary is in use.
        var isOut = false
        /// Whether changes are being replayed to the primary.
        ///
        /// New changes go to both tiers meanwhile.
        var isReturning = false
        /// The error of a change that did not reach the primary meanwhile.
        var replayError: (any Error)?
        /// How often the tier in use has changed.
        var switches: UInt64 = 0
        /// Entries of the primary from before this time are not used, because the records of earlier outages have not
        /// been read.
        var unverifiedBefore: Int64?
        /// The replay of earlier outages.
        var earlierOutages = ReplaySchedule()
        /// The number of the last attempt to return to the primary.
        var attempt = 0
        /// The changes of this outage, by namespace.
        var logs: [String: OutageLog] = [:]
        /// The namespaces that were used.
        var namespaces: Set<String> = []
        /// The namespaces whose entries in the secondary are from an earlier outage.
        var staleNamespaces: Set<String> = []
        var counts = Counts()
        var listeners: [@Sendable (TierSwitch) -> Void] = []
    }

    /// The maximum TTL of an entry in the secondary.
    public let secondaryLife: Duration
    let primary: any CacheTier
    let secondary: any CacheTier
    let clock: CacheClock
    let state = Mutex(State())

    /// Combines two tiers.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - primary: The tier to use while it works.
    ///   - secondary: The tier to use otherwise. It may be slower or smaller, and starts empty.
    ///   - secondaryLife: The maximum TTL of an entry in the secondary, 1 ms or more. It limits how long processes that
    ///     use different tiers can disagree. 5 min by default.
    ///   - clock: The clock of pauses; replace it in tests.
    public init(
        primary: any CacheTier,
        secondary: any CacheTier,
        secondaryLife: Duration = .seconds(300),
        clock: any LeaseClock = ContinuousClock()
    ) {
        self.primary = primary
        self.secondary = secondary
        self.secondaryLife = max(secondaryLife, .milliseconds(1))
        self.clock = CacheClock(clock)
        let now = self.clock.now
        self.state.withLock { $0.unverifiedBefore = now }
    }

    /// The names of both tiers, such as `redis+disk`.
    public var name: String { "\(self.primary.name)+\(self.secondary.name)" }

    /// The primary and the secondary.
    public var wrapped: [any CacheTier] { [self.primary, self.secondary] }

    /// Those of the primary, with a secondary store.
    public var traits: TierTraits {
        var traits = TierTraits(of: [self.primary])
        traits.fallbacks.append(self)
        return traits
    }

    /// The keyspace of the primary.
    public var keyspace: String { self.primary.keyspace }

    /// The timeout of the primary.
    public var timeout: Duration? { self.primary.timeout }

    /// The larger uncertainty of the two tiers.
    public var timeUncertainty: Duration { self.wrapped.timeUncertainty }

    /// Whether the secondary is in use.
    public var isOut: Bool { self.state.withLock { $0.isOut } }

    /// How often the tier in use has changed.
    public var switches: UInt64 { self.state.withLock { $0.switches } }

    /// Counts since the tier was created.
    public var counts: Counts { self.state.withLock { $0.counts } }

    /// Reports each change of the tier in use, outside of all locks.
    func watch(_ listener: @escaping @Sendable (TierSwitch) -> Void) {
        self.state.withLock { $0.listeners.append(listener) }
    }

    func notify(_ change: TierSwitch) {
        for listener in self.state.withLock({ $0.listeners }) { listener(change) }
    }

    // MARK: - CacheTier

    /// Runs both tiers, each of them again after an error, and replays the changes of outages.
    public func run() async throws {
        await withDiscardingTaskGroup { group in
            for tier in [self.primary, self.secondary] {
                group.addTask { await self.clock.keepRunning(tier.run) { self.notify(.failed($0)) } }
            }
            await self.keepReplaying()
        }
    }

    /// See ``CacheTier``.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.read(keys, in: namespace, for: .unnamed)
    }

    /// See ``CacheTier``.
    public func read(_ keys: [String], in namespace: String, for purpose: TierReadPurpose) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        return try await self.ask(namespace) { tier, side in
            let maximumAge = side == .primary ? self.maximumVerifiedAge : nil
            var reading = try await tier.read(keys, in: namespace, for: purpose)
            if side == .secondary { reading.isOfSecondary = true }
            // The secondary can have invalidations of tags too.
            reading.generationOfTag = nil
            for index in reading.entries.indices {
                if let maximumAge, reading.entries[index].age >= maximumAge { reading.entries[index].payload = nil }
                reading.entries[index].version = side.outward(reading.entries[index].version)
            }
            reading.marks.current = side.outwardGeneration(reading.marks.current)
            reading.marks.all = side.outward(reading.marks.all)
            reading.marks.prefixes = reading.marks.prefixes.mapValues(side.outward)
            return reading
        }
    }

    /// See ``CacheTier``.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        // Loads under a lock do not change what other processes see, so they are not recorded.
        let changed = OutageLog(keys: writes.filter { $0.token == 0 }.map(\.key))
        return try await self.ask(namespace, changing: changed) { tier, side in
            let own = writes.map { self.translated($0, for: side) }
            let left = own.compactMap(\.self)
            var next = (left.isEmpty ? [] : try await tier.write(left, in: namespace)).makeIterator()
            self.state.withLock { $0.counts.refusedWrites += own.count { $0 == nil } }
            return own.map { write in
                guard write != nil, let reply = next.next() else { return .refused(version: 0) }
                switch reply {
                case .written(let version): return .written(version: side.outward(version))
                case .refused(let version): return .refused(version: side.outward(version))
                }
            }
        }
    }

    /// A write with the versions of a tier; `nil` when its value was loaded under generations of the other tier.
    private func translated(_ write: TierWrite, for side: TierSide) -> TierWrite? {
        var write = write
        // A write without a condition or a generation is not the result of a load.
        if let generation = Envelope.generation(of: write.payload) {
            guard write.condition == .always ? side.owns(generation) : generation & 1 == side.rawValue else {
                return nil
            }
        }
        if case .version(let version) = write.condition {
            // A version of the other tier matches only an absent entry.
            write.condition = .version(side.owns(version) ? side.inward(version) : 0)
        }
        if side == .secondary { write.timeToLive = min(write.timeToLive, self.secondaryLife) }
        return write
    }

    /// See ``CacheTier``.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        // Checked first, because changes that no tier accepts must not be recorded.
        try CacheLimits.check(keys, in: namespace)
        return try await self.ask(namespace, changing: OutageLog(keys: keys)) { tier, side in
            try await tier.remove(keys, in: namespace, keepFor: keepFor).map(side.outward)
        }
    }

    /// See ``CacheTier``.
    public func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) async throws -> UInt64 {
        try CacheLimits.check(scope, in: namespace)
        return try await self.ask(namespace, changing: OutageLog(scope)) { tier, side in
            side.outward(try await tier.invalidate(scope, in: namespace, keepFor: keepFor))
        }
    }

    /// See ``CacheTier``.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        return try await self.ask(namespace) { tier, side in
            try await tier.marks(of: tags, in: namespace).map(side.outward)
        }
    }

    /// See ``CacheTier``.
    ///
    /// A list must begin again after a change of the tier in use.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        return try await self.ask(namespace) { tier, side in
            let tierPrefix = side == .primary ? "p" : "s"
            guard cursor?.hasPrefix(tierPrefix) ?? true else {
                throw CacheError(
                    .invalidArgument,
                    "the cursor is not a position in the tier in use; list the keys from the beginning"
                )
            }
            var page = try await tier.keys(in: namespace, prefix: prefix, after: cursor.map { String($0.dropFirst()) })
            page.next = page.next.map { tierPrefix + $0 }
            return page
        }
    }
}

// The choice of the tier, and the way back to the primary.
extension FallbackTier {
    private enum Route {
        case primary, secondary, trial
        /// The primary, after a replay of earlier outages.
        case replay
    }

    /// Makes a call of the tier in use.
    ///
    /// - Parameters:
    ///   - namespace: The namespace.
    ///   - changed: The changes that the call makes; empty for a read.
    ///   - call: The call. Gets the tier, and which one it is.
    /// - Returns: The response.
    /// - Throws: The error of the call.
    func ask<Answer: Sendable>(
        _ namespace: String,
        changing changed: OutageLog = OutageLog(),
        call: (any CacheTier, TierSide) async throws -> Answer
    ) async throws -> Answer {
        if await self.usesPrimary(namespace) {
            let start = self.clock.now
            do {
                let answer = try await call(self.primary, .primary)
                let isOut = self.state.withLock { state in
                    if !state.isOut { state.breaker.succeeded(at: self.clock.now) }
                    return state.isOut
                }
                // An outage began during the call, so the secondary may have entries from before this change.
                if isOut { try await Self.replay(changed, to: self.secondary, in: namespace) }
                return answer
            } catch let error as CacheError where error.isTierOutage {
                guard self.recordFailure(error, since: start) else { throw error }
            } catch let error as CacheError {
                // The tier responded, although with an error.
                self.state.withLock { if !$0.isOut { $0.breaker.succeeded(at: self.clock.now) } }
                throw error
            }
        }
        // The secondary is not in use any more.
        guard let answer = try await self.askSecondary(namespace, changed: changed, call: call) else {
            return try await self.ask(namespace, changing: changed, call: call)
        }
        return answer
    }

    private enum Recording {
        /// The call changes nothing.
        case nothing
        /// Record these changes before the call.
        case log(OutageLog)
        /// Replay the changes to the primary after the call, because the replay of the outage does not include them.
        case both
    }

    /// Makes a call of the secondary; returns `nil` when it is not in use any more.
    private func askSecondary<Answer: Sendable>(
        _ namespace: String,
        changed: OutageLog,
        call: (any CacheTier, TierSide) async throws -> Answer
    ) async throws -> Answer? {
        try await self.invalidateSecondary(namespace)
        let recording = self.state.withLock { state -> Recording? in
            guard state.isOut else { return nil }
            state.counts.secondaryCalls += 1
            guard !changed.isEmpty else { return .nothing }
            if state.isReturning { return .both }
            return .log(state.note(changed, in: namespace))
        }
        switch recording {
        case nil: return nil
        case .nothing?: return try await call(self.secondary, .secondary)
        case .log(let log)?:
            try await self.record(log, in: namespace)
            return try await call(self.secondary, .secondary)
        case .both?:
            let answer = try await call(self.secondary, .secondary)
            try await self.replayToPrimary(changed, in: namespace)
            return answer
        }
    }

    /// Replays a change to the primary while the replay of the outage is in progress.
    private func replayToPrimary(_ changed: OutageLog, in namespace: String) async throws {
        do {
            try await Self.replay(changed, to: self.primary, in: namespace)
        } catch {
            let log = self.state.withLock { state -> OutageLog? in
                state.replayError = error
                return state.isOut ? state.note(changed, in: namespace) : nil
            }
            // The primary is in use again, so its error is that of the call.
            guard let log else { throw error }
            try await self.record(log, in: namespace)
        }
    }

    // MARK: - Switching

    func usesPrimary(_ namespace: String) async -> Bool {
        let route = self.state.withLock { state -> Route in
            state.namespaces.insert(namespace)
            guard state.isOut else { return state.unverifiedBefore == nil ? .primary : .replay }
            return state.breaker.admits(at: self.clock.now) ? .trial : .secondary
        }
        switch route {
        case .primary: return true
        case .replay:
            await self.replayEarlierOutages()
            return true
        case .secondary: return false
        case .trial: return await self.failBack(checking: namespace)
        }
    }

    /// Records that the primary failed.
    ///
    /// - Parameters:
    ///   - error: The error.
    ///   - start: When the call began.
    /// - Returns: Whether the secondary is in use from now on.
    private func recordFailure(_ error: CacheError, since start: Int64) -> Bool {
        let (isOut, hasBegun) = self.state.withLock { state -> (Bool, Bool) in
            if state.isOut { return (true, false) }
            let now = self.clock.now
            guard state.breaker.failed(at: now, after: now - start) else { return (false, false) }
            state.isOut = true
            state.switches += 1
            state.counts.outages += 1
            return (true, true)
        }
        if hasBegun { self.notify(.toSecondary(error)) }
        return isOut
    }

    /// Another attempt to return to the primary has begun, because this one took too long.
    private struct Superseded: Error {}

    /// Returns to the primary, if it works and accepts all changes of the outage.
    ///
    /// - Parameter namespace: A namespace to read.
    /// - Returns: Whether the primary is in use from now on.
    private func failBack(checking namespace: String) async -> Bool {
        let attempt = self.state.withLock { state in
            state.attempt += 1
            return state.attempt
        }
        do {
            _ = try await self.primary.read([], in: namespace)
            var logs: [String: OutageLog] = [:]
            try self.confirmProgress(attempt) { state in
                state.isReturning = true
                state.replayError = nil
                logs = state.logs
            }
            let recorded = try await self.recordedChangesIfAvailable { try self.confirmProgress(attempt) }
            for (namespace, log) in recorded?.logs ?? self.everything { logs[namespace, default: OutageLog()].add(log) }
            for (namespace, log) in logs {
                try await Self.replay(log, to: self.primary, in: namespace) { try self.confirmProgress(attempt) }
            }
            try self.completeFailBack(attempt, replayed: logs, isComplete: recorded != nil)
            self.notify(.toPrimary)
            await self.acknowledge(recorded)
            return true
        } catch {
            let isLast = self.state.withLock { state in
                guard state.attempt == attempt, state.isOut else { return false }
                state.isReturning = false
                _ = state.breaker.failed(at: self.clock.now)
                return true
            }
            if isLast, !(error is CancellationError) { self.notify(.failed(error)) }
            return false
        }
    }

    /// Confirms that an attempt to return is making progress.
    ///
    /// - Throws: ``Superseded`` when another attempt has begun meanwhile.
    private func confirmProgress(_ attempt: Int, change: (inout State) -> Void = { _ in }) throws {
        try self.state.withLock { state in
            guard state.attempt == attempt, state.isOut else { throw Superseded() }
            state.breaker.progressed(at: self.clock.now)
            change(&state)
        }
    }

    /// Reads the recorded changes of all processes; returns `nil` when the secondary is down.
    private func recordedChangesIfAvailable(_ progress: () throws -> Void) async throws -> RecordedChanges? {
        do {
            return try await self.recordedChanges(progress)
        } catch is CacheError {
            return nil
        }
    }

    /// Invalidations of all namespaces that this process has used.
    private var everything: [String: OutageLog] {
        let namespaces = self.state.withLock { $0.namespaces }
        return Dictionary(uniqueKeysWithValues: namespaces.map { ($0, OutageLog(.all)) })
    }

    /// Ends the outage, unless a change did not reach the primary.
    private func completeFailBack(_ attempt: Int, replayed logs: [String: OutageLog], isComplete: Bool) throws {
        try self.state.withLock { state in
            guard state.attempt == attempt, state.isOut else { throw Superseded() }
            if let replayError = state.replayError { throw replayError }
            state.isReturning = false
            state.isOut = false
            state.switches += 1
            state.breaker.succeeded()
            state.staleNamespaces.formUnion(state.namespaces)
            state.staleNamespaces.formUnion(logs.keys)
            state.logs = [:]
            state.unverifiedBefore = isComplete ? nil : self.clock.now
            if !isComplete { state.earlierOutages.postpone(at: self.clock.now) }
            for log in logs.values { state.counts.replayed += log.keys.count + log.scopes.count }
        }
    }
}

extension FallbackTier.State {
    /// Adds a change to the log of the outage.
    ///
    /// - Returns: The changes to record in the secondary.
    fileprivate mutating func note(_ changed: OutageLog, in namespace: String) -> OutageLog {
        self.logs[namespace, default: OutageLog()].add(changed)
        return self.logs[namespace, default: OutageLog()].record(of: changed)
    }
}

// The records of outages in the secondary, and their replay.
extension FallbackTier {
    /// The namespace of the records in the secondary.
    static let logNamespace = "hf-outage"
    /// How long a record is kept: longer than the TTL of any entry of the primary.
    private static let logTTL = CacheLimits.markLife
    /// How long the primary rejects values that were loaded before the outage: longer than any load takes.
    private static let tombstoneTTL = CacheLimits.longestLoad * 2
    /// The payload of a record before and after its replay.
    private static let (pending, replayed): ([UInt8], [UInt8]) = ([1], [0])
    /// How long a replayed record is kept, so that its version keeps growing.
    private static let replayedTTL: Duration = .seconds(60)
    /// The tolerance for the age of entries, because clocks round.
    private static let slack: Duration = .seconds(1)

    /// The records of all processes.
    struct RecordedChanges: Sendable {
        var logs: [String: OutageLog] = [:]
        /// Flags the records as replayed, unless they were written again since.
        var acknowledgements: [TierWrite] = []
    }

    /// When to replay records of earlier outages.
    struct ReplaySchedule: Sendable {
        private static let (shortestPause, longestPause) = (Duration.seconds(1), Duration.seconds(30))

        /// The time of the next attempt.
        private(set) var at: Int64 = 0
        private var pause = Self.shortestPause
        /// Whether an attempt is in progress.
        var isRunning = false
        /// Callers that wait for the end of the first attempt.
        var waiting: [Wakeup] = []

        /// Whether no attempt has failed.
        var isFirst: Bool { self.at == 0 }

        /// Schedules the next attempt after a failure.
        mutating func postpone(at now: Int64) {
            self.at = now.after(self.pause)
            self.pause = min(self.pause * 2, Self.longestPause)
        }
    }

    /// Records changes in the secondary before they take effect.
    func record(_ log: OutageLog, in namespace: String) async throws {
        let writes = log.records(of: namespace).map {
            TierWrite(key: $0, payload: Self.pending, timeToLive: Self.logTTL)
        }
        for batch in writes.batches { _ = try await self.secondary.write(batch, in: Self.logNamespace) }
        let signal = TierWrite(key: Self.signal.key, payload: Self.pending, timeToLive: Self.logTTL)
        _ = try await self.secondary.write([signal], in: Self.signal.namespace)
    }

    /// Reads the changes that any process has recorded.
    ///
    /// - Parameter progress: Called after each step.
    /// - Returns: The changes that have not been replayed.
    /// - Throws: The error of the secondary or of `progress`.
    func recordedChanges(_ progress: () throws -> Void = {}) async throws -> RecordedChanges {
        // By bytes. Pages may repeat names.
        var names: [[UInt8]: String] = [:]
        var cursor: String?
        repeat {
            let page = try await self.secondary.keys(in: Self.logNamespace, prefix: "", after: cursor)
            for name in page.keys { names[Array(name.utf8)] = name }
            cursor = page.next
            try progress()
        } while cursor != nil
        var recorded = RecordedChanges()
        var pending: [String] = []
        for batch in Array(names.values).batches {
            let entries = try await self.secondary.read(batch, in: Self.logNamespace).entries
            for (name, entry) in zip(batch, entries) where entry.payload != nil && entry.payload != Self.replayed {
                pending.append(name)
                recorded.acknowledgements.append(
                    TierWrite(
                        key: name,
                        payload: Self.replayed,
                        timeToLive: Self.replayedTTL,
                        condition: .version(entry.version)
                    )
                )
            }
            try progress()
        }
        recorded.logs = OutageLog.read(pending)
        return recorded
    }

    /// Flags records as replayed, and invalidates the entries that the outage left in the secondary.
    ///
    /// A step that fails is repeated when the next outage begins.
    func acknowledge(_ recorded: RecordedChanges?) async {
        for batch in (recorded?.acknowledgements ?? []).batches {
            _ = try? await self.secondary.write(batch, in: Self.logNamespace)
        }
        for namespace in self.state.withLock({ $0.staleNamespaces }) { try? await self.invalidateSecondary(namespace) }
    }

    /// Invalidates the entries that an earlier outage left in the secondary.
    func invalidateSecondary(_ namespace: String) async throws {
        guard self.state.withLock({ $0.staleNamespaces.contains(namespace) }) else { return }
        try await Self.replay(OutageLog(.all), to: self.secondary, in: namespace)
        self.state.withLock { _ = $0.staleNamespaces.remove(namespace) }
    }

    /// Replays changes to a tier.
    ///
    /// If it rejects them, invalidates the whole namespace.
    ///
    /// - Parameters:
    ///   - log: The changes.
    ///   - tier: The tier.
    ///   - namespace: The namespace. A namespace that no tier accepts has no entries.
    ///   - progress: Called after each step.
    /// - Throws: The error of the tier or of `progress`.
    static func replay(
        _ log: OutageLog,
        to tier: any CacheTier,
        in namespace: String,
        progress: () throws -> Void = {}
    ) async throws {
        do {
            try await self.replayEach(log, to: tier, in: namespace, progress: progress)
        } catch let error as CacheError where error.code == .invalidArgument && log.isEverything {
            return
        } catch let error as CacheError where error.isRefusal && !log.isEverything {
            try await self.replay(OutageLog(.all), to: tier, in: namespace, progress: progress)
        }
    }

    private static func replayEach(
        _ log: OutageLog,
        to tier: any CacheTier,
        in namespace: String,
        progress: () throws -> Void
    ) async throws {
        for scopes in log.scopes.chunked(by: tier.traits.batches?.maximumInvalidations ?? 1) {
            _ = try await tier.invalidate(batch: scopes, in: namespace)
            try progress()
        }
        for batch in log.keys.batches {
            _ = try await tier.remove(batch, in: namespace, keepFor: self.tombstoneTTL)
            try progress()
        }
    }

    // MARK: - Earlier outages

    /// The age from which entries of the primary are not used; `nil` when all are.
    var maximumVerifiedAge: Duration? {
        let now = self.clock.now
        return self.state.withLock { $0.unverifiedBefore }.map { .nanoseconds(now - $0) - Self.slack }
    }

    private enum ReplayRole {
        case none, leads
        case waits(Wakeup)
    }

    /// Replays the records of earlier outages to the primary, which the processes of that time may have left.
    func replayEarlierOutages() async {
        let role = self.state.withLock { state -> ReplayRole in
            guard state.unverifiedBefore != nil, state.earlierOutages.at <= self.clock.now else { return .none }
            if state.earlierOutages.isRunning {
                guard state.earlierOutages.isFirst else { return .none }
                let slot = Wakeup()
                state.earlierOutages.waiting.append(slot)
                return .waits(slot)
            }
            state.earlierOutages.isRunning = true
            return .leads
        }
        switch role {
        case .none: break
        case .waits(let slot): _ = await slot.wait()
        case .leads: await self.replayEarlierOutagesNow()
        }
    }

    private func replayEarlierOutagesNow() async {
        let unverified = self.state.withLock { $0.unverifiedBefore }
        var failure: (any Error)?
        do {
            try await self.replayToPrimary(try await self.recordedChanges()) { state in
                // Another outage may have ended meanwhile.
                if state.unverifiedBefore == unverified { state.unverifiedBefore = nil }
            }
        } catch {
            failure = error
        }
        let waiting = self.state.withLock { state in
            state.earlierOutages.isRunning = false
            if failure != nil, !(failure is CancellationError) { state.earlierOutages.postpone(at: self.clock.now) }
            defer { state.earlierOutages.waiting = [] }
            return state.earlierOutages.waiting
        }
        for slot in waiting { slot.wake(.signal) }
        if let failure, !(failure is CancellationError) { self.notify(.failed(failure)) }
    }
}

extension FallbackTier: SwitchingTier {}

extension CacheError {
    /// Whether the tier works and rejects the request.
    fileprivate var isRefusal: Bool { self.code == .invalidArgument || self.code == .tierRefused }
}
