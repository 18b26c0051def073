// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A cache whose entries can be invalidated by their tags: `Cache`, `SharedCache` and `LoadingCache`.
public protocol TaggedCache: AnyObject, Sendable {
    /// The name of the cache.
    var name: String { get }

    /// Begins to invalidate a tag, without waiting for a shared tier.
    ///
    /// - Parameter tag: The tag.
    /// - Returns: The rest of the invalidation, which the cache service carries out; `nil` when nothing is left to do.
    /// - Throws: `CacheError` when too many invalidations are waiting.
    func beginInvalidation(of tag: String) throws(CacheError) -> ScheduledInvalidation?

    /// Invalidates a tag in the shared tier, if there is one.
    ///
    /// - Parameter tag: The tag.
    /// - Throws: `CacheError` when the tier is down.
    func invalidateInTier(tag: String) async throws
}

/// The caches of this module, whatever their keys and values are.
protocol OwnTaggedCache {
    var core: CacheCore { get }

    /// Makes all entries follow tables, and removes those in memory, which do not.
    func follow(_ tables: [String], tags: TableTags)
}

extension Cache: TaggedCache, OwnTaggedCache {
    func follow(_ tables: [String], tags: TableTags) {
        self.core.followed.add(tables, tags: tags)
        self.typed.keyTags.noteFollowedTables()
        self.core.invalidate(.all, generation: .max, from: .thisProcess)
    }

    /// Invalidates a tag before it returns.
    ///
    /// - Parameter tag: The tag.
    /// - Returns: `nil`.
    @_documentation(visibility: internal)
    public func beginInvalidation(of tag: String) -> ScheduledInvalidation? {
        self.invalidate(tag: tag)
        return nil
    }

    /// Does nothing, because the cache has no tier.
    ///
    /// - Parameter tag: The tag.
    @_documentation(visibility: internal)
    public func invalidateInTier(tag: String) async {}
}

extension AsyncCache {
    func follow(_ tables: [String], tags: TableTags) { self.memory.follow(tables, tags: tags) }

    /// Invalidates a tag in this process before it returns, and in all others in a task of the cache service.
    ///
    /// - Parameter tag: The tag.
    /// - Returns: `nil`, because the invalidation cannot be cancelled.
    /// - Throws: `CacheError` when the tag is too long, or the service has stopped.
    @_documentation(visibility: internal)
    public func beginInvalidation(of tag: String) throws(CacheError) -> ScheduledInvalidation? {
        guard let shared = self.shared else { return self.memory.beginInvalidation(of: tag) }
        try CacheLimits.check(.tag(tag), in: self.name)
        guard self.core.service.state.withLock({ $0.phase != .stopped }) else {
            self.memory.invalidate(tag: tag)
            throw CacheError(.notRunning, "the cache service has stopped")
        }
        shared.tierClient.recovery.begin(.tag(tag))
        self.memory.invalidate(tag: tag)
        return nil
    }

    /// Invalidates a tag in all processes, if the cache is shared.
    ///
    /// - Parameter tag: The tag.
    /// - Throws: `CacheError` when the tier is down.
    @_documentation(visibility: internal)
    public func invalidateInTier(tag: String) async throws { try await self.shared?.invalidate(.tag(tag)) }
}

extension SharedCache: OwnTaggedCache {}
extension LoadingCache: OwnTaggedCache {}
