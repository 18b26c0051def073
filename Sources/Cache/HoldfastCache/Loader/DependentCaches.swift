// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The caches whose loaders have read a source: another cache, or a database.
///
/// Tags pass upwards in two steps. An entry inherits the tags of what its loader reads (``RunningLoader``), and the
/// invalidation of a tag in the source is repeated in all caches that depend on it, directly or through others.
///
/// A loader registers before it reads, and an invalidation reaches all dependent caches under the same lock. So a load
/// either began before its cache was told, and is not stored, or it reads after all caches were told.
package final class DependentCaches: Sendable {
    /// Where an invalidation began.
    enum Origin: Sendable {
        /// This process, which repeats it in the tiers of all dependent caches.
        case thisProcess
        /// Another process. This one repeats it in a tier only if it has loaded an entry with the tag since the last
        /// time, because that loader may have read memory before the message arrived.
        case message
        /// Nowhere yet: messages were lost, or a feed is about to tell the tier. Only the memory of this process follows.
        case suspicion
    }

    private struct Reference: Sendable {
        weak var cache: CacheCore?
    }

    /// The lock of all dependencies, because a loader may read the caches of another service.
    private static let lock = Mutex(())
    private let direct = Mutex<[Reference]>([])

    /// Creates an empty list.
    package init() {}

    /// Records that a loader of a cache is about to read the source, or has done so in another process.
    ///
    /// - Returns: Whether that is new.
    @discardableResult
    func add(_ cache: CacheCore) -> Bool {
        guard cache.dependents !== self else { return false }
        // The references are released outside of the lock, because the last one frees values of the user.
        let known = Self.lock.withLock { _ in
            self.direct.withLock { direct in
                let known = direct.compactMap(\.cache)
                if !known.contains(where: { $0 === cache }) { direct = (known + [cache]).map { Reference(cache: $0) } }
                return known
            }
        }
        return !known.contains { $0 === cache }
    }

    /// Invalidates a tag in all dependent caches, after it was invalidated in the source.
    ///
    /// A tag that the source hides does not leave the process through a cache that does not.
    func invalidate(tag: String, isHidden: Bool = false, from origin: Origin) {
        // A loader that registers after this check reads the source after its invalidation.
        if self.direct.withLock({ $0.isEmpty }) { return }
        _ = Self.lock.withLock { _ in
            let (found, isCycle) = self.all()
            // In a cycle, processes would answer each other's messages without an end.
            let mayReachTier = origin == .thisProcess || origin == .message && !isCycle
            for cache in found {
                let isSecret = isHidden && !cache.hidesNames
                cache.invalidate(inherited: tag, isSecret: isSecret, from: origin, mayReachTier: mayReachTier)
            }
            return found
        }
    }

    /// The tags of the entries that this process has made for the tiers of dependent caches; `nil` if some are forgotten.
    func tagsInTiers() -> Set<String>? {
        let tags = Self.lock.withLock { _ in self.all().caches }.map(\.inheritedTagsInTier)
        return tags.contains(nil) ? nil : Set(tags.flatMap { $0 ?? [] })
    }

    /// The caches that depend on the source, directly or through others, and whether the source is among them.
    private func all() -> (caches: [CacheCore], isCycle: Bool) {
        var found: [CacheCore] = []
        var (next, isCycle) = (0, false)
        var source: DependentCaches? = self
        while let list = source {
            for cache in list.direct.withLock({ $0.compactMap(\.cache) }) {
                if cache.dependents === self { isCycle = true }
                if !found.contains(where: { $0 === cache }) { found.append(cache) }
            }
            source = next < found.count ? found[next].dependents : nil
            next += 1
        }
        return (found, isCycle)
    }
}

extension CacheCore {
    /// The tags of the entries that this process has made of other caches for the tier; `nil` if some are forgotten.
    fileprivate var inheritedTagsInTier: Set<String>? { self.isShared ? self.generations.inheritedTags : [] }

    /// Invalidates a tag of a source in this cache alone; a secret one is not sent to the tier or the bus.
    fileprivate func invalidate(
        inherited tag: String,
        isSecret: Bool,
        from origin: DependentCaches.Origin,
        mayReachTier: Bool
    ) {
        let tag = CacheLimits.isShareable(tag: tag) ? tag : CacheLimits.anyTag
        // First memory: a load that inherits the tag after the next step does not write to the tier.
        self.generations.invalidate(tag: tag, at: self.now)
        // Entries can have a secret tag as their own too, which only the first invalidation has to reach.
        let unnamed: InvalidationScope = origin == .thisProcess ? .all : .tag(CacheLimits.anyTag)
        let scope = isSecret ? unnamed : .tag(tag)
        if origin == .thisProcess { self.peers?.invalidated(scope) }
        guard mayReachTier, let recovery = self.recovery,
            self.generations.takeInherited(tag) || origin == .thisProcess
        else { return }
        recovery.begin(scope)
        // A reader may have brought an old entry back from the tier meanwhile.
        self.generations.invalidate(tag: tag, at: self.now)
    }
}
