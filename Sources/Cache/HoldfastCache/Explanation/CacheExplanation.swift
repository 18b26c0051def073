// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// What a read of one key would return now, and why.
///
/// Created by ``Cache/explain(_:)`` and ``AsyncCache/explain(_:)``, which change nothing and do not count as reads.
/// The next read may have another result. An explanation contains the key, tags, versions and times, and the type and
/// code of errors, but never a value.
///
/// A cache remembers the last 128 removals and failures and the last 64 loads of each shard.
public struct CacheExplanation: Sendable, Hashable {
    /// What a read with a loader would return.
    public enum Verdict: String, Sendable, Hashable, CaseIterable {
        /// The fresh value in memory.
        case hit
        /// The fresh value in memory; a load begins in the background.
        case refreshing
        /// The expired value in memory; a load begins in the background.
        case revalidating
        /// The expired value in memory, because the last load failed a moment ago or another process is loading.
        case resting
        /// A loaded value; the expired value in memory if the load fails.
        case stale
        /// The value in memory if the tier confirms it, because messages of other processes may be missing.
        case suspect
        /// The error of the last load, which is remembered for a moment.
        case failing
        /// A loaded value, because memory has none.
        case absent
    }

    /// Where a value came from.
    public enum Origin: String, Sendable, Hashable, CaseIterable {
        /// A loader of this process.
        case loader
        /// The shared tier.
        ///
        /// Another process wrote it, or this one earlier.
        case tier
        /// A `set` or `update` of this process.
        case set
    }

    /// An event in the history of a key.
    public enum Cause: String, Sendable, Hashable, CaseIterable {
        /// It expired, and so did its stale time.
        case expired
        /// It was evicted.
        case evicted
        /// This process removed it.
        case removed
        /// Another process changed or removed it.
        case changedElsewhere
        /// A tag was invalidated.
        case invalidatedByTag
        /// A prefix of the key was invalidated.
        case invalidatedByPrefix
        /// Everything was invalidated.
        case invalidatedByAll
        /// A load failed.
        case loadFailed
        /// A load was abandoned, because it timed out or had no callers.
        case loadAbandoned
        /// A loaded value was not stored, because the key was changed or invalidated during the load.
        case loadSuperseded
        /// A loaded value was not stored, because the loader or the options disabled caching.
        case notStored
    }

    /// An event in the history of a key, with its time.
    public struct Incident: Sendable, Hashable {
        /// The event.
        public let cause: Cause
        /// How long ago.
        public let ago: Duration
        /// The tag, the prefix, or the type and code of the error; `nil` for other events.
        public let detail: String?
    }

    /// The entry in memory.
    public struct Entry: Sendable, Hashable {
        /// Whether it is a negative entry: the key has no value.
        public let isNegative: Bool
        /// Where it came from.
        public let origin: Origin
        /// The version of the tier, or one of this process.
        public let version: UInt64
        /// How long ago it was stored in memory.
        public let age: Duration
        /// How much longer it is fresh; `nil` for no limit, below zero if it has expired.
        public let freshFor: Duration?
        /// How much longer it stays in memory without reads; `nil` for no limit.
        public let keptFor: Duration?
        /// The remaining back-off, in which no load begins because the last one failed or another process is loading;
        /// zero if one may begin.
        public let restsFor: Duration
        /// The weight; 1 without a weigher.
        public let weight: Int
        /// The tags, sorted.
        public let tags: [String]
        /// The entity tag that the loader set.
        public let entityTag: String?
    }

    /// The error of the last load.
    public struct Failure: Sendable, Hashable {
        /// The type of the error, and the code of an error of this library.
        public let error: String
        /// How much longer callers get it.
        public let remaining: Duration
    }

    /// A load in progress in this process.
    public struct Load: Sendable, Hashable {
        /// How long it has been running.
        public let since: Duration
        /// The number of callers that wait.
        public let callers: Int
        /// Whether it continues without callers.
        public let isDetached: Bool
    }

