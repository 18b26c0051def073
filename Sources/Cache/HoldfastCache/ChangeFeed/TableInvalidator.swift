// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Invalidates the entries of several caches that are made from changed tables.
package final class TableInvalidator: Sendable {
    /// The tags of the entries.
    package let tags: TableTags
    /// The caches whose loaders have read the tables, named or not.
    package let dependents = DependentCaches()
    private let targets: [Target]

    /// Creates an invalidator.
    ///
    /// - Parameters:
    ///   - caches: The caches.
    ///   - tags: The tags of their entries.
    package init(_ caches: [any TaggedCache], tags: TableTags) {
        self.targets = caches.map { Target($0) }
        self.tags = tags
    }

    /// The caches that are invalidated.
    var caches: [any TaggedCache] { self.targets.map(\.cache) }

    /// Tells the services of the caches why changes are not noticed; `nil` if they are.
    func report(failure: (any Error)?) {
        for cache in self.caches {
            let service = (cache as? any TieredCache)?.cacheService ?? (cache as? any ErasedCache)?.service
            service?.state.withLock { $0.feedErrors[ObjectIdentifier(self)] = failure }
        }
    }

    /// Returns the name of a loader's cache if its entries would miss changes.
    ///
    /// A local cache is found when its loader reads the tables. The entries of a shared one outlive this process, and
    /// are made by others, so it must be among ``caches``.
    package func uncoveredCache(of loader: RunningLoader, mayBeFound: Bool) -> String? {
        guard let cache = loader.cache as? any ErasedCache else { return nil }
        let isCovered =
            if let recovery = cache.tierClient?.recovery {
                self.caches.contains { ($0 as? any TieredCache)?.invalidationRecovery === recovery }
            } else {
                mayBeFound || self.caches.contains { $0 === cache }
            }
        return isCovered ? nil : cache.name
    }

    /// Invalidates what was made from changed tables, without waiting for a shared tier.
    package func invalidate(_ changes: TableChanges) { self.invalidate(changes, except: []) }

    /// Does the same, but for caches that learn of the changes in another way.
    func invalidate(_ changes: TableChanges, except others: [any TaggedCache]) {
        guard !changes.isEmpty else { return }
        let tags = self.tags.invalidated(by: changes)
        for target in self.targets where !others.contains(where: { $0 === target.cache }) {
            let own = target.isBehind(with: tags.count) ? self.tags.invalidated(by: changes.ofWholeTables) : tags
            target.invalidate(own, orAll: self.tags.anyChange)
        }
        for tag in tags { self.dependents.invalidate(tag: tag, from: .thisProcess) }
    }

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

    let cache: any TaggedCache
    private let waiting = Mutex<[String: ScheduledInvalidation]>([:])

    init(_ cache: any TaggedCache) { self.cache = cache }

    /// Whether rows change faster than the tier takes their invalidations.
    func isBehind(with newTags: Int) -> Bool {
        guard let unsent = (self.cache as? any TieredCache)?.invalidationRecovery.pending.unsent else { return false }
        return unsent.scopes.count >= Self.maximumUnsent || newTags > CacheLimits.maximumPendingScopes / 2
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
