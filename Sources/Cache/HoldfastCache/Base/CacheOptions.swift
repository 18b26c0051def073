// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// How long entries are cached and how they are loaded.
///
/// A cache has default options. A call can change them for its key, and a loader for the value that it loads. What they do
/// not assign stays as it is, also if they begin with `CacheOptions()`, and their tags are added to the others.
///
/// ```swift
/// let options = products.options.with { $0.staleIfError = .seconds(3600) }
/// let product = try await products.value(for: id, options: options) { try await database.product(id) }
/// ```
///
/// The options of the caller that begins a load apply to the entry. `softTimeout`, `hardTimeout` and `abandonment` also
/// apply to each caller that joins. A caller that joins a load with an earlier deadline does not fail with it. It waits
/// for the next load, or begins one, if more than 10 % of its own `hardTimeout` is left.
public struct CacheOptions: Sendable, Hashable {
    /// When an entry is loaded again in the background before it expires.
    public enum RefreshAhead: Sendable, Hashable {
        /// Never.
        case never
        /// At the first read after this fraction of the time to live; above 0 and below 1.
        case after(fraction: Double)
        /// At a read chosen at random, more likely near the end of the time to live and for slow loads.
        ///
        /// `beta` must be above 0; 1 is optimal. Source: Vattani, Chierichetti and Lowenstein, "Optimal Probabilistic
        /// Cache Stampede Prevention", 2015.
        case probabilistic(beta: Double)
    }

    /// What happens to a load whose last caller has left.
    public enum Abandonment: Sendable, Hashable {
        /// The load is cancelled.
        case cancel
        /// The load continues, and its value is stored.
        case finish
    }

    /// Which callers share one load.
    public enum Coordination: Sendable, Hashable {
        /// The callers of this process.
        case process
        /// The callers of all processes that share the tier.
        case distributed
    }

    /// What a load does when it cannot get its lock, because the tier or the lock service that keeps it fails.
    public enum LockOutage: Sendable, Hashable {
        /// Loads without the lock, once in each process.
        case proceedLocally
        /// Returns a stale value; loads without the lock when there is none.
        case serveStale
        /// Returns a stale value; throws ``CacheError/Code/lockUnavailable`` when there is none.
        case fail
    }

    /// How new the result of a read has to be.
    ///
    /// Reads at the levels ``confirmed`` and ``source`` never return a stale value.
    ///
    /// They never use a load that began before them either. They wait for it, and share the next load with all readers
    /// that arrived meanwhile, so they can take twice the `hardTimeout`. At `source`, each process calls its own
    /// loader.
    ///
    /// | case | `confirmed` | `source` |
    /// |---|---|---|
    /// | the tier is down | throws its error | loads; this process keeps the value until the tier is back |
    /// | a negative entry | is confirmed like a value | loads |
    /// | a load has just failed | throws its error during `errorBackoff` | loads; its errors start no back-off |
    /// | `get` | asks the tier | throws `invalidArgument` |
    /// | `cached` and `contains`, at the cache's level | `nil` and `false` | `nil` and `false` |
    /// | the tier cannot hold the key or value | loads at each read | loads |
    /// | this process has queued a write-behind change | returns it | returns it |
    /// | a cache of one process | fresh values are confirmed, also for `cached` | loads |
    ///
    /// - `softTimeout` and `refreshAhead` do not apply at these levels.
    /// - A read at `source` stores its value, and no older load replaces it. If the tier refuses the value, or it is
    ///   not cacheable, the key is removed. A change of the key during the load wins. With write-behind, a fresh entry
    ///   of the tier stays, because it may be newer than the source.
    /// - The level is not inherited: a loader that reads another cache chooses its own. Prefetches use `memory`.
    /// - A read at `confirmed` misses a change that the tier has lost, including a write-behind change that the source
    ///   does not have yet.
    ///   It sees invalidations by a schedule, a database or another cache once they have reached the tier.
    public enum Consistency: String, Sendable, Hashable, Codable, CaseIterable {
        /// A read sees the changes of its own process at once, and those of others when their message arrives.
        case memory
        /// A read sees every set, removal and invalidation that any process finished before the read began.
        ///
        /// Each read asks the tier, and throws its error when it does not answer.
        case confirmed
        /// A read returns the result of a loader that began after the call.
        ///
        /// The value replaces the cached one. Reads that arrive during one load share the next one.
        case source
    }

