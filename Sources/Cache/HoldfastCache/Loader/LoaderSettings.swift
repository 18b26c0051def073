// SPDX-License-Identifier: Apache-2.0

/// How the value of a loader is cached: the options of the call, and what the loader has changed.
struct LoaderSettings: Sendable {
    /// What a loader of several keys has set for one of them.
    struct OfKey: Sendable {
        var timeToLive: Duration?
        var tags: Set<String> = []
    }

    /// The options, except for their tags.
    var policy: EntryPolicy
    var tags: Set<String>
    var entityTag: String?
    /// The tags of what the loader has read.
    var inherited: Set<String> = []
    /// Those that the loader has also set itself; ``finish()`` adds the others to ``tags``.
    private var inheritedAndOwn: Set<String> = []
    var ofKeys: [BoxedKey: OfKey] = [:]
    var isSkipped = false
    var endsStaleValue = false
    /// Whether the loader has confirmed the present value.
    var isRenewal = false
    /// Which settings the loader has made, so that ``keep(_:)`` does not replace them.
    var setsLifetime = false
    var setsTags = false
    var setsEntityTag = false
    /// Whether the new entry has the lifetime of the present one, jitter included.
    var keepsLifetime = false
    /// The shared caches whose tags the entry has inherited.
    var sharedSources: [CacheCore] = []
    /// Whether a setting was out of range.
    var isAdjusted = false

    init(_ policy: EntryPolicy) {
        self.policy = policy
        self.tags = policy.options.tags
    }

    var options: CacheOptions { self.policy.options.with { $0.tags = self.tags } }

    /// The loader's own tags and the inherited ones.
    var allTags: Set<String> {
        guard !self.inherited.isEmpty else { return self.tags }
        return self.tags.union(self.inherited).withinLimit
    }

    /// Whether the loader has given an entry tags that a call does not know.
    var hasOwnTags: Bool {
        self.setsTags || !self.inherited.isEmpty || self.ofKeys.values.contains { !$0.tags.isEmpty }
    }

    /// Whether the value, or the absence of one, is cached.
    func keeps(isNegative: Bool) -> Bool { !self.isSkipped && self.policy.keeps(isNegative: isNegative) }

    // MARK: - While the loader runs

    /// Adds inherited tags.
    ///
    /// The tag that stands for all others replaces too many or too long ones.
    mutating func inherit(_ tags: Set<String>) {
        self.inherited.formUnion(tags)
        let standsForAll = self.inherited.contains(CacheLimits.anyTag) || !tags.allSatisfy(CacheLimits.isShareable)
        self.inherited = standsForAll ? self.inherited.asAnyTag : self.inherited.withinLimit
    }

    /// Changes the lifetime.
    mutating func setLifetime(_ change: (inout CacheOptions) -> Void) {
        self.policy = self.policy.with(change)
        self.setsLifetime = true
        self.keepsLifetime = false
    }

    /// Copies the settings that the loader has not made from the present entry.
    mutating func keep(_ stale: StaleValue) {
        self.isRenewal = true
        if !self.setsTags {
            // The number of tags is limited, and those of the entry come first.
            let tagsLeft = CacheLimits.maximumTags - stale.tags.count
            let others = self.tags.subtracting(stale.tags).sorted().prefix(max(0, tagsLeft))
            self.tags = Set(stale.tags).union(others)
        }
        if !self.setsEntityTag { self.entityTag = stale.entityTag }
        guard !self.setsLifetime, let durations = stale.durations else { return }
        self.policy = self.policy.with { $0.take(durations) }
        self.keepsLifetime = true
    }

    // MARK: - After it has returned

    /// Makes the settings those of an entry.
    mutating func finish() {
        if !self.inherited.isEmpty {
            self.inheritedAndOwn = self.tags.intersection(self.inherited)
            self.tags = self.allTags
        }
        guard self.setsLifetime || self.keepsLifetime else { return }
        // The lifetime of the present entry includes its jitter.
        self.adjustLifetime { [keepsLifetime] in if keepsLifetime { $0.jitter = 0 } }
    }

    /// Adds the tags of the cache, the key and the callers, and those by which the entry follows tables.
    mutating func require(_ tags: Set<String>, following tables: FollowedTables) {
        self.require(tags)
        let own =
            self.inherited.isEmpty
            ? self.tags : self.tags.subtracting(self.inherited).union(self.inheritedAndOwn).union(tags)
        self.require(tables.lacking(in: own, inheriting: self.inherited))
    }

    /// Adds tags; the tag that stands for all others replaces too many.
    mutating func require(_ tags: Set<String>) {
        guard !tags.isEmpty, !tags.isSubset(of: self.tags) else { return }
        self.tags = self.tags.union(tags).withinLimit
    }

    /// Applies the settings of one key.
    mutating func apply(_ own: OfKey) {
        self.require(own.tags)
        if let timeToLive = own.timeToLive { self.adjustLifetime { $0.timeToLive = timeToLive } }
    }

    private mutating func adjustLifetime(after change: (inout CacheOptions) -> Void) {
        var options = self.policy.options.with(change)
        if options.clampLifetime() { self.isAdjusted = true }
        self.policy = EntryPolicy(options)
    }
}
