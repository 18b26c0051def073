// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// The context of a load: the loader reads the present value from it, and sets how the new one is cached.
///
/// ```swift
/// try await pages.value(for: path) { context in
///     let response = try await client.get(path, ifNoneMatch: context.stale?.entityTag)
///     if response.status == 304 { return try context.notModified() }
///     if let ttl = response.maxAge { context.timeToLive = ttl }
///     context.tags.insert("site/\(response.site)")
///     context.entityTag = response.entityTag
///     return response.body
/// }
/// ```
///
/// The entry also gets the tags of the cached values that the loader reads, whatever ``tags`` is set to.
///
/// Settings that are made after the load has ended have no effect.
///
/// Callers get the loaded value whatever the loader sets. A value with a time to live of zero or less is stale from the
/// beginning, and is stored only where the options allow stale values. Other settings that are out of range are moved
/// to the nearest valid value and counted in ``CacheStatistics/adjustedLoads``. A value with tags that a shared tier
/// does not accept (more than ``CacheLimits/maximumTags``, an empty one, or one of more than ``CacheLimits/maximumTag``
/// bytes) stays in the memory of this process and is counted in ``CacheStatistics/unshared``.
public final class LoadContext<Value: Sendable>: Sendable {
    /// A value that is not fresh any more.
    public struct Stale: Sendable {
        /// The value.
        public let value: Value
        /// How long ago it was stored.
        public let age: Duration
        /// The entity tag that the loader set.
        public let entityTag: String?
        /// The tags of the entry.
        let tags: [String]
        /// The lifetime that the entry was given; `nil` if unknown.
        var durations: LifetimeDurations?
        /// The version of the entry.
        let version: UInt64
    }

    /// The cache of a load.
    struct Owner: Sendable {
        let cache: any DependentCache
        /// Called when the tags change, with all tags and whether some are inherited.
        let onTags: @Sendable (Set<String>, _ hasInherited: Bool) -> Void
    }

    /// The settings of a loader.
    struct Settings: Sendable {
        var options: CacheOptions
        var entityTag: String?
        /// The tags of what the loader has read.
        var inherited: Set<String> = []
        var isSkipped = false
        var endsStaleValue = false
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

        /// Makes a prefetched entry harmless for a caller that asks for it later.
        ///
        /// That the key has no value now is not cached. The tags of that caller are unknown, so every tag invalidates the
        /// entry.
        mutating func restrictToGuess() {
            self.options.negativeTimeToLive = .zero
            if self.options.tags.count >= CacheLimits.maximumTags { self.options.tags = [] }
            self.options.tags.insert(CacheLimits.anyTag)
        }

        /// Copies the settings that the loader has not made from the present entry.
        mutating func keep(_ stale: Stale) {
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

    /// The present value, if there is one that may still be served.
    public let stale: Stale?
    /// Whether the load refreshes an entry in the background, so that no caller waits for it.
    public let isBackground: Bool
    /// The fencing token of the lock under which the load runs; `nil` without a lock.
    public let fencingToken: FencingToken?
    /// When the load times out.
    public let deadline: ContinuousClock.Instant
    private let settings: Mutex<Settings>
    private let owner: Owner
    private let path = LoadPath.current

    init(
        _ options: CacheOptions,
        stale: Stale? = nil,
        isBackground: Bool,
        fencingToken: FencingToken? = nil,
        deadline: ContinuousClock.Instant,
        owner: Owner
    ) {
        self.stale = stale
        self.isBackground = isBackground
        self.fencingToken = fencingToken
        self.deadline = deadline
        self.settings = Mutex(Settings(options: options))
        self.owner = owner
    }

    /// Changes the settings if the load is in progress.
    private func say(_ change: (inout Settings) -> Void) {
        self.settings.withLock { settings in
            guard !settings.isOver else { return }
            let (tags, inherited) = (settings.options.tags, settings.inherited)
            change(&settings)
            guard settings.options.tags != tags || settings.inherited != inherited else { return }
            // Called under the lock, so that the last call has the last tags.
            self.owner.onTags(settings.allTags, !settings.inherited.isEmpty)
        }
    }

    /// Runs code that makes the value of this load, in any task.
    ///
    /// The entry inherits the tags of what the code reads, and a read of its own key is an error instead of a wait.
    package func run<Result>(_ body: () async throws -> Result) async rethrows -> Result {
        let loader = RunningLoader(of: self.owner.cache) { tags in self.say { $0.inherit(tags) } }
        return try await LoadPath.$current.withValue(self.path) {
            try await RunningLoader.$current.withValue(loader) { try await body() }
        }
    }

    /// Makes all processes drop the stale value, so that it replaces no error after the new entry has expired.
    package func endStaleValue() { self.say { $0.endsStaleValue = self.stale != nil } }

    /// The options of the entry: those of the call, which the loader may change.
    public var options: CacheOptions {
        get { self.settings.withLock { $0.options } }
        set {
            self.say { settings in
                if settings.options.tags != newValue.tags { settings.saysTags = true }
                settings.setLifetime { $0 = newValue }
            }
        }
    }

    /// How long the value is fresh, from the end of the load; `nil` for no limit.
    ///
    /// ``CacheOptions/jitter`` may shorten it.
    public var timeToLive: Duration? {
        get { self.settings.withLock { $0.options.timeToLive } }
        set { self.say { settings in settings.setLifetime { $0.timeToLive = newValue } } }
    }

    /// The tags of the entry, by which it can be invalidated with others.
    ///
    /// Set them as early as possible: callers that come after the invalidation of a tag do not wait for a load that is
    /// known to carry it. A value that was invalidated during the load is never stored.
    public var tags: Set<String> {
        get { self.settings.withLock { $0.options.tags } }
        set {
            self.say { settings in
                settings.options.tags = newValue
                settings.saysTags = true
            }
        }
    }

    /// The entity tag of the value.
    ///
    /// The next load of the key gets it as ``Stale/entityTag``.
    public var entityTag: String? {
        get { self.settings.withLock { $0.entityTag } }
        set {
            self.say { settings in
                settings.entityTag = newValue
                settings.saysEntityTag = true
            }
        }
    }

    /// Returns the value to the callers without caching it.
    public func skipCaching() { self.say { $0.isSkipped = true } }

    /// Keeps the present value and makes it fresh again.
    ///
    /// Settings that the loader has made before and makes afterwards apply. The others are copied from the entry: the
    /// entity tag; the tags, together with those of the call's options; and the lifetime (time to live with its jitter,
    /// and stale times) whatever the call's options are. An entry of the shared tier that was expired explicitly has no
    /// known lifetime and gets that of the call's options. Setting ``options`` sets the whole lifetime, and the tags if
    /// they differ. To add tags to those of the entry, insert them into ``tags`` after this call.
    ///
    /// - Returns: The present value, for the loader to return.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when there is none.
    public func notModified() throws -> Value {
        guard let stale = self.stale else {
            throw CacheError(.invalidArgument, "notModified() needs a present value, and there is none")
        }
        self.say { $0.keep(stale) }
        return stale.value
    }

    /// Ends the load, and returns the settings.
    func close() -> Settings {
        self.settings.withLock { settings in
            settings.isOver = true
            settings.options.tags = settings.allTags
            // The lifetime of the present entry includes its jitter.
            if settings.keepsLifetime { settings.options.jitter = 0 }
            settings.isAdjusted = settings.options.clampLifetime()
            return settings
        }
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