    /// How new the result of a read has to be.
    ///
    /// ``Consistency/memory`` by default.
    public var consistency = Consistency.memory { didSet { self.assigned.insert(.consistency) } }
    /// How long a value is fresh; assign `nil` for no limit.
    ///
    /// 5 minutes by default. That of a cache also ends the entries that an earlier release has stored with a longer one,
    /// unless their loader or their call has chosen it.
    public var timeToLive: Duration? = .seconds(5 * 60) { didSet { self.assigned.insert(.timeToLive) } }
    /// How long an entry of a shared cache stays in the memory of a process; `nil` for as long as in the tier.
    ///
    /// After this time the next read asks the tier, and calls the loader only if the tier has no value. Ignored without
    /// a shared tier.
    ///
    /// A cache does not need it to notice changes; see ``CacheServiceConfiguration/revalidationInterval``.
    public var memoryTimeToLive: Duration? { didSet { self.assigned.insert(.memoryTimeToLive) } }
    /// The largest fraction by which a time to live is shortened at random, 0 to 0.5, so that entries that were stored
    /// together do not expire together.
    public var jitter = 0.1 { didSet { self.assigned.insert(.jitter) } }
    /// How long after its last read an entry stays in memory; `nil` for no limit.
    ///
    /// In a shared cache this applies to the memory of each process. The tier keeps the entry for its time to live.
    public var idleTimeToLive: Duration? { didSet { self.assigned.insert(.idleTimeToLive) } }
    /// How long the cache remembers that a key has no value (``NotFound``, or `nil` where the value is optional).
    ///
    /// 10 s by default, or ``timeToLive`` if that is shorter. Assign `nil` for the time to live of a value, and zero for
    /// not at all.
    public var negativeTimeToLive: Duration? = .seconds(10) { didSet { self.assigned.insert(.negativeTimeToLive) } }
    /// How long an expired value is served at once while it is loaded again in the background.
    public var staleWhileRevalidate: Duration = .zero { didSet { self.assigned.insert(.staleWhileRevalidate) } }
    /// How long an expired value is served when a load fails or takes too long.
    public var staleIfError: Duration = .zero { didSet { self.assigned.insert(.staleIfError) } }
    /// How long after a failure no other load of the key begins, within ±25 %.
    ///
    /// 100 ms by default.
    public var errorBackoff: Duration = .milliseconds(100) { didSet { self.assigned.insert(.errorBackoff) } }
    /// How long a caller waits for a load when there is a stale value; `nil` for until the load ends.
    public var softTimeout: Duration? { didSet { self.assigned.insert(.softTimeout) } }
    /// How long a load may take.
    ///
    /// 30 s by default.
    ///
    /// After this time its callers get a stale value or an error, and the next caller begins a new load.
    ///
    /// The timeout of the caller that begins the load applies to the load. A caller that joins it waits no longer than its
    /// own timeout; without a stale value and with more than a tenth of that left, it waits for the next load too. If a tag
    /// of a load was invalidated before the call, the caller's timeout begins anew, once.
    public var hardTimeout: Duration = .seconds(30) { didSet { self.assigned.insert(.hardTimeout) } }
    /// When entries are loaded again before they expire.
    public var refreshAhead = RefreshAhead.never { didSet { self.assigned.insert(.refreshAhead) } }
    /// What happens to a load whose last caller has left.
    public var abandonment = Abandonment.cancel { didSet { self.assigned.insert(.abandonment) } }
    /// Which callers share one load.
    ///
    /// Ignored without a shared tier and locks.
    ///
    /// If the load of another process leaves no value in the tier, the processes that wait for it go on like this:
    ///
    /// - If it was cancelled or timed out, or its key was changed, one of them takes over.
    /// - If one of its tags was invalidated meanwhile, callers from before its start take its value. For the others,
    ///   one process takes over.
    /// - If it had inherited tags and was invalidated, or its key changes faster than it loads, each calls its own
    ///   loader.
    /// - If it threw, each returns a stale value if the tier has one, or else calls its own loader at once.
    /// - If its value was too large, or it called `skipCaching()`, each calls its own loader at once.
    ///
    /// The keys that a batch has waited for are loaded in one batch again. A loader gets `context.stale` only if the
    /// tier still has that value, or is down.
    public var coordination = Coordination.distributed { didSet { self.assigned.insert(.coordination) } }
    /// What a load does when it cannot get its lock, because the tier or the lock service that keeps it fails.
    public var lockOutage = LockOutage.proceedLocally { didSet { self.assigned.insert(.lockOutage) } }
    /// Tags by which entries can be invalidated together.
    ///
    /// Tags that are equal as Swift strings, such as `é` as one scalar and as two, are one tag, also in a shared tier.
    ///
    /// A read that begins after the invalidation of a tag waits for the load in flight, and then shares the next one.
    /// However often a tag is invalidated, a read takes about two loads at most, and each process runs one load of the
    /// key at a time. Batches, nested reads and reads at the level `source` can take about twice as many. If over
    /// 150,000 other tags are invalidated during one load, its value may not be stored if the loader sets or inherits
    /// tags afterwards.
    ///
    /// A shared tier remembers an invalidated tag for as long as an entry of the cache can live in any process: the
    /// longest TTL and stale time that is configured or was lately used, and at least an hour for a cache without a limit.
    /// Entries that `holdfast cache` writes without a TTL do not prolong that. A running service then deletes the tag.
    /// If a tag has to go earlier, all older entries with tags are loaded again, and in a directory also those without
    /// tags.
    ///
    /// A remembered tag takes about 250 bytes on Redis and 180 on PostgreSQL. PostgreSQL counts each as 128 bytes
    /// towards `cache_size=`, of which tags get at most half. `PythonCacheTier` keeps each tag for 31 days.
    public var tags: Set<String> = [] { didSet { self.assigned.insert(.tags) } }

