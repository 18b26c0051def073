// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
package import HoldfastSystem

/// All caches of a tier, and the processes that use them.
package struct CacheOverview: Sendable {

    /// The most caches that are listed.
    private static let maximumCaches = 1000

    /// The name of the tier.
    package let tier: String
    /// What its servers and processes say.
    package let status: TierStatus
    /// How far its entries are counted; `nil` if it cannot count.
    package let count: Coverage?
    /// Why parts of the overview are missing, as sentences.
    package var problems: [String] = []

    /// The caches, sorted by name.
    package var caches: [CacheSummary] = []

    /// The processes, sorted by name.
    package var processes: [ProcessReport] { self.status.processes }

    /// Lists the caches that processes report or that have keys in the tier.
    init(of tier: String, status: TierStatus, census: RollingCensus, at now: Int64) {
        (self.tier, self.status, self.count) = (tier, status, census.coverage(at: now))
        self.problems = status.refusals + [status.failure, status.busFailure, census.problem].compactMap(\.self)
        func stored(_ counts: KeyCounts) -> CacheSummary.Stored? {
            census.coverage(at: now).map {
                .init(entries: counts.entries, bytes: census.hasOnlyNames ? nil : counts.bytes, coverage: $0)
            }
        }
        var caches: [[UInt8]: CacheSummary] = [:]
        for process in self.processes {
            for state in process.caches {
                let user = CacheSummary.User(process: process, state: state)
                caches[Array(state.name.utf8), default: CacheSummary(name: state.name)].users.append(user)
            }
            if process.omitted > 0 { self.problems.append("\(process.name) has left out \(process.omitted) caches") }
        }
        for (bytes, counts) in census.counts where counts.entries + counts.tombstones > 0 || caches[bytes] != nil {
            let name = String(decoding: bytes, as: UTF8.self)
            guard caches[bytes] != nil || Self.isCache(name) else { continue }
            caches[bytes, default: CacheSummary(name: name)].stored = stored(counts)
        }
        if caches.count > Self.maximumCaches {
            self.problems.append("only \(Self.maximumCaches) of \(caches.count) caches are listed")
        }
        let coverage = self.coverage
        self.caches = caches.sorted { $0.key.lexicographicallyPrecedes($1.key) }.prefix(Self.maximumCaches).map {
            var cache = $0.value
            if cache.isShared, cache.stored == nil { cache.stored = stored(KeyCounts()) }
            cache.coverage = coverage
            return cache
        }
    }

    /// Whether the figures of processes are those of all, and the age of the oldest.
    private var coverage: Coverage {
        let isComplete =
            !self.status.isCollecting && self.status.silent.isEmpty && self.processes.allSatisfy { $0.omitted == 0 }
        return Coverage(isComplete ? .complete : .partial, age: self.processes.map(\.age).max() ?? .zero)
    }

    /// Whether a namespace is that of a cache, and not one with dictionaries, saved keys or other records.
    private static func isCache(_ name: String) -> Bool {
        (try? CacheService.check(name)) != nil && name != "hf-dictionaries" && !name.hasSuffix("#keys")
    }

    /// The cache with a name.
    package func cache(named name: String) -> CacheSummary? {
        self.caches.first { $0.name.utf8.elementsEqual(name.utf8) }
    }

    /// The tier for scripts.
    package var tierJSON: JSONValue {
        .object([
            "name": .string(self.tier),
            "used_bytes": self.status.memory.map { .integer($0.used) } ?? .null,
            "maximum_bytes": self.status.memory?.maximum.map(JSONValue.integer) ?? .null,
            "count": self.count.map {
                .object(["complete": .bool($0.kind == .complete), "age_s": .decimal($0.age.inSeconds, places: 1)])
            } ?? .null,
        ])
    }

    /// The overview for scripts.
    package var json: JSONValue {
        let processes = self.processes.map { process -> JSONValue in
            let age = JSONValue.decimal(process.age.inSeconds, places: 1)
            return .object(process.identity + ["age_s": age, "failing": .array(process.failing.map(JSONValue.string))])
        }
        return .object([
            "tier": self.tierJSON,
            "collecting": .bool(self.status.isCollecting),
            "coverage": self.coverage.json,
            "problems": .array(self.problems.map(JSONValue.string)),
            "processes": .array(processes),
            "caches": .array(self.caches.map(\.json)),
        ])
    }
}

