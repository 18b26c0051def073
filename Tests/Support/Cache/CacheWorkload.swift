// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
package import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// One process that reads and changes shared caches at random in all the ways that there are, and records a history.
///
/// - *Rows* have a source. All processes change each of them, except with write-behind. Beside write-through, some
///   changes go directly to the source, as those that `follow` reports do. A row carries a tag of its key,
///   and that of a shop, which changes with the version.
/// - *Hot* rows are read all the time. *Cold* rows are seldom changed and are read from memory only, so that nothing
///   repairs a wrong value before it is seen.
/// - *Counters* have no source, and change only by `update`.
/// - Eight *neighbours* are caches with the same keys and tags, whose changes share the tier and the bus.
///
/// All processes begin their changes on a common beat, so that calls of a few milliseconds overlap.
package final class CacheWorkload: Sendable {
    /// How the source is changed.
    package enum Writing: String, Sendable, Codable, CaseIterable {
        case aside, through, behind
    }

    /// How the cache is told of a change that was made directly in the source.
    package enum Announcement: String, Sendable, Codable, CaseIterable {
        case set, update, expire, remove, prefix
        /// A `set` whose lifetime can be over before the tier answers.
        case shortSet
        /// The invalidation of the tag of the key, or of the shop that the row had.
        case rowTag, shopTag
    }

    /// What all processes of a run have in common.
    package struct Plan: Sendable, Codable {
        package var writing: Writing
        /// Whether values expire during the run, and are served when a load fails.
        package var expires: Bool
        package var revalidationInterval: Duration
        /// The longest pause between two reads of a task.
        package var pause: Duration
        /// The times of the history after which nothing is changed, and at which the run ends.
        package var lastChange: Duration
        package var end: Duration
        /// The levels of which each read takes one at random.
        package var levels = [CacheOptions.Consistency.memory]
        /// The announcements of which each change takes one at random.
        package var announcements =
            Announcement.allCases + [.set, .set, .set, .set, .update, .remove, .shopTag, .shopTag]
        /// The number of rows in the memory of a process.
        package var capacity = 100

        /// Creates a plan.
        package init(
            _ writing: Writing,
            expires: Bool,
            revalidationInterval: Duration,
            pause: Duration,
            times: (lastChange: Duration, end: Duration)
        ) {
            (self.writing, self.expires, self.revalidationInterval) = (writing, expires, revalidationInterval)
            (self.pause, self.lastChange, self.end) = (pause, times.lastChange, times.end)
        }

        /// The configuration of each service.
        package var service: CacheServiceConfiguration {
            var configuration = CacheServiceConfiguration()
            configuration.revalidationInterval = self.revalidationInterval
            return configuration
        }
    }

    /// What a process has of its own.
    package struct Host: Sendable {
        package var process: Int
        package var clock: any LeaseClock
        /// The time of the history.
        package var now: @Sendable () -> Duration
        package var record: @Sendable (CacheHistoryEvent) -> Void

        /// Creates a host.
        package init(
            process: Int,
            clock: any LeaseClock,
            now: @escaping @Sendable () -> Duration,
            record: @escaping @Sendable (CacheHistoryEvent) -> Void
        ) {
            (self.process, self.clock, self.now, self.record) = (process, clock, now, record)
        }
    }

    typealias Numbers = SharedCache<String, Int>
    private struct InvalidValue: Error {}

    /// The number of processes.
    package static let processes = 3
    /// A tag of each value that is written and not loaded, by which a proxy recognises the request.
    package static let writtenTag = "written-by-a-caller"
    static let hotKeys = (0..<4).map { "h\($0)" }
    static let coldKeys = (0..<8).map { "c\($0)" }
    static let keys = hotKeys + coldKeys
    static let counterKeys = ["n0", "n1"]
    /// The `loadLease`, and what a slow load takes beyond the delay of the checker.
    package static let commitBound = Duration.seconds(3)
    private static let shops = 8
    private static let beat = Duration.milliseconds(500)

    let plan: Plan
    let host: Host
    let storage: any RowStorage
    /// The version of the last removal that this process has begun for each key; a `CacheChange` does not carry it.
    let removals = Mutex<[String: UInt64]>([:])
    /// The changes that the source commits after their writer has thrown an error.
    let lateCommits = AsyncStream<[CacheChange<String, Int>]>.makeStream()
    private let generator: Mutex<SeededGenerator>
    private let lastVersion = Mutex<UInt64>(0)

    /// Creates the work of one process until it is killed.
    package init(_ plan: Plan, host: Host, storage: any RowStorage, seed: UInt64) {
        (self.plan, self.host, self.storage) = (plan, host, storage)
        self.generator = Mutex(SeededGenerator(seed: seed))
    }

    /// Runs the service and the work until the end of the plan.
    package func run(_ service: CacheService, journal: some WriteJournal) async {
        for key in Self.keys { self.record(.changed(key: key, version: UInt64(Self.partialValue), .refused)) }
        do {
            let rows = try service.sharedCache("rows", of: Int.self, keyedBy: String.self) {
                self.configure(&$0, journal: journal)
            }
            let counters = try service.sharedCache("counters", of: Int.self, keyedBy: String.self) {
                // Without jitter, equal updates of one process write equal bytes.
                ($0.options.timeToLive, $0.options.jitter) = (.seconds(3600), 0)
            }
            let neighbours: [Numbers] = try (0..<8).map {
                try service.sharedCache("neighbour\($0)") { $0.options.timeToLive = .seconds(1) }
            }
            try await withCacheService(service) { _ in
                try await withThrowingDiscardingTaskGroup { group in
                    group.addTask { try await self.keepReading(rows, counters: counters) }
                    group.addTask { try await self.keepReading(rows, counters: counters) }
                    group.addTask { try await self.keepSweeping(rows, counters: counters) }
                    group.addTask { try await self.readTierAtEnd(rows) }
                    group.addTask { try await self.keepChanging(rows) }
                    group.addTask { await self.keepCommittingLate() }
                    group.addTask { try await self.keepBusy(neighbours) }
                    group.addTask { try await self.keepCounting(counters) }
                    group.addTask { try await self.keepWatching(service, rows: rows) }
                }
            }
        } catch {
            if !Task.isCancelled { self.record(.ended(error: "\(error)")) }
        }
    }

    private func configure(_ configuration: inout CacheConfiguration<String, Int>, journal: some WriteJournal) {
        configuration.capacity = .entries(self.plan.capacity)
        configuration.loadLease = .seconds(1)
        configuration.validation = { if $0 < 0 { throw InvalidValue() } }
        configuration.options.timeToLive = .seconds(self.plan.expires ? 4 : 3600)
        configuration.options.jitter = 0
        if self.plan.expires {
            configuration.options.staleIfError = .seconds(3600)
            configuration.options.softTimeout = .milliseconds(50)
            configuration.options.refreshAhead = .after(fraction: 0.5)
        }
        switch self.plan.writing {
        // The tier forgets tags while entries that they have invalidated are still there.
        case .aside: configuration.maximumInvalidatedTags = 2
        case .through: configuration.writing = .through(self)
        case .behind:
            // The manual asks for this: a read with a tag that a queued removal lacks would load the old row.
            configuration.tags = { [Self.tag($0)] }
            configuration.writing = .behind(self, journal: journal) {
                ($0.maximumDelay, $0.longestPause, $0.maximumAttempts) = (.milliseconds(500), .seconds(1), nil)
            }
        }
    }

    // MARK: - Reads

    private func loading(_ rows: Numbers) -> LoadingCache<String, Int> {
        rows.withBatchLoader { try await self.load($0, context: $1) }
    }

    private func keepReading(_ rows: Numbers, counters: Numbers) async throws {
        var options = Prefetcher<String, Int>.Options()
        options.following = { key in Self.hotKeys.drop { $0 != key }.dropFirst().first }
        let prefetcher = Prefetcher(self.loading(rows), options: options)
        while true {
            try await self.sleep(.microseconds(10)...self.plan.pause)
            let (start, level) = (self.host.now(), self.choose(self.plan.levels))
            guard start < self.plan.end else { return }
            if level != .source, self.random(8) == 0 {
                let key = self.choose(Self.counterKeys)
                if let value = try? await counters.get(key, consistency: level) {
                    self.recordRead(ofCounter: key, value: value, since: start, at: level)
                }
                continue
            }
            let found = try? await self.read(self.choose(Self.hotKeys), from: rows, at: level, prefetcher: prefetcher)
            for (key, value) in found ?? [:] { self.recordRead(of: key, value: value, since: start, at: level) }
        }
    }

    /// Reads in one of the ways, and returns what that tells about keys.
    private func read(
        _ key: String,
        from rows: Numbers,
        at level: CacheOptions.Consistency,
        prefetcher: Prefetcher<String, Int>
    ) async throws -> [String: Int?] {
        var options = rows.options.with { $0.consistency = level }
        // The cache cancels many of these loads.
        if self.random(8) == 0 { options.hardTimeout = .milliseconds(self.plan.expires ? 60 : 15) }
        do {
            switch self.random(16) {
            case 0...1 where level == .memory: return rows.cached(key).map { [key: $0] } ?? [:]
            case 2...3 where level != .source:
                return try await rows.get(key, consistency: level).map { [key: $0] } ?? [:]
            case 4, 5:
                return [key: try await prefetcher.value(for: key, options: options.with { $0.tags = [Self.tag(key)] })]
            case 6:
                try await self.loading(rows).warm(.keys(Self.hotKeys))
                return [:]
            case 7:
                let keys = Self.hotKeys.filter { _ in self.random(2) == 0 }
                let found = try await self.loading(rows).values(for: keys, options: options)
                return Dictionary(uniqueKeysWithValues: keys.map { ($0, found[$0]) })
            default: return [key: try await self.value(for: key, from: rows, options: options)]
            }
        } catch is NotFound {
            return [key: nil]
        }
    }

    private func value(for key: String, from rows: Numbers, options: CacheOptions) async throws -> Int? {
        do {
            return try await rows.value(for: key, options: options) { context in
                guard let value = try await self.load([key], context: context)[key] else { throw NotFound() }
                return value
            }
        } catch is NotFound {
            return nil
        }
    }

    /// Looks at all that is in memory each second, and loads some of the cold rows that are missing.
    private func keepSweeping(_ rows: Numbers, counters: Numbers) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            while self.host.now() < self.plan.end {
                let start = self.host.now()
                for key in Self.counterKeys {
                    if let value = counters.cached(key) { self.recordRead(ofCounter: key, value: value, since: start) }
                }
                for key in Self.keys {
                    if let value = rows.cached(key) {
                        self.recordRead(of: key, value: value, since: start)
                    } else if Self.coldKeys.contains(key), self.random(3) == 0 {
                        group.addTask {
                            guard let value = try? await [self.value(for: key, from: rows, options: rows.options)]
                            else { return }
                            self.recordRead(of: key, value: value[0], since: start, at: .memory)
                        }
                    }
                }
                try await self.sleep(.milliseconds(800) ... .milliseconds(1200))
            }
        }
    }

    /// Reads each row once from the tier, where a late write changes an entry without a message.
    private func readTierAtEnd(_ rows: Numbers) async throws {
        let wait = min(self.plan.lastChange + .seconds(8), self.plan.end) - self.host.now()
        try await self.host.clock.sleep(for: max(wait, .zero))
        for key in Self.keys {
            let start = self.host.now()
            guard let value = try? await rows.get(key, consistency: .confirmed) else { continue }
            self.recordRead(of: key, value: value, since: start, at: .confirmed)
        }
    }

    func recordRead(
        of key: String,
        value: Int?,
        since start: Duration,
        at level: CacheOptions.Consistency? = nil
    ) {
        let version = value.map { UInt64($0.magnitude) }
        self.record(.read(key: key, version: version), since: start) {
            ($0.consistency, $0.tags) = (level, version.map { [Self.shop(of: $0)] })
        }
    }

    // MARK: - Changes

    private func keepChanging(_ rows: Numbers) async throws {
        func changeable(_ keys: [String]) -> [String] {
            // Only one process may write a key behind.
            keys.enumerated().filter { self.plan.writing != .behind || $0.offset % Self.processes == self.host.process }
                .map(\.element)
        }
        let (hot, cold) = (changeable(Self.hotKeys), changeable(Self.coldKeys))
        defer { self.lateCommits.continuation.finish() }
        while try await self.nextBeat() {
            let keys = Set((0..<self.random(3)).map { _ in self.choose(self.random(4) == 0 ? cold : hot) })
            try await withThrowingDiscardingTaskGroup { group in
                for key in keys.sorted() {
                    group.addTask {
                        try await self.stagger()
                        if self.plan.writing == .aside || self.plan.writing == .through && self.random(4) == 0 {
                            try await self.changeDirectly(key, in: rows)
                        } else {
                            await self.write(key, through: rows)
                        }
                    }
                }
                // Invalidates the shop that rows move to just now; that would drop a change which is only queued.
                guard self.plan.writing != .behind, self.plan.announcements.contains(.shopTag), self.random(6) == 0
                else { return }
                try await self.stagger()
                try? await rows.invalidate(tag: Self.shop(of: self.nextVersion()))
            }
        }
    }

    private func keepBusy(_ neighbours: [Numbers]) async throws {
        while try await self.nextBeat() {
            let cache = self.choose(neighbours)
            let key = self.choose(Self.hotKeys)
            _ = try? await cache.value(for: key, tags: [Self.tag(key)]) { 0 }
            try? await cache.invalidate(tag: Self.tag(key))
        }
    }

    /// Changes a row in the source, and then tells the cache.
    private func changeDirectly(_ key: String, in rows: Numbers) async throws {
        let start = self.host.now()
        var announcement = self.choose(self.plan.announcements)
        var row = SourceRow(version: 0, isRemoved: self.random(5) == 0)
        var method: CacheHistoryEvent.Method?
        try await self.withSource {
            let old = try self.storage.row(key)
            row.version = self.nextVersion(above: old?.version ?? 0)
            row.changeVersion = old?.changeVersion ?? 0
            row.isDirect = true
            // With a writer, an update would change the source again.
            if announcement == .update, self.plan.writing != .aside { announcement = .set }
            switch announcement {
            case .set where row.isRemoved, .shortSet where row.isRemoved: announcement = .remove
            // An expired value may be served as a stale one.
            case .expire where self.plan.expires: announcement = .remove
            case .set, .shortSet, .update: method = .set
            case .shopTag:
                guard let old, !old.isRemoved else {
                    announcement = .rowTag
                    break
                }
                method = .invalidation(tag: Self.shop(of: old.version))
            case .expire, .remove, .prefix, .rowTag: break
            }
            self.record(.changing(key: key, version: row.version, isRemoval: row.isRemoved)) { $0.method = method }
            try self.store(row, for: key)
        }
        let outcome = await self.outcome {
            if case .invalidation(let tag)? = method { return try await rows.invalidate(tag: tag) }
            try await self.announce(row, for: key, by: announcement, to: rows)
        }
        guard let outcome else { return }
        self.record(.changed(key: key, version: row.version, outcome), since: start) { $0.method = method }
    }

    private func announce(_ row: SourceRow, for key: String, by announcement: Announcement, to rows: Numbers)
        async throws
    {
        let (value, options) = (Int(row.version), self.options(for: key, version: row.version, of: rows))
        switch announcement {
        case .set: try await rows.set(value, for: key, options: options)
        case .shortSet: try await rows.set(value, for: key, options: options.with { $0.timeToLive = .milliseconds(3) })
        case .update:
            do {
                try await rows.update(key, options: options) { row.isRemoved || $0 ?? 0 > value ? nil : value }
            } catch is CacheError {
                // The cache does not repeat an update.
                try await rows.remove(key)
            }
        case .expire: try await rows.expire(key)
        case .remove: try await rows.remove(self.random(4) == 0 ? [key, "other"] : [key])
        case .prefix: try await self.random(4) == 0 ? rows.invalidateAll() : rows.invalidate(prefix: key)
        case .rowTag, .shopTag: try await rows.invalidate(tag: Self.tag(key))
        }
    }

    /// Changes a row by write-through or write-behind.
    private func write(_ key: String, through rows: Numbers) async {
        let (start, version, isRemoval) = (self.host.now(), self.nextVersion(), self.random(5) == 0)
        self.record(.changing(key: key, version: version, isRemoval: isRemoval)) {
            $0.isWriteThrough = self.plan.writing == .through
        }
        let failures = rows.statistics().invalidationFailures
        var outcome = await self.outcome {
            guard !isRemoval else {
                self.removals.withLock { $0[key] = version }
                return try await rows.removeFromSource(key)
            }
            let value = self.random(10) == 0 ? -Int(version) : Int(version)
            try await rows.writeToSource(value, for: key, options: self.options(for: key, version: version, of: rows))
        }
        // A write-through reports a failure of the tier, and does not throw it.
        if outcome == .returned, rows.statistics().invalidationFailures > failures { outcome = .failed }
        if let outcome { self.record(.changed(key: key, version: version, outcome), since: start) }
    }

    private func outcome(of call: () async throws -> Void) async -> CacheHistoryEvent.Outcome? {
        do {
            try await call()
            return self.plan.writing == .behind ? .queued : .returned
        } catch let error as CacheError where error.code == .tierUnavailable || error.code == .tierRefused {
            return self.plan.writing == .behind ? .queued : .failed
        } catch let error as CacheError where error.code == .storage {
            return .refused
        } catch {
            return error is InvalidValue ? .refused : nil
        }
    }

    // MARK: - Health

    private func keepWatching(_ service: CacheService, rows: Numbers) async throws {
        while self.host.now() < self.plan.end {
            try await self.host.clock.sleep(for: .seconds(1))
            self.record(.health(failing: service.failures.keys.map(\.description).sorted()))
            for letter in rows.deadLetters() {
                guard case .set(let value) = letter.change.action else { continue }
                self.record(.deadLetter(key: letter.change.key, version: UInt64(value.magnitude)))
            }
        }
    }

    // MARK: - Small things

    static func tag(_ key: String) -> String { "row/\(key)" }

    /// The shop of a version; the changes of one beat have the same one.
    static func shop(of version: UInt64) -> String {
        "shop/\(Int(.microseconds(version / 10) / Self.beat) % Self.shops)"
    }

    private func options(for key: String, version: UInt64, of rows: Numbers) -> CacheOptions {
        rows.options.with { $0.tags = [Self.tag(key), Self.shop(of: version), Self.writtenTag] }
    }

    /// Returns a version that no other call has: the microseconds of the history, and the process as the last digit.
    func nextVersion(above other: UInt64 = 0) -> UInt64 {
        let now = UInt64(self.host.now() / .microseconds(1))
        return self.lastVersion.withLock { last in
            last = (max(now, last / 10, other / 10) + 1) * 10 + UInt64(self.host.process)
            return last
        }
    }

    func random(_ count: Int) -> Int { self.generator.withLock { Int.random(in: 0..<count, using: &$0) } }

    func choose<Element>(_ elements: [Element]) -> Element { elements[self.random(elements.count)] }

    func sleep(_ range: ClosedRange<Duration>) async throws {
        try await self.host.clock.sleep(for: self.generator.withLock { $0.duration(in: range) })
    }

    /// Waits for the next beat, and returns whether changes go on.
    func nextBeat() async throws -> Bool {
        let now = self.host.now()
        try await self.host.clock.sleep(for: Self.beat * (Int(now / Self.beat) + 1) - now)
        return self.host.now() < self.plan.lastChange
    }

    /// Waits for a time between a fraction of a round trip and several of them, on a fast or a slow way.
    func stagger() async throws { try await self.sleep(.zero ... .microseconds(250 << self.random(8))) }

    func record(
        _ kind: CacheHistoryEvent.Kind,
        since start: Duration? = nil,
        details: (inout CacheHistoryEvent) -> Void = { _ in }
    ) {
        let now = self.host.now()
        var event = CacheHistoryEvent(kind, process: self.host.process, time: (start ?? now)...now)
        details(&event)
        self.host.record(event)
    }
}
