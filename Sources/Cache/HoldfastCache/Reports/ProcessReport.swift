// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore
package import HoldfastSystem
import Synchronization

/// What a process tells operators about its caches.
///
/// It has no values, and no keys of caches that are only local.
package struct ProcessReport: Codable, Sendable {
    /// One cache of the process.
    package struct CacheState: Codable, Sendable {
        /// The name of the cache.
        package let name: String
        package let shared: Bool
        /// Its numbers since the start of the process.
        package var figures: CacheFigures
        /// Whether it follows changes on the bus; `nil` from earlier versions.
        package var broadcast: Bool?
        /// Whether only the number of its entries is limited.
        package var unbounded: Bool?
        /// Its open loads, and those around the latest failures.
        package var recent: RecentCalls?
        /// Its other kinds of calls that are open or have failed lately.
        package var calls: [String: RecentCalls]?
        /// The number of reads among which the hot keys were counted.
        package var sampled: UInt32 = 0
        package var hot: [HotKey] = []
        /// The most recent dead letters.
        package var letters: [Letter] = []

        /// Its loads and its other kinds of calls.
        package var allCalls: [String: RecentCalls] {
            var kinds = self.calls ?? [:]
            kinds[CallKind.load.name] = self.recent
            return kinds
        }
    }

    package struct HotKey: Codable, Sendable {
        package let key: String
        package let reads: UInt32
    }

    package struct Letter: Codable, Sendable {
        package let key: String
        /// The type of the error; its message may contain a value.
        package let error: String?
    }

    /// What an operator remembers of an earlier report.
    package struct Past: Sendable {
        /// The figures of each cache.
        package var figures: [String: CacheFigures]
        /// How long ago the operator saw them.
        package var age: Duration

        package init(figures: [String: CacheFigures] = [:], age: Duration = .zero) {
            self.figures = figures
            self.age = age
        }
    }

    private enum CodingKeys: CodingKey {
        case id, name, listening, failing, caches, omitted, incidents, calls, ended, uptime, error, hasTerminal,
            lockStore
    }

    /// The most hot keys of a cache.
    package static let maximumHotKeys = 10
    /// The most dead letters of a cache that are named.
    package static let maximumLetters = 20

    /// A random string for each start of a cache service.
    package let id: String
    /// The process, as `program[pid]@host`.
    package var name: String
    /// Whether the process receives messages of a bus.
    package let listening: Bool
    /// The parts of the service that do not work.
    package var failing: [String]
    /// Its caches.
    package var caches: [CacheState]
    /// The number of caches that did not fit into the report.
    package var omitted: UInt32 = 0
    /// The name of a lock for each recent `LockIncident`.
    package var incidents: [String: String]?
    /// The kinds of calls of its locks and persist drivers that are open or have failed lately.
    package var calls: [String: RecentCalls]?
    /// Whether no further report is to be expected: the process shuts down, or reports only while it has failures.
    package var ended: Bool?
    /// The seconds for which its cache service had run; `nil` from earlier versions.
    package var uptime: Double?
    /// The type of the error that has ended the process.
    package var error: String?
    /// Whether its input is a terminal.
    package var hasTerminal: Bool?
    /// Where its locks are; `nil` from earlier versions, and if that is not known.
    package var lockStore: LockStoreIdentity?
    /// Its caches five to ten minutes ago, if the operator has watched for so long.
    package var earlier = Past()
    /// Its caches less than a minute ago, likewise.
    package var lately = Past()
    /// How long ago the report was stored, by the clock of the tier.
    package var age = Duration.zero

    /// The name of its program.
    package var program: String { Self.program(of: self.name) }

    /// Returns the program in the name of a process.
    package static func program(of process: String) -> String { String(process.prefix { $0 != "[" }) }

    /// Whether calls of its locks have failed lately, or wait.
    package var hasLockFailures: Bool {
        self.incidents?.isEmpty == false || self.calls?.values.contains(where: \.isNotable) == true
    }

    /// Leaves out the keys, or else a quarter of the caches.
    ///
    /// - Returns: Whether there was anything to leave out.
    mutating func shorten() -> Bool {
        guard !self.caches.isEmpty else { return false }
        if self.caches.contains(where: { !$0.hot.isEmpty || !$0.letters.isEmpty }) {
            for index in self.caches.indices { (self.caches[index].hot, self.caches[index].letters) = ([], []) }
        } else {
            let count = (self.caches.count + 3) / 4
            self.caches.removeLast(count)
            self.omitted += UInt32(count)
        }
        return true
    }

    /// The members that identify the process.
    package var identity: JSONObject { ["id": .string(self.id), "name": .string(self.name)] }
}

