// SPDX-License-Identifier: Apache-2.0

/// The settings of a loader.
struct LoaderSettings: Sendable {
    /// What a loader of several keys has set for one of them.
    struct OfKey: Sendable {
        var timeToLive: Duration?
        var tags: Set<String> = []
    }

    var options: CacheOptions
    var entityTag: String?
    /// The tags of what the loader has read.
    var inherited: Set<String> = []
    var isSkipped = false
    var endsStaleValue = false
    /// Whether the loader has confirmed the present value.
    var isRenewal = false
    var isOver = false
    /// Which settings the loader has made, so that ``keep(_:)`` does not replace them.
    var setsLifetime = false
    var saysTags = false
    var saysEntityTag = false
    /// Whether the new entry has the lifetime of the present one, jitter included.
    var keepsLifetime = false
    /// Whether a setting was out of range.
    var isAdjusted = false

    init(options: CacheOptions) { self.options = options }

    /// The loader's own tags and the inherited ones.
    var allTags: Set<String> {
        guard !self.inherited.isEmpty else { return self.options.tags }
        let all = self.options.tags.union(self.inherited)
        return all.count <= CacheLimits.maximumTags ? all : [CacheLimits.anyTag]
    }

    /// Adds inherited tags.
    ///
    /// The tag that stands for all others replaces too many or too long ones.
    mutating func inherit(_ tags: Set<String>) {
        guard !self.inherited.contains(CacheLimits.anyTag) else { return }
        self.inherited.formUnion(tags)
        if self.inherited.count > CacheLimits.maximumTags || !tags.allSatisfy(CacheLimits.isShareable) {
            self.inherited = [CacheLimits.anyTag]
        }
    }

    /// Adds tags after the loader has returned; the tag that stands for all others replaces too many.
    mutating func require(_ tags: Set<String>) {
        guard !tags.isSubset(of: self.options.tags) else { return }
        self.options.tags.formUnion(tags)
        if self.options.tags.count > CacheLimits.maximumTags { self.options.tags = [CacheLimits.anyTag] }
    }

    /// Applies the settings of one key, after the loader has returned.
    mutating func apply(_ own: OfKey) {
        self.require(own.tags)
        if let timeToLive = own.timeToLive { self.options.timeToLive = timeToLive }
        if self.options.clampLifetime() { self.isAdjusted = true }
    }

    /// Changes the lifetime.
    mutating func setLifetime(_ change: (inout CacheOptions) -> Void) {
        change(&self.options)
        (self.setsLifetime, self.keepsLifetime) = (true, false)
    }

    /// Whether the value, or the absence of one, is cached.
    func keeps(isNegative: Bool) -> Bool {
        guard !self.isSkipped else { return false }
        let ttl =
            isNegative
            ? self.options.negativeTimeToLive ?? self.options.timeToLive : self.options.timeToLive
        return ttl.map { $0 > .zero } ?? true
    }

    /// Copies the settings that the loader has not made from the present entry.
    mutating func keep(_ stale: StaleValue) {
        self.isRenewal = true
        if !self.saysTags {
            // The number of tags is limited, and those of the entry come first.
            let tagsLeft = CacheLimits.maximumTags - stale.tags.count
            let others = self.options.tags.subtracting(stale.tags).sorted().prefix(max(0, tagsLeft))
            self.options.tags = Set(stale.tags).union(others)
        }
        if !self.saysEntityTag { self.entityTag = stale.entityTag }
        guard !self.setsLifetime, let durations = stale.durations else { return }
        self.options.take(durations)
        self.keepsLifetime = true
    }
}

/// The lifetime that an entry was given, in nanoseconds; `Int64.max` for no end.
struct LifetimeDurations: Sendable, Hashable {
    /// How long the entry is fresh.
    let fresh: Int64
    /// How long after that it is served while it is loaded in the background.
    let revalidates: Int64
    /// How long after that it is served when a load fails.
    let keeps: Int64
}

extension CacheOptions {
    /// Sets the lifetime of another entry.
    fileprivate mutating func take(_ durations: LifetimeDurations) {
        guard durations.fresh != .max else {
            (self.timeToLive, self.refreshAhead) = (nil, .never)
            (self.staleWhileRevalidate, self.staleIfError) = (.zero, .zero)
            return
        }
        self.timeToLive = .nanoseconds(durations.fresh)
        self.staleWhileRevalidate = .nanoseconds(durations.revalidates)
        self.staleIfError = .nanoseconds(durations.keeps)
    }
}
