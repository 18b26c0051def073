// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// The context of a load: the loader reads the present value from it, and sets how the new one is cached.
///
/// ```swift
/// let pages = try caches.cache("pages", of: String.self, keyedBy: String.self).withLoader { path, context in
///     let response = try await client.get(path, ifNoneMatch: context.stale?.entityTag)
///     if response.status == 304 { return try context.notModified() }
///     if let ttl = response.maxAge { context.timeToLive = ttl }
///     context.tags.insert("site/\(response.site)")
///     context.entityTag = response.entityTag
///     return response.body
/// }
/// ```
///
/// Whatever ``tags`` is set to, the entry also gets the tags of its cache, its key and its call, and those of the cached
/// values that the loader reads.
///
/// Settings that are made after the load has ended have no effect.
///
/// What a loader returns after it was cancelled is discarded, because it may be only a part of the value.
///
/// Callers get the loaded value whatever the loader sets. A value with a time to live of zero or less is stale from the
/// beginning, and is stored only where the options allow stale values. Other settings that are out of range are moved
/// to the nearest valid value and counted in ``CacheStatistics/adjustedLoads``. A value with tags that a shared tier
/// does not accept (more than `CacheLimits.maximumTags`, an empty one, or one of more than `CacheLimits.maximumTag`
/// bytes) stays in the memory of this process and is counted in ``CacheStatistics/unshared``.
///
/// Set tags as early as they are known. Otherwise a read after the invalidation of a tag waits for the old load before
/// it begins a new one. An error that was thrown before such an invalidation is not given to later callers.
///
/// Tags are inherited from reads in child tasks and in unstructured tasks, but not from reads in `Task.detached` or on
/// other threads. An entry with more than 32 tags, inherited ones included, gets the single tag `holdfast:any`, which
/// the invalidation of any tag invalidates.
public final class LoadContext<Value: Sendable>: Sendable {
    /// A value that is not fresh any more.
    public struct Stale: Sendable {
        /// The value.
        public let value: Value
        /// How long ago it was stored.
        public let age: Duration
        /// The entity tag that the loader set.
        public let entityTag: String?
    }

    /// The present value, if there is one that may still be served when the loader is called.
    ///
    /// In a shared cache, the tier must have it too, unless the tier is down.
    public var stale: Stale? {
        guard let stale = self.loader.stale, case .value(let value) = Content<Value>(stale.content) else { return nil }
        return Stale(value: value, age: stale.age, entityTag: stale.entityTag)
    }
    /// Whether the load refreshes an entry in the background, so that no caller waits for it.
    public var isBackground: Bool { self.loader.loads.allSatisfy { $0.purpose.isBackground } }
    /// The fencing token of the lock under which the load runs; `nil` without a lock.
    ///
    /// A load that has waited for a failed or uncached load of another process has none, unless
    /// ``CacheOptions/lockOutage`` is `fail`.
    public var fencingToken: FencingToken? { self.loader.fencingToken }
    /// When the load times out.
    public var deadline: ContinuousClock.Instant { self.loader.core.clock.instant(of: self.loader.loads[0].deadline) }
    @usableFromInline
    let loader: RunningLoader

    @inlinable
    init(_ loader: RunningLoader) { self.loader = loader }

    /// Runs code that makes the value of this load, in any task.
    ///
    /// The entry inherits the tags of what the code reads, and a read of its own key is an error instead of a wait.
    package func run<Result>(_ body: () async throws -> Result) async rethrows -> Result {
        try await RunningLoader.$current.withValue(self.loader) { try await body() }
    }

    /// Makes all processes drop the stale value, so that it replaces no error after the new entry has expired.
    package func endStaleValue() { self.loader.change { $0.endsStaleValue = self.loader.stale != nil } }

    /// The options of the entry: those of the call, which the loader may change.
    public var options: CacheOptions {
        get { self.loader.settings.options }
        set {
            self.loader.change { settings in
                if newValue.assigned.contains(.tags), settings.tags != newValue.tags {
                    settings.setsTags = true
                    settings.tags = newValue.tags
                }
                settings.setLifetime { $0 = $0.overridden(by: newValue) }
            }
        }
    }

    /// How long the value is fresh, from the end of the load; `nil` for no limit.
    ///
    /// ``CacheOptions/jitter`` may shorten it.
    public var timeToLive: Duration? {
        get { self.loader.settings.policy.options.timeToLive }
        set { self.loader.change { settings in settings.setLifetime { $0.timeToLive = newValue } } }
    }

    /// The tags of the entry, by which it can be invalidated with others.
    ///
    /// Set them as early as possible: callers that come after the invalidation of a tag do not wait for a load that is
    /// known to carry it. A value that was invalidated during the load is never stored.
    public var tags: Set<String> {
        get { self.loader.settings.tags }
        set {
            self.loader.change { settings in
                settings.tags = newValue
                settings.setsTags = true
            }
        }
    }

    /// The entity tag of the value.
    ///
    /// The next load of the key gets it as ``Stale/entityTag``.
    public var entityTag: String? {
        get { self.loader.settings.entityTag }
        set {
            self.loader.change { settings in
                settings.entityTag = newValue
                settings.setsEntityTag = true
            }
        }
    }

    /// Sets how one key of a batch is cached; the other settings of the context apply to all its keys.
    ///
    /// ```swift
    /// products.withBatchLoader { ids, context in
    ///     let found = try await database.products(ids)
    ///     for (id, product) in found { try context.set(tags: ["brand/\(product.brand)"], for: id) }
    ///     return found
    /// }
    /// ```
    ///
    /// - Parameters:
    ///   - timeToLive: How long the value is fresh; `nil` for no change.
    ///   - tags: Further tags of the entry.
    ///   - key: The key. A key that the loader was not asked for is ignored, like its value.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if the key is not of the cache's key type.
    public func set<Key: Hashable & Sendable>(timeToLive: Duration? = nil, tags: Set<String> = [], for key: Key)
        throws(CacheError)
    {
        guard self.loader.loads[0].key.isOf(Key.self) else {
            throw CacheError(.invalidArgument, "the keys of this cache are not of type \(Key.self)")
        }
        let key = BoxedKey(key, hash: BoxedKey.hash(of: key))
        self.loader.change { settings in
            var own = settings.ofKeys[key] ?? LoaderSettings.OfKey()
            own.timeToLive = timeToLive ?? own.timeToLive
            own.tags.formUnion(tags)
            settings.ofKeys[key] = own
        }
    }

    /// Returns the value to the callers without caching it.
    public func skipCaching() { self.loader.change { $0.isSkipped = true } }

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
        guard let stale = self.loader.stale else {
            throw CacheError(.invalidArgument, "notModified() needs a present value, and there is none")
        }
        self.loader.change { $0.keep(stale) }
        return try stale.content.get(as: Value.self)
    }
}