/// The numbers of a cache in one process, or their sums over several.
package struct CacheFigures: Codable, Sendable {
    /// A number, by its name in JSON.
    package enum Name: String, CaseIterable, Sendable {
        case entries, bytes, hits, misses, stale, reads, loads, evictions
        case readsPerSecond = "reads_per_s"
        case loadFailures = "load_failures"
        case loadMilliseconds = "load_ms"
        case savedMilliseconds = "saved_ms"
        case costMilliseconds = "cost_ms"
        case savedBySharingMilliseconds = "saved_by_sharing_ms"
        case loaderMilliseconds = "loader_ms"
        case tierHits = "tier_hits"
        case tierMisses = "tier_misses"
        case tierFailures = "tier_failures"
        case pendingWrites = "pending_writes"
        case deadLetters = "dead_letters"
    }

    /// The highest number, which JavaScript still reads exactly, and which keeps sums from overflowing.
    private static let limit: Int64 = 1 << 53

    private var numbers: [String: Int64] = [:]

    init(_ statistics: CacheStatistics) {
        let hits = statistics.hits &+ statistics.negativeHits
        let counters: [Name: UInt64] = [
            .hits: hits, .misses: statistics.misses, .stale: statistics.staleServes,
            .reads: hits &+ statistics.misses &+ statistics.staleServes, .loads: statistics.loads,
            .evictions: statistics.evictions, .loadFailures: statistics.loadFailures, .tierHits: statistics.tierHits,
            .tierMisses: statistics.tierMisses, .tierFailures: statistics.tierFailures,
        ]
        for (name, number) in counters { self[name] = Int64(clamping: number) }
        self[.loadMilliseconds] = statistics.loadTimes.total.millisecondsRoundedUp
        self[.savedMilliseconds] = statistics.balance.saved.millisecondsRoundedUp
        self[.costMilliseconds] = statistics.balance.cost.millisecondsRoundedUp
        self[.savedBySharingMilliseconds] = statistics.balance.savedBySharing.millisecondsRoundedUp
        self[.loaderMilliseconds] = statistics.balance.loadTime.millisecondsRoundedUp
        (self[.entries], self[.bytes]) = (Int64(statistics.count), Int64(statistics.bytes))
        (self[.pendingWrites], self[.deadLetters]) = (Int64(statistics.pendingWrites), Int64(statistics.deadLetters))
    }

    package init(adding all: [CacheFigures]) {
        for figures in all { for name in Name.allCases { self[name] += figures[name] } }
    }

    /// Reads an object of numbers; those of later versions are ignored.
    package init(from decoder: any Decoder) throws {
        self.numbers = try [String: Int64](from: decoder)
        // Programs of 0.5 report neither, and their advice rests on the other two.
        guard self.numbers[Name.loaderMilliseconds.rawValue] == nil else { return }
        self[.loaderMilliseconds] = self[.loadMilliseconds]
        self[.savedBySharingMilliseconds] = self[.savedMilliseconds]
    }

    /// Writes an object of numbers.
    package func encode(to encoder: any Encoder) throws { try self.numbers.encode(to: encoder) }

    /// A number; 0 if the process has not reported it.
    package subscript(name: Name) -> Int64 {
        get { min(max(0, self.numbers[name.rawValue] ?? 0), Self.limit) }
        set { self.numbers[name.rawValue] = newValue }
    }

    /// The fraction of reads that memory answered with a fresh value; `nil` without reads.
    package var hitRatio: Double? { self[.reads] == 0 ? nil : min(1, Double(self[.hits]) / Double(self[.reads])) }

    /// What the cache has saved and cost.
    package var balance: CacheBalance {
        CacheBalance(
            saved: .milliseconds(self[.savedMilliseconds]),
            cost: .milliseconds(self[.costMilliseconds]),
            savedBySharing: .milliseconds(self[.savedBySharingMilliseconds]),
            loads: UInt64(self[.loads]),
            loadTime: .milliseconds(self[.loaderMilliseconds])
        )
    }

    package var members: JSONObject {
        var members: JSONObject = [:]
        for name in Name.allCases { members[name.rawValue] = .integer(self[name]) }
        members["hit_ratio"] = self.hitRatio.map { .decimal($0, places: 4) } ?? .null
        members["advice"] = .optional(self.balance.advice)
        return members
    }
}

