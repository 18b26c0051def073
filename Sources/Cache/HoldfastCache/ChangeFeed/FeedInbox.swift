// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// What a change feed needs of a shared cache, whatever its keys and values are.
protocol TieredCache: TaggedCache {
    var cacheService: CacheService { get }
    var invalidationRecovery: InvalidationRecovery { get }
    func invalidateInMemory(tag: String)
    func invalidate(batch: [InvalidationScope]) async throws
}

extension SharedCache: TieredCache {
    var cacheService: CacheService { self.memory.service }
    var invalidationRecovery: InvalidationRecovery { self.tierClient.recovery }
    func invalidateInMemory(tag: String) { self.memory.invalidate(tag: tag) }
}

/// The changes that wait for the ``ElectedReader`` of a shared cache, so that a slow tier delays no other cache.
final class FeedInbox: Sendable {
    let cache: any TieredCache
    let tier: GuardedTier
    let bus: BusPort
    /// Woken by new changes.
    let wakeup = Wakeup()
    private let state: Mutex<(batch: FeedBatch, isOpen: Bool)>

    /// Creates a closed inbox; `nil` if the processes of the cache cannot rely on one of them.
    ///
    /// That takes a bus, and one tier for all in which Holdfast may keep a record.
    init?(of cache: any TieredCache, at position: FeedPosition) {
        guard let tier = cache.cacheService.tier, let bus = cache.cacheService.bus, !tier.traits.hasFallback,
            !tier.traits.servers.contains(where: \.hasForeignKeys)
        else { return nil }
        (self.cache, self.tier, self.bus) = (cache, tier, bus)
        self.state = Mutex((FeedBatch(upTo: position), false))
    }

    /// Whether this process reads for the cache; a closed inbox keeps no changes.
    var isOpen: Bool {
        get { self.state.withLock { $0.isOpen } }
        set { self.state.withLock { $0 = (FeedBatch(upTo: $0.batch.position), newValue) } }
    }

    /// The source of the last position.
    var source: String { self.state.withLock { $0.batch.position.source } }

    /// Adds the next changes, which memory follows at once.
    func add(_ batch: FeedBatch, tags: TableTags) {
        let isOpen = self.state.withLock { state in
            state.batch.position = batch.position
            if state.isOpen { state.batch.changes.formUnion(batch.changes) }
            return state.isOpen
        }
        guard isOpen, !batch.changes.isEmpty else { return }
        for tag in tags.invalidated(by: batch.changes) { self.cache.invalidateInMemory(tag: tag) }
        self.wakeup.wake(.signal)
    }

    /// Removes the changes.
    func take() -> FeedBatch {
        self.state.withLock { state in
            defer { state.batch.changes = TableChanges() }
            return state.batch
        }
    }
}
