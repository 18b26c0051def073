// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Invalidates the entries of several caches that are made from changed tables.
package final class TableInvalidator: Sendable {
    /// The tags of the entries.
    package let tags: TableTags
    /// The caches whose loaders have read the tables, named or not.
    package let dependents = DependentCaches()
    /// Names the feed in this process and in elections; it outlasts a subscription, so that no reader waits for its own lease.
    let id = String(UInt64.random(in: 0 ... .max), radix: 16)
    private let targets: [Target]

    /// Creates an invalidator.
    ///
    /// - Parameters:
    ///   - caches: The caches.
    ///   - tables: The tables that they follow; none if that may be any.
    ///   - tags: The tags of their entries.
    package init(_ caches: [any TaggedCache], following tables: [String] = [], tags: TableTags) {
        for case let cache as any OwnTaggedCache in caches { cache.follow(tables, tags: tags) }
        self.targets = caches.map { Target($0) }
        self.tags = tags
    }

    var cacheCount: Int { self.targets.count }

    /// The caches that are not of a user's type.
    var ownCaches: [CacheCore] { self.targets.compactMap(\.own) }

    /// Shows a feed to the services of the caches; `nil` at its end.
    func report(_ health: FeedHealth?) {
        for cache in self.ownCaches {
            cache.service.state.withLock { $0.feeds[self.id] = health }
        }
    }

    /// Hides what the tiers have from before now; reads wait for a feed that can tell which of it has changed.
    func distrustOlderEntries(until feed: (any ResumableChangeFeed)?) {
        for cache in self.ownCaches {
            defer { cache.feeds.starting.add(self.id) }
            guard cache.isShared else { continue }
            cache.feeds[self.id] = FeedBacklog(tags: [self.tags.anyChange], time: cache.now)
            if feed != nil { cache.feeds.expected.add(self.id) }
            cache.invalidate(.tag(self.tags.anyChange), generation: .max, from: .suspicion)
        }
    }

    /// Invalidates what was committed before a subscription.
    func catchUp(with changes: TableChanges = .unknown, except others: [CacheCore] = []) {
        self.invalidate(changes, except: others)
        for cache in self.ownCaches where !others.contains(where: { $0 === cache }) {
            cache.feeds[self.id] = nil
        }
    }

    /// Returns the name of a loader's cache if its entries would miss changes.
    ///
    /// A local cache is found when its loader reads the tables. The entries of a shared one outlive this process, and
    /// are made by others, so it must be named.
    package func uncoveredCache(of loader: RunningLoader, mayBeFound: Bool) -> String? {
        let cache = loader.core
        let isCovered = mayBeFound && !cache.isShared || self.targets.contains { $0.own === cache }
        return isCovered ? nil : cache.name
    }

    /// Invalidates what was made from changed tables, without waiting for a shared tier.
    package func invalidate(_ changes: TableChanges) { self.invalidate(changes, except: []) }

    /// Does the same, but for caches that learn of the changes in another way.
    func invalidate(_ changes: TableChanges, except others: [CacheCore]) {
        guard !changes.isEmpty else { return }
        let tags = self.tags.invalidated(by: changes)
        for target in self.targets where !others.contains(where: { $0 === target.own }) {
            var own = tags
            if let cache = target.own, cache.isShared {
                own = self.tags.invalidated(by: cache.followed.narrowing(changes, tags: self.tags))
            }
            if target.isBehind(with: own.count) { own = self.tags.invalidated(by: changes.ofWholeTables) }
            target.invalidate(own, orAll: self.tags.anyChange)
        }
        for tag in tags { self.dependents.invalidate(tag: tag, from: .thisProcess) }
    }

    /// Invalidates all entries of the local caches, for changes of which other processes tell the shared ones.
    package func invalidateLocalCaches() { self.invalidate(.unknown, except: self.ownCaches.filter(\.isShared)) }

    /// The service of the caches; `nil` without one of this module.
    package var service: CacheService? { self.ownCaches.first?.service }

    /// Waits until shared tiers have invalidated what was made from changed tables.
    ///
    /// Does not repeat what fails: ``invalidate(_:)`` has begun the same, and the cache service repeats it.
    package func invalidateInTiers(_ changes: TableChanges) async {
        let tags = self.tags.invalidated(by: changes)
        for target in self.targets {
            // Each tag, because a tag that fails is still invalidated in the memory of this process.
            for tag in tags { try? await target.cache.invalidateInTier(tag: tag) }
        }
    }
}

/// A cache, and its invalidations that have not begun.
///
/// A cache may return invalidations that begin later. One invalidation of a tag is enough for any number of commits
/// before it begins, and one of everything replaces many tags: the cache keeps a limited number.
private final class Target: Sendable {
    /// The maximum number of tags that wait.
    private static let maximumWaiting = 256
    /// The number of invalidations on their way to a tier from which rows are not kept apart.
    private static let maximumUnsent = 128
    /// The same for one change.
    private static let maximumNew = 512

    let cache: any TaggedCache
    let own: CacheCore?
    private let waiting = Mutex<[String: ScheduledInvalidation]>([:])

    init(_ cache: any TaggedCache) {
        self.cache = cache
        self.own = (cache as? any OwnTaggedCache)?.core
    }

    /// Whether rows change faster than the tier takes their invalidations.
    func isBehind(with newTags: Int) -> Bool {
        guard let recovery = self.own?.tierClient?.recovery else { return false }
        // An outage says nothing about the speed of the tier.
        let limit = recovery.error == nil ? Self.maximumUnsent : CacheLimits.maximumPendingScopes / 2
        return recovery.pending.unsent.scopes.count >= limit || newTags > Self.maximumNew
    }

    /// Invalidates tags.
    ///
    /// - Parameters:
    ///   - tags: The tags.
    ///   - everything: A tag that all entries carry.
    func invalidate(_ tags: Set<String>, orAll everything: String) {
        self.waiting.withLock { waiting in
            waiting = waiting.filter { $0.value.isPending }
            guard waiting[everything] == nil else { return }
            do {
                for tag in tags where waiting[tag] == nil {
                    guard waiting.count < Self.maximumWaiting else { throw TooMany() }
                    waiting[tag] = try self.cache.beginInvalidation(of: tag)
                }
            } catch {
                for one in waiting.values { one.cancel() }
                waiting = [:]
                // Fails only if the program itself has scheduled as many invalidations as a cache keeps.
                waiting[everything] = try? self.cache.beginInvalidation(of: everything)
            }
        }
    }

    private struct TooMany: Error {}
}