extension CacheService {
    /// Returns the report of this process.
    ///
    /// With keys, it also samples some of the next reads of shared caches, for their hot keys.
    package func reportForOperators(id: String = "", withKeys: Bool = false) -> ProcessReport {
        let locks = self.state.withLock { $0.otherLocks } ?? self.locks?.locks
        return ProcessReport(
            id: id,
            name: self.name,
            listening: self.isListening,
            failing: self.reportedFailures.keys.map(\.description).sorted(),
            caches: self.caches.map { $0.stateForOperators(withKeys: withKeys) }.sorted { $0.name < $1.name },
            incidents: locks?.incidents,
            calls: self.recentStorageCalls.merging(locks?.recentCalls ?? [:]) { $1 }
        )
    }

    /// Keeps the calls that a shutdown cancels from counting as failures in the reports.
    package func noteShutdown() {
        (self.state.withLock { $0.otherLocks } ?? self.locks?.locks)?.noteShutdown()
        self.storageCalls.noteShutdown()
        for cache in self.caches { cache.calls.noteShutdown() }
    }
}

extension ProcessReport {
    /// Creates the report of a server, which has only the locks of its clients.
    package init(of locks: LockService) {
        let name = locks.processName
        self.init(
            id: name,
            name: name,
            listening: true,
            failing: [],
            caches: [],
            incidents: locks.incidents,
            calls: locks.recentCalls,
            ended: true
        )
    }
}

extension CacheCore {
    /// The state for a report to operators; hot keys are counted from the first call on.
    func stateForOperators(withKeys: Bool) -> ProcessReport.CacheState {
        let statistics = self.statistics()
        let figures = CacheFigures(statistics)
        var state = ProcessReport.CacheState(name: self.name, shared: self.tierClient != nil, figures: figures)
        (state.broadcast, state.unbounded) = (self.isBroadcast, statistics.unit == .entries)
        self.calls.setOpenCalls(self.openLoads, of: .load)
        var calls = self.calls.recent
        state.recent = calls.removeValue(forKey: CallKind.load.name) ?? RecentCalls()
        state.calls = calls.merging(self.source?.recentAttempts ?? [:]) { $1 }
        state.figures[.loadFailures] = self.calls.failures(of: .load)
        guard withKeys, self.isShared else { return state }
        self.memory.addHotKeys(to: &state)
        state.letters = (self.source?.deadLetters ?? []).suffix(ProcessReport.maximumLetters).reversed().map {
            ProcessReport.Letter(key: $0.key.name, error: $0.error.map(ErrorLabel.of))
        }
        return state
    }
}

extension TypedMemory {
    func addHotKeys(to state: inout ProcessReport.CacheState) {
        let sample = self.observation.continueHotKeys()
        state.sampled = UInt32(clamping: sample.reads)
        state.hot = sample.keys.counts.filter { $0.value > 1 && $0.value * 100 >= sample.reads }
            .sorted { $0.value > $1.value }.prefix(ProcessReport.maximumHotKeys)
            .map { ProcessReport.HotKey(key: self.box($0.key).name, reads: UInt32(clamping: $0.value)) }
    }

    func endHotKeys() { self.observation.endHotKeys() }
}
