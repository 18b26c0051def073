// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastSupport

/// All caches of a tier, and the processes that use them.
package struct CacheOverview: Sendable {
    /// The state of the count of the tier's entries.
    package struct Count: Sendable {
        /// Whether all keys were counted; otherwise the numbers are lower bounds.
        package let isComplete: Bool
        /// How long ago the count began.
        package let age: Duration
    }

    /// The most caches that are listed.
    private static let maximumCaches = 1000

    /// The name of the tier.
    package let tier: String
    /// The memory of its servers; `nil` if they do not tell it.
    package var memory: TierMemory?
    /// The count of its entries; `nil` if it cannot count.
    package var count: Count?
    /// Whether processes without a bus may not have answered yet.
    package var isCollecting = false
    /// Why parts of the overview are missing, as sentences.
    package var problems: [String] = []
    /// The processes, sorted by name.
    package var processes: [ProcessReport] = []
    /// The caches, sorted by name.
    package var caches: [CacheSummary] = []

    /// Lists the caches that processes report or that have keys in the tier.
    mutating func listCaches(counts: [[UInt8]: KeyCounts]) {
        var caches: [[UInt8]: CacheSummary] = [:]
        for process in self.processes {
            for state in process.caches {
                let user = CacheSummary.User(process: process, state: state)
                caches[Array(state.name.utf8), default: CacheSummary(name: state.name)].users.append(user)
            }
            if process.omitted > 0 { self.problems.append("\(process.name) has left out \(process.omitted) caches") }
        }
        for (bytes, counts) in counts where counts.entries + counts.tombstones > 0 || caches[bytes] != nil {
            let name = String(decoding: bytes, as: UTF8.self)
            guard caches[bytes] != nil || Self.isCache(name) else { continue }
            caches[bytes, default: CacheSummary(name: name)].stored = counts
        }
        if caches.count > Self.maximumCaches {
            self.problems.append("only \(Self.maximumCaches) of \(caches.count) caches are listed")
        }
        let isCounted = self.count != nil
        self.caches = caches.sorted { $0.key.lexicographicallyPrecedes($1.key) }.prefix(Self.maximumCaches).map {
            var cache = $0.value
            if isCounted, cache.isShared, cache.stored == nil { cache.stored = KeyCounts() }
            return cache
        }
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
            "used_bytes": self.memory.map { .integer($0.used) } ?? .null,
            "maximum_bytes": self.memory?.maximum.map(JSONValue.integer) ?? .null,
            "count": self.count.map {
                .object(["complete": .bool($0.isComplete), "age_s": .decimal($0.age.inSeconds, places: 1)])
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
            "collecting": .bool(self.isCollecting),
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
    package var stored: KeyCounts?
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
            "tier": self.stored.map { .object(["entries": .integer($0.entries), "bytes": .integer($0.bytes)]) }
                ?? .null,
            "process_count": .integer(Int64(self.users.count)),
        ]
        return members + self.figures.members
    }

    /// The sums for scripts.
    package var json: JSONValue { .object(self.members) }

    /// The sums, the processes, hot keys and dead letters for scripts.
    package var detailedJSON: JSONValue {
        var members = self.members
        members["processes"] = .array(self.users.map { .object($0.process.identity + $0.figures.members) })
        members["hot_keys"] = .array(
            self.hotKeys.map { .object(["key": .string($0.key), "share": .decimal($0.share, places: 4)]) }
        )
        members["recent_dead_letters"] = .array(
            self.deadLetters.map {
                .object(["key": .string($0.key), "error": .optional($0.error), "process": .string($0.process)])
            }
        )
        return .object(members)
    }
}
