// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The shared caches whose entries have inherited tags of one shared cache, as a record in the tier.
///
/// ``DependentCaches`` knows only the loaders that have run in this process, and entries outlive their process. So a
/// loader adds its cache to the record before it shares an entry, and whoever invalidates a tag repeats that there.
///
/// A record that is lost, or is written during an invalidation, leaves it to the process of that loader, which follows the message.
package final class TierDependents: Sendable {
    /// A cache in the record.
    struct Dependent: Sendable, Codable {
        var hidesNames: Bool
        /// For how many seconds after the write of the record it can have entries.
        var secondsLeft: Int64
    }

    /// Caches by their names.
    typealias List = [String: Dependent]

    private struct State {
        /// The direct and indirect dependents at the last read.
        var known: List?
        /// When a loader of each cache last made sure that it is in the record.
        var added: [String: Int64] = [:]
    }

    /// How often loaders look for their cache in the record.
    private static let additionInterval: Duration = .seconds(10)

    private let namespace: String
    private let tier: any CacheTier
    private let hidesNames: Bool
    private let clock: CacheClock
    /// The cache with a name in the service of this one.
    private let cacheNamed: @Sendable (String) -> CacheCore?
    private let state = Mutex(State())

    /// Returns `nil` for a tier whose keys belong to another program.
    package init?(of namespace: String, in tier: any CacheTier, hidesNames: Bool, service: CacheService?) {
        guard !tier.traits.servers.contains(where: \.hasForeignKeys) else { return nil }
        self.namespace = namespace
        self.tier = tier
        self.hidesNames = hidesNames
        self.clock = service?.clock ?? CacheClock(ContinuousClock())
        self.cacheNamed = { [weak service] name in service?.state.withLock { $0.caches[name] } }
    }

    // MARK: - The record

    /// Adds a cache whose loader is about to share an entry.
    ///
    /// - Throws: The error of the tier; the entry must not be shared then.
    func add(_ cache: CacheCore) async throws {
        let now = self.clock.now
        if let added = self.state.withLock({ $0.added[cache.name] }), now < added.after(Self.additionInterval) {
            return
        }
        try await CacheLimits.pausesBetweenAttempts.untilWritten(on: self.clock.sleeper) { () -> Void? in
            var (list, version) = try await self.read(self.namespace)
            if let present = list[cache.name], present.hidesNames == cache.hidesNames,
                .seconds(present.secondsLeft) > CacheLimits.longestLife
            {
                return ()
            }
            list[cache.name] = Dependent(
                hidesNames: cache.hidesNames,
                secondsLeft: CacheLimits.markLife.components.seconds
            )
            let write = TierWrite(
                key: Self.key(of: self.namespace),
                payload: try JSONCacheCodec<List>().encode(list),
                timeToLive: CacheLimits.markLife,
                condition: .version(version)
            )
            let replies = try await self.tier.write([write.expendable], in: ClaimRecords.namespace)
            if case .written? = replies.first { return () } else { return nil }
        }
        self.state.withLock { $0.added[cache.name] = now }
    }

    /// Returns the caches that depend on this one, directly or through others.
    ///
    /// - Throws: The error of the tier, unless an earlier list can stand in.
    func all() async throws -> List {
        var all = List()
        var unread = [self.namespace]
        do {
            while let next = unread.popLast() {
                for (name, dependent) in try await self.read(next).list where name != self.namespace {
                    if all.updateValue(dependent, forKey: name) == nil { unread.append(name) }
                }
            }
        } catch {
            guard let known = self.state.withLock({ $0.known }) else { throw error }
            return known
        }
        self.state.withLock { [all] in $0.known = all }
        return all
    }

    private func read(_ source: String) async throws -> (list: List, version: UInt64) {
        let reading = try await self.tier.read([Self.key(of: source)], in: ClaimRecords.namespace, for: .lookup)
        let entry = reading.entries.first ?? .absent
        var list = entry.payload.flatMap { try? JSONCacheCodec<List>().decode($0[...]) } ?? [:]
        for name in list.keys { list[name]?.secondsLeft -= entry.age.components.seconds }
        return (list.filter { $0.value.secondsLeft > 0 }, entry.version)
    }

    private static func key(of source: String) -> String { "dependents/\(source)" }

    // MARK: - Invalidating

    /// Invalidates tags in the dependents that this service lacks, and makes the others follow its own invalidations.
    ///
    /// - Parameters:
    ///   - tags: The tags.
    ///   - known: The result of ``all()``, if the caller has it.
    ///   - route: The way of the changes of this cache.
    /// - Throws: The error of the tier.
    func invalidate(_ tags: [String], in known: List?, on route: any TierRoute) async throws {
        let list = if let known { known } else { try await self.all() }
        for (name, dependent) in list {
            if let cache = self.cacheNamed(name), cache.isShared, let source = self.cacheNamed(self.namespace) {
                source.connect(cache)
                continue
            }
            // Only a process with the keys of a cache knows the names of its tags, and hidden tags are inherited as any tag.
            let scopes: [InvalidationScope] =
                dependent.hidesNames
                ? [.all]
                : self.hidesNames ? [.tag(CacheLimits.anyTag)] : tags.map { .tag(UnicodeNormalization.nfc($0)) }
            let generations = try await route.send(.removal) { try await $0.invalidate(batch: scopes, in: name) }
            for (scope, generation) in zip(scopes, generations) {
                route.enqueue(.invalidated(scope, generation: generation), in: name)
            }
        }
    }
}

extension CacheCore {
    /// Makes another cache follow the invalidations of this one, also those that the recovery is still to send.
    fileprivate func connect(_ dependent: CacheCore) {
        guard self.dependents.add(dependent), let pending = self.recovery?.pending.unsent else { return }
        for case .tag(let tag) in pending.scopes.keys {
            self.dependents.invalidate(tag: tag, isHidden: self.hidesNames, from: .thisProcess)
        }
    }
}