/// One cache: its entries in the tier, and what its processes report.
package struct CacheSummary: Sendable {
    /// A process that has the cache.
    package struct User: Sendable {
        /// The process.
        package let process: ProcessReport
        let state: ProcessReport.CacheState

        /// The numbers of the cache in this process.
        package var figures: CacheFigures { self.state.figures }
    }

    /// The entries of a cache in its tier.
    package struct Stored: Sendable {
        /// Their number; without ``bytes``, that of the keys, among which are removed and expired ones.
        package let entries: Int64
        /// Their bytes; `nil` if the server does not tell them.
        package let bytes: Int64?
        /// How far they are counted.
        package let coverage: Coverage

        fileprivate var json: JSONValue {
            let bytes = self.bytes.map(JSONValue.integer) ?? .null
            return .object(["entries": .integer(self.entries), "bytes": bytes, "coverage": self.coverage.json])
        }
    }

    /// A key that is read often.
    package struct HotKey: Sendable {
        /// The key.
        package let key: String
        /// Its share of the sampled reads of all processes, 0 to 1.
        package let share: Double
    }

    /// A change that a process could not write to the source.
    package struct Letter: Sendable {
        /// The key.
        package let key: String
        /// The type of the error; `nil` if it is from an earlier run of the program.
        package let error: String?
        /// The name of the process.
        package let process: String
    }

    /// The name.
    package let name: String
    /// The keys in the tier; `nil` if they are not counted.
    package var stored: Stored?
    /// Whether all processes have reported.
    var coverage = Coverage(.partial)
    /// The processes, sorted by name.
    package var users: [User] = []

    /// Whether the cache keeps entries in the tier.
    package var isShared: Bool { self.stored != nil || self.users.isEmpty || self.users.contains { $0.state.shared } }

    /// The sums over all processes.
    package var figures: CacheFigures { CacheFigures(adding: self.users.map(\.figures)) }

    /// The keys that are read most often, the most frequent one first.
    package var hotKeys: [HotKey] {
        let sampled = max(1, self.users.reduce(0) { $0 + Double($1.state.sampled) })
        var reads: [String: Double] = [:]
        for hot in self.users.flatMap(\.state.hot) { reads[hot.key, default: 0] += Double(hot.reads) }
        return reads.sorted { $0.value == $1.value ? $0.key < $1.key : $0.value > $1.value }
            .prefix(ProcessReport.maximumHotKeys).map { HotKey(key: $0.key, share: min(1, $0.value / sampled)) }
    }

    /// The most recent dead letters of each process, in turns.
    package var deadLetters: [Letter] {
        let all = (0..<ProcessReport.maximumLetters).flatMap { index in
            self.users.compactMap { user in
                user.state.letters.dropFirst(index).first.map {
                    Letter(key: $0.key, error: $0.error, process: user.process.name)
                }
            }
        }
        return Array(all.prefix(ProcessReport.maximumLetters))
    }

    private var members: JSONObject {
        let members: JSONObject = [
            "name": .string(self.name),
            "shared": .bool(self.isShared),
            "tier": self.stored?.json ?? .null,
            "coverage": self.coverage.json,
            "process_count": .integer(Int64(self.users.count)),
        ]
        return members + self.figures.members
    }

    /// The sums for scripts.
    package var json: JSONValue { .object(self.members) }

    /// The sums, the processes, hot keys and dead letters for scripts.
    package var detailedJSON: JSONValue {
        var members = self.members
        members["processes"] = .array(
            self.users.map { user in
                let age: JSONObject = ["age_s": .decimal(user.process.age.inSeconds, places: 1)]
                return .object(user.process.identity + age + user.figures.members)
            }
        )
        members["hot_keys"] = .array(
            self.hotKeys.map { .object(["key": .string($0.key), "share": .decimal($0.share, places: 4)]) }
        )
        members["hot_keys_coverage"] = Coverage(.sampled, age: self.coverage.age).json
        members["recent_dead_letters"] = .array(
            self.deadLetters.map {
                .object(["key": .string($0.key), "error": .optional($0.error), "process": .string($0.process)])
            }
        )
        return .object(members)
    }
}
