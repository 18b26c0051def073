// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
package import HoldfastCore
package import HoldfastTesting
import Synchronization

/// A row of the source of ``CacheWorkload``.
package struct SourceRow: Sendable, Codable {
    /// The version in the history.
    package var version: UInt64
    package var isRemoved: Bool
    /// The version of the last `CacheChange`, by which the source ignores older ones.
    package var changeVersion: UInt64 = 0
}

/// Where the rows of ``CacheWorkload`` are.
package protocol RowStorage: Sendable {
    /// Returns a row; `nil` if it was never written.
    func row(_ key: String) throws -> SourceRow?
    /// Replaces a row.
    func store(_ row: SourceRow, for key: String) throws
}

extension RowStorage {
    /// The state of the source at the end of a history.
    package func finalEvents(at time: Duration) throws -> [CacheHistoryEvent] {
        try CacheWorkload.keys.map { key in
            let version = try self.row(key).flatMap { $0.isRemoved ? nil : $0.version }
            return CacheHistoryEvent(.stored(key: key, version: version), process: nil, time: time...time)
        }
    }
}

/// One process that reads and changes a shared cache at random in all the ways that there are, and records a history.
package final class CacheWorkload: Sendable {
    /// How the source is changed.
    package enum Writing: String, Sendable, Codable, CaseIterable {
        case aside, through, behind
    }

    /// What all processes of a run have in common.
    package struct Plan: Sendable, Codable {
        package var writing: Writing
        /// Whether values expire during the run, and are served when a load fails.
        package var expires: Bool
        package var revalidationInterval: Duration
        /// The longest pause between two operations of a task.
        package var pause: Duration
        /// The times of the history after which nothing is changed, and at which the run ends.
        package var lastChange: Duration
        package var end: Duration
        /// The levels of which each read takes one at random.
        package var levels = [CacheOptions.Consistency.memory]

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

    private typealias Rows = SharedCache<String, Int>
    private struct SourceFailure: Error {}
    private struct InvalidValue: Error {}

    /// The number of processes.
    package static let processes = 3
    /// The keys; each is changed by one process.
    package static let keys = (0..<6).map { "\($0)" }

    private let plan: Plan
    private let host: Host
    private let storage: any RowStorage
    private let generator: Mutex<SeededGenerator>

    /// Creates the work of one process until it is killed.
    package init(_ plan: Plan, host: Host, storage: any RowStorage, seed: UInt64) {
        (self.plan, self.host, self.storage) = (plan, host, storage)
        self.generator = Mutex(SeededGenerator(seed: seed))
    }

    /// Runs the service and the work until the end of the plan.
    package func run(_ service: CacheService, journal: some WriteJournal) async {
        do {
            let rows = try service.sharedCache("rows", of: Int.self, keyedBy: String.self) {
                self.configure(&$0, journal: journal)
            }
            try await withCacheService(service) { _ in
                try await withThrowingDiscardingTaskGroup { group in
                    group.addTask { try await self.keepReading(rows) }
                    group.addTask { try await self.keepReading(rows) }
                    group.addTask { try await self.keepChanging(rows) }
                    group.addTask { try await self.keepWatching(service, rows: rows) }
                }
            }
        } catch {
            if !Task.isCancelled { self.record(.ended(error: "\(error)")) }
        }
    }

    private func configure(_ configuration: inout CacheConfiguration<String, Int>, journal: some WriteJournal) {
        configuration.capacity = .entries(5)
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
        case .aside: break
        case .through: configuration.writing = .through(self)
        case .behind:
            configuration.writing = .behind(self, journal: journal) {
                ($0.maximumDelay, $0.longestPause, $0.maximumAttempts) = (.milliseconds(500), .seconds(1), nil)
            }
        }
    }

    // MARK: - Reads

    private func keepReading(_ rows: Rows) async throws {
        var options = Prefetcher<String, Int>.Options()
        options.following = { key in Int(key).map { "\(($0 + 1) % Self.keys.count)" } }
        let prefetcher = Prefetcher(rows, options: options) { keys, _ in try await self.load(keys) }
        while try await self.pause(until: self.plan.end) {
            let key = Self.keys[self.random(Self.keys.count)]
            let start = self.host.now()
            let levels = self.plan.levels
            let level = levels[levels.count > 1 ? self.random(levels.count) : 0]
            let found = (try? await self.read(key, from: rows, at: level, prefetcher: prefetcher)) ?? [:]
            for (key, value) in found {
                self.record(.read(key: key, version: value.map { UInt64($0.magnitude) }), since: start, at: level)
            }
        }
    }

    /// Reads in one of the ways, and returns what that tells about keys.
    private func read(
        _ key: String,
        from rows: Rows,
        at level: CacheOptions.Consistency,
        prefetcher: Prefetcher<String, Int>
    ) async throws -> [String: Int?] {
        let options = rows.options.with { $0.consistency = level }
        do {
            switch self.random(16) {
            case 0...1 where level == .memory: return rows.cached(key).map { [key: $0] } ?? [:]
            case 2...3 where level != .source:
                return try await rows.get(key, consistency: level).map { [key: $0] } ?? [:]
            case 4, 5:
                return [key: try await prefetcher.value(for: key, options: options.with { $0.tags = [Self.tag(key)] })]
            case 6:
                try await rows.warm(.keys(Self.keys)) { try await self.load($0) }
                return [:]
            case 7:
                let keys = Self.keys.filter { _ in self.random(2) == 0 }
                let found = try await rows.values(for: keys, options: options) { keys, context in
                    context.tags = Set(keys.map(Self.tag))
                    return try await self.load(keys)
                }
                return Dictionary(uniqueKeysWithValues: keys.map { ($0, found[$0]) })
            default:
                let value = try await rows.value(for: key, options: options) { context in
                    // Some loaders know their tags only at the end.
                    defer { context.tags.insert(Self.tag(key)) }
                    guard let value = try await self.load([key])[key] else { throw NotFound() }
                    return value
                }
                return [key: value]
            }
        } catch is NotFound {
            return [key: nil]
        }
    }

    private func load(_ keys: [String]) async throws -> [String: Int] {
        var found: [String: Int] = [:]
        for key in keys { found[key] = try self.storage.row(key).flatMap { $0.isRemoved ? nil : Int($0.version) } }
        try await self.host.clock.sleep(for: .milliseconds(self.random(20) == 0 ? self.random(3500) : self.random(20)))
        if self.random(8) == 0 { throw SourceFailure() }
        return found
    }

    // MARK: - Changes

    private func keepChanging(_ rows: Rows) async throws {
        // Few changes, so that an old value has the time to show.
        while try await self.pause(until: self.plan.lastChange, times: 4) {
            let key = Self.keys[self.host.process + Self.processes * self.random(Self.keys.count / Self.processes)]
            let version = UInt64(self.host.now() / .microseconds(1)) + 1
            let row = SourceRow(version: version, isRemoved: self.random(4) == 0)
            let start = self.host.now()
            self.record(.changing(key: key, version: version, isRemoval: row.isRemoved))
            if self.plan.writing == .aside { try self.store(row, for: key) }
            let outcome = await self.outcome {
                if self.plan.writing == .aside {
                    try await self.announce(row, for: key, to: rows)
                } else {
                    try await self.write(row, for: key, through: rows)
                }
            }
            if let outcome { self.record(.changed(key: key, version: version, outcome), since: start) }
        }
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

    /// Tells the cache of a change of the source.
    private func announce(_ row: SourceRow, for key: String, to rows: Rows) async throws {
        switch self.random(10) {
        case 0, 1:
            guard !row.isRemoved else { return try await rows.remove([key, "other"]) }
            try await rows.set(Int(row.version), for: key, options: self.options(for: key, of: rows))
        case 2 where !self.plan.expires: try await rows.expire(key)
        case 3, 4, 5: try await rows.invalidate(tag: Self.tag(key))
        case 6: try await self.random(3) == 0 ? rows.invalidateAll() : rows.invalidate(prefix: key)
        default: try await rows.remove(key)
        }
    }

    private func write(_ row: SourceRow, for key: String, through rows: Rows) async throws {
        guard !row.isRemoved else { return try await rows.removeFromSource(key) }
        let value = self.random(10) == 0 ? -Int(row.version) : Int(row.version)
        try await rows.writeToSource(value, for: key, options: self.options(for: key, of: rows))
    }

    private func store(_ row: SourceRow, for key: String) throws {
        try self.storage.store(row, for: key)
        self.record(.stored(key: key, version: row.isRemoved ? nil : row.version))
    }

    // MARK: - Health

    private func keepWatching(_ service: CacheService, rows: Rows) async throws {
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

    private static func tag(_ key: String) -> String { "row/\(key)" }

    private func options(for key: String, of rows: Rows) -> CacheOptions {
        rows.options.with { $0.tags = [Self.tag(key)] }
    }

    private func random(_ count: Int) -> Int { self.generator.withLock { Int.random(in: 0..<count, using: &$0) } }

    /// Waits before the next operation, and returns whether there is one.
    private func pause(until end: Duration, times: Int = 1) async throws -> Bool {
        let longest = self.plan.pause * times
        try await self.host.clock.sleep(for: self.generator.withLock { $0.duration(in: .microseconds(10)...longest) })
        return self.host.now() < end
    }

    private func record(
        _ kind: CacheHistoryEvent.Kind,
        since start: Duration? = nil,
        at level: CacheOptions.Consistency? = nil
    ) {
        let now = self.host.now()
        var event = CacheHistoryEvent(kind, process: self.host.process, time: (start ?? now)...now)
        event.consistency = level
        self.host.record(event)
    }
}

extension CacheWorkload: CacheWriter {
    /// Writes changes unless the source has newer ones; fails from time to time, before or after that.
    package func write(_ changes: [CacheChange<String, Int>]) async throws {
        try await self.host.clock.sleep(for: .milliseconds(self.random(20)))
        if self.random(12) == 0 { throw SourceFailure() }
        var rejected: [String: any Error] = [:]
        for change in changes {
            guard try change.version > self.storage.row(change.key)?.changeVersion ?? 0 else { continue }
            var row = SourceRow(version: 0, isRemoved: true, changeVersion: change.version)
            if case .set(let value) = change.action {
                (row.version, row.isRemoved) = (UInt64(value.magnitude), false)
            }
            if self.plan.writing == .behind, !row.isRemoved, row.version % 32 == 0 {
                self.record(.rejected(key: change.key, version: row.version))
                rejected[change.key] = PermanentWriteFailure("the row violates a constraint")
            } else {
                try self.store(row, for: change.key)
            }
        }
        guard rejected.isEmpty else { throw PartialWriteFailure(rejected) }
        if self.random(12) == 0 { throw SourceFailure() }
    }
}