    /// The last load whose value was stored in memory.
    public struct PastLoad: Sendable, Hashable {
        /// Which process called the loader.
        public enum Leader: Sendable, Hashable {
            /// This process, with the owner and fencing token of its lock; both are `nil` without a lock.
            case thisProcess(OwnerID?, FencingToken?)
            /// Another process, or this one earlier, which wrote the value to the tier; see ``Tier/writer``.
            case throughTier
        }

        /// Which process called the loader.
        public let leader: Leader
        /// How long ago it ended.
        public let ago: Duration
        /// How long it took in this process, including waits for others.
        public let took: Duration
    }

    /// Why no load can begin.
    public enum Obstacle: String, Sendable, Hashable, CaseIterable {
        /// The cache service does not run.
        case notRunning
        /// Too many loads are in progress in the service.
        case loads
        /// Too many abandoned loaders of the key or the cache still run.
        case abandonedLoads
    }

    /// The entry in the shared tier.
    public struct Tier: Sendable, Hashable {
        /// How the entry may be used.
        public enum Standing: Sendable, Hashable {
            /// It is served.
            case fresh
            /// It is served, and loaded in the background.
            case revalidating
            /// It is served if a load fails.
            case stale
            /// There is no entry.
            case absent
            /// It was removed.
            ///
            /// Values that were loaded before are rejected.
            case removed
            /// It was invalidated.
            case invalidated(InvalidationScope)
            /// This program cannot read it; with the reason.
            case unreadable(String)
            /// The tier did not respond; with the type and code of the error.
            case unavailable(String)
            /// The key is too long for the tier.
            case unshareable
        }

        /// The name of the tier.
        public let name: String
        /// How the entry may be used.
        public let standing: Standing
        /// Why this program does not use the entry, if its standing is ``Standing/unreadable(_:)``.
        public var rejection: ValueRejection?
        /// The version of the entry or tombstone; 0 if there is neither.
        public var version: UInt64 = 0
        /// How long ago it was written, by the clock of the tier.
        public var age: Duration = .zero
        /// The size in bytes, including metadata.
        public var size = 0
        /// The id of its codec; `nil` if the entry cannot be read.
        public var codec: UInt8?
        /// Whether it is a negative entry: the key has no value.
        public var isNegative = false
        /// How much longer it is fresh; `nil` for no limit, below zero if it has expired.
        public var freshFor: Duration?
        /// How much longer a write-through may still commit, so that values are fresh for `loadLease` at most.
        ///
        /// It is `nil` without such a hold-off.
        public var holdOff: Duration?
        /// The duration of its load.
        public var loadTime: Duration?
        /// The process that wrote it, as `program[pid]@host`; `nil` if unknown.
        public var writer: String?
        /// The tags, sorted.
        public var tags: [String] = []
        /// The entity tag that the loader set.
        public var entityTag: String?
    }

    /// The lock under which one process loads the key.
    public struct Lock: Sendable, Hashable {
        /// The name of the lock.
        public let resource: Resource
        /// The holders: the process that is loading the key.
        public let holders: [Holder]
        /// The number of processes that wait.
        public let waiters: Int
        /// The type and code of an error of the lock service.
        public let error: String?
    }

    /// The name of the cache.
    public let cache: String
    /// The text of the key; `nil` if keys have none.
    public let key: String?
    /// What a read would return.
    public let verdict: Verdict
    /// The entry in memory, if it can be served.
    public let entry: Entry?
    /// The history of the key, the latest event first.
    ///
    /// Each shard of the memory remembers its last 128 events.
    public let history: [Incident]
    /// Whether the history is complete, so that a key without events was never in memory.
    public let historyIsComplete: Bool
    /// The error that callers get at the moment.
    public let failure: Failure?
    /// The load that a reader would join.
    public let load: Load?
    /// The last load of the key that stored a value.
    ///
    /// Each shard of the memory remembers its last 64 loads.
    public let lastLoad: PastLoad?
    /// The number of abandoned loaders of the key that still run.
    public let abandonedLoads: Int
    /// Why no load can begin; `nil` if one can.
    public let obstacle: Obstacle?
    /// Whether a read may use a shared tier.
    let isShared: Bool
    /// The entry in the shared tier; `nil` without a tier, or if only memory was read.
    public internal(set) var tier: Tier?
    /// The lock of the key; `nil` if each process loads for itself.
    public internal(set) var lock: Lock?
}