    /// The options that were assigned.
    var assigned = Assignments()

    /// Creates options with default values.
    public init() {}

    /// Returns a copy of these options with changes.
    ///
    /// - Parameter change: Changes the copy.
    /// - Returns: The copy.
    public func with(_ change: (inout CacheOptions) -> Void) -> CacheOptions {
        var options = self
        change(&options)
        return options
    }

    /// Validates the options, each and in combination.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    @usableFromInline
    func validate() throws(CacheError) {
        func refuse(_ sentence: String) -> CacheError { CacheError(.invalidArgument, sentence) }
        if let ttl = self.timeToLive, ttl <= .zero {
            throw refuse("timeToLive must be above zero, or nil for no limit")
        }
        if let idle = self.idleTimeToLive, idle <= .zero { throw refuse("idleTimeToLive must be above zero, or nil") }
        if let ttl = self.memoryTimeToLive, ttl <= .zero { throw refuse("memoryTimeToLive must be above zero, or nil") }
        if let negative = self.negativeTimeToLive, negative < .zero {
            throw refuse("negativeTimeToLive must not be below zero")
        }
        guard (0...0.5).contains(self.jitter) else { throw refuse("jitter must be 0 to 0.5") }
        guard self.staleWhileRevalidate >= .zero, self.staleIfError >= .zero, self.errorBackoff >= .zero else {
            throw refuse("staleWhileRevalidate, staleIfError and errorBackoff must not be below zero")
        }
        guard self.hardTimeout > .zero, self.hardTimeout <= CacheLimits.longestLoad else {
            throw refuse("hardTimeout must be above zero and at most an hour")
        }
        if let soft = self.softTimeout, soft < .zero || soft > self.hardTimeout {
            throw refuse("softTimeout must be from zero to hardTimeout")
        }
        switch self.refreshAhead {
        case .never: break
        case .after(let fraction):
            guard fraction > 0, fraction < 1 else {
                throw refuse("the fraction of refreshAhead must be above 0 and below 1")
            }
        case .probabilistic(let beta):
            guard beta > 0, beta <= 100 else {
                throw refuse("the beta of refreshAhead must be above 0 and at most 100")
            }
        }
        if self.timeToLive == nil {
            guard self.refreshAhead == .never, self.staleWhileRevalidate == .zero, self.staleIfError == .zero else {
                throw refuse("refreshAhead and stale values need a timeToLive")
            }
        }
        try Self.check(self.tags)
    }

    /// Moves options that are out of range to the nearest valid value.
    ///
    /// Used for options that a loader sets, because the value is loaded by then.
    ///
    /// A time to live of zero or less becomes zero, or 1 ns where stale values are allowed, so that the value is stale
    /// from the beginning. Does not change tags.
    ///
    /// - Returns: Whether anything changed.
    mutating func clampLifetime() -> Bool {
        let said = self
        defer { self.assigned = said.assigned }
        // The comparison is false for a value that is not a number.
        self.jitter = self.jitter > 0 ? min(self.jitter, 0.5) : 0
        self.staleWhileRevalidate = max(.zero, self.staleWhileRevalidate)
        self.staleIfError = max(.zero, self.staleIfError)
        self.errorBackoff = max(.zero, self.errorBackoff)
        self.negativeTimeToLive = self.negativeTimeToLive.map { max(.zero, $0) }
        self.idleTimeToLive = self.idleTimeToLive.map { max(.nanoseconds(1), $0) }
        self.memoryTimeToLive = self.memoryTimeToLive.map { max(.nanoseconds(1), $0) }
        switch self.refreshAhead {
        case .after(let fraction) where !(fraction > 0 && fraction < 1): self.refreshAhead = .never
        case .probabilistic(let beta) where !(beta > 0 && beta <= 100): self.refreshAhead = .never
        default: break
        }
        if let ttl = self.timeToLive {
            let isKept = max(self.staleWhileRevalidate, self.staleIfError) > .zero
            self.timeToLive = max(isKept ? .nanoseconds(1) : .zero, ttl)
        } else {
            self.dropStaleTimes()
        }
        return self != said || self.timeToLive == .zero
    }

    /// Follows the loss of the time to live, because an entry that never expires is never stale.
    mutating func dropStaleTimes() {
        self.refreshAhead = .never
        self.staleWhileRevalidate = .zero
        self.staleIfError = .zero
    }

    /// Validates tags.
    package static func check(_ tags: some Collection<String>) throws(CacheError) {
        guard tags.count <= CacheLimits.maximumTags else {
            throw CacheError(.invalidArgument, "an entry must have at most \(CacheLimits.maximumTags) tags")
        }
        for tag in tags where !CacheLimits.isShareable(tag: tag) {
            throw CacheError(.invalidArgument, "a tag must have 1 to \(CacheLimits.maximumTag) bytes")
        }
    }
}