extension CacheExplanation: CustomStringConvertible {
    /// The explanation in several lines of text.
    public var description: String {
        let name = self.key.map { "\(self.cache)/\($0)" } ?? self.cache
        var lines = ["\(name): \(self.verdict.rawValue): \(self.verdict.sentence(isShared: self.isShared))"]
        if let entry = self.entry {
            lines.append("memory: \(entry)")
        } else if self.history.isEmpty {
            let reason = self.historyIsComplete ? "it was never there" : "it was never there, or too long ago"
            lines.append("memory: nothing; \(reason)")
        } else {
            lines.append("memory: nothing")
        }
        lines += self.history.prefix(Self.shownIncidents).map { "before: \($0)" }
        if let failure = self.failure {
            lines.append("failure: \(failure.error), remembered for another \(failure.remaining.brief)")
        }
        if let load = self.load {
            let callers = load.callers == 1 ? "1 caller waits" : "\(load.callers) callers wait"
            lines.append(
                "load: in progress for \(load.since.brief), \(load.isDetached ? "in the background, " : "")\(callers)"
            )
        }
        if let load = self.lastLoad { lines.append("last load: \(load)") }
        if self.abandonedLoads > 0 { lines.append("load: \(self.abandonedLoads) abandoned and still running") }
        if let obstacle = self.obstacle { lines.append("no load can begin: \(obstacle.sentence)") }
        if let tier = self.tier { lines.append("tier \(tier.name): \(tier)") }
        if let lock = self.lock { lines.append("lock \(lock.resource): \(lock)") }
        return lines.joined(separator: "\n")
    }

    /// The maximum number of events in the description.
    private static var shownIncidents: Int { 5 }
}

extension CacheExplanation.Verdict {
    fileprivate func sentence(isShared: Bool) -> String {
        switch self {
        case .hit: "a read returns the value in memory"
        case .refreshing: "a read returns the value in memory and refreshes it in the background"
        case .revalidating: "a read returns the expired value and loads a new one in the background"
        case .resting: "a read returns the expired value; no load begins for a moment"
        case .stale: "a read loads, and returns the expired value if that fails"
        case .suspect: "a read checks the tier first, which may have a newer value"
        case .failing: "a read throws the error of the last load"
        case .absent: isShared ? "a read uses the tier, then the loader" : "a read loads"
        }
    }
}

extension CacheExplanation.Obstacle {
    fileprivate var sentence: String {
        switch self {
        case .notRunning: "the cache service does not run"
        case .loads: "too many loads are in progress"
        case .abandonedLoads: "too many abandoned loaders still run"
        }
    }
}

extension CacheExplanation.Incident: CustomStringConvertible {
    /// The event as text.
    public var description: String {
        let what =
            switch self.cause {
            case .expired: "expired"
            case .evicted: "evicted"
            case .removed: "removed"
            case .changedElsewhere: "changed or removed by another process"
            case .invalidatedByTag: "invalidated by a tag"
            case .invalidatedByPrefix: "invalidated by a prefix"
            case .invalidatedByAll: "invalidated with everything"
            case .loadFailed: "a load failed"
            case .loadAbandoned: "a load was abandoned"
            case .loadSuperseded: "loaded but not stored, because the key was changed or invalidated meanwhile"
            case .notStored: "loaded but not stored, because the loader or the options disabled caching"
            }
        return "\(what) \(self.ago.brief) ago\(self.detail.map { " (\($0))" } ?? "")"
    }
}

extension CacheExplanation.PastLoad: CustomStringConvertible {
    /// The load as text.
    public var description: String {
        let end = "\(self.ago.brief) ago"
        switch self.leader {
        case .throughTier:
            return "\(end), taken from the tier: another process led it, or this one earlier"
        case .thisProcess(let owner, let token):
            let name = owner.map { " as \($0)" } ?? " without a lock"
            let number = token.map { ", token \($0.rawValue)" } ?? ""
            return "\(end), led by this process\(name)\(number), took \(self.took.brief)"
        }
    }
}

extension CacheExplanation.Entry: CustomStringConvertible {
    /// The entry as text.
    public var description: String {
        var parts = [self.isNegative ? "no value" : "a value"]
        parts[0] += " from \(self.origin == .set ? "a set" : "the \(self.origin.rawValue)"), version \(self.version)"
        parts.append("\(self.age.brief) old")
        parts.append(FreshnessText.text(freshFor: self.freshFor))
        if let kept = self.keptFor, kept != self.freshFor { parts.append("kept for \(kept.brief)") }
        if self.restsFor > .zero { parts.append("no load begins for \(self.restsFor.brief)") }
        if self.weight != 1 { parts.append("weighs \(self.weight)") }
        if !self.tags.isEmpty { parts.append("tags \(self.tags.joined(separator: " "))") }
        if let tag = self.entityTag { parts.append("entity tag \(tag)") }
        return parts.joined(separator: ", ")
    }
}

extension CacheExplanation.Tier: CustomStringConvertible {
    /// The entry as text.
    public var description: String {
        guard let holdOff = self.holdOff else { return self.descriptionOfEntry }
        return "\(self.descriptionOfEntry), in the hold-off of a write-through for another \(holdOff.brief)"
    }

    private var descriptionOfEntry: String {
        switch self.standing {
        case .absent: return "nothing"
        case .unshareable: return "the key is too long to be shared"
        case .unavailable(let error): return "no response: \(error)"
        case .removed: return "removed, version \(self.version), \(self.age.brief) ago"
        default: break
        }
        let writer = self.writer.map { " by \($0)" } ?? ""
        var parts = ["version \(self.version), written \(self.age.brief) ago\(writer), \(self.size) bytes"]
        switch self.standing {
        case .unreadable(let reason): parts.append("not usable: \(reason)")
        case .invalidated(.tag(let tag)): parts.append("not usable: the tag \(tag) was invalidated")
        case .invalidated(.prefix(let prefix)):
            parts.append("not usable: keys that start with \(prefix) were invalidated")
        case .invalidated(.all): parts.append("not usable: everything was invalidated")
        default: parts.append(FreshnessText.text(freshFor: self.freshFor))
        }
        if let codec = self.codec { parts.append("codec \(codec)") }
        if self.isNegative { parts.append("says that the key has no value") }
        if let time = self.loadTime { parts.append("took \(time.brief) to load") }
        if !self.tags.isEmpty { parts.append("tags \(self.tags.joined(separator: " "))") }
        if let tag = self.entityTag { parts.append("entity tag \(tag)") }
        return parts.joined(separator: ", ")
    }
}

extension CacheExplanation.Lock: CustomStringConvertible {
    /// The lock as text.
    public var description: String {
        if let error = self.error { return "unknown: \(error)" }
        guard !self.holders.isEmpty else { return "free" }
        let names = self.holders.map { holder in
            holder.heldFor.map { "\(holder.name) for \($0.brief)" } ?? holder.name
        }
        return "held by \(names.joined(separator: ", "))" + (self.waiters > 0 ? ", \(self.waiters) waiting" : "")
    }
}

/// The remaining TTL as a phrase.
private enum FreshnessText {
    static func text(freshFor: Duration?) -> String {
        guard let left = freshFor else { return "fresh without limit" }
        return left > .zero ? "fresh for \(left.brief)" : "expired \((.zero - left).brief) ago"
    }
}
