// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

/// The operations of a `CacheTier` on a server that can only compare and swap.
///
/// The client reads an item, decides by the rules of ``EntryRecord``, and writes on the condition that the item has not
/// changed. A read takes one round trip, and a change two.
package struct KeyValueTier: Sendable {
    private let store: any KeyValueStore
    private let clock: ServerClock
    private let generations: StoredGenerations
    private let misses = Misses()

    package init(_ store: any KeyValueStore, clock: ServerClock) {
        self.store = store
        self.clock = clock
        self.generations = StoredGenerations(in: store)
    }

    private func now() async throws -> ServerTime { try await self.clock.now(on: self.store) }

    /// Checks whether the server accepts this client; one that cannot be reached is no error.
    package func check() async throws {
        do { _ = try await self.now() } catch let error as CacheError where error.code != .tierRefused {}
    }

    package func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        let names = keys.map { ItemName(.entry(key: $0), in: namespace).text }
        let start = try await self.now()
        let reading = try await self.generations.read(namespace, with: names, at: start)
        // The items of one call are read in any order, so they can be older than generations that have just changed.
        let items = reading.wasKnown ? reading.items : try await self.store.get(names)
        let now = try await self.now()
        let entries = items.map { item in
            // Caches count a payload that is no envelope as unreadable, and replace it.
            EntryRecord(item.value)?.entry(in: reading.table.epoch, at: now) ?? TierEntry(payload: [], version: 0)
        }
        let miss = Misses.Miss(time: .microseconds(start.earliest), tableRevision: reading.tableRevision)
        for (name, entry) in zip(names, entries) where entry.version == 0 { self.misses.note(miss, at: name) }
        return TierReading(entries: entries, marks: reading.table.marks)
    }

    package func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        guard !writes.isEmpty else { return [] }
        let names = writes.map { ItemName(.entry(key: $0.key), in: namespace).text }
        let now = try await self.now()
        let reading = try await self.generations.read(namespace, with: names, at: now)
        try await self.generations.refresh(reading, at: now)
        // A server that evicts in the order of the writes still has all tombstones that are newer than the table.
        let missedAt = names.map(self.misses.take).map { $0?.tableRevision == reading.tableRevision ? nil : $0?.time }
        let keptSince = missedAt.contains { $0 != nil } ? try await self.store.keptSince() : .zero
        // Versions are times, so a lower one is not that of a record which the writer has read.
        let oldestVersion = max(1, (.microseconds(now.earliest) - CacheLimits.markLife * 2).microseconds)
        return try await self.change(reading.items) { index, record, now in
            // Without a record, a tombstone may have been evicted since the writer's read.
            if record.version == 0, case .version(let seen) = writes[index].condition,
                seen >= oldestVersion || missedAt[index] ?? keptSince < keptSince
            {
                return .reply(.refused(version: max(now.earliest, seen &+ 1)))
            }
            return record.applying(writes[index], in: reading.table.epoch, at: now)
        }
    }

    package func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        let items = try await self.store.get(keys.map { ItemName(.entry(key: $0), in: namespace).text })
        let replies = try await self.change(items) { _, record, now in .store(record.removed(for: keepFor, at: now)) }
        return replies.map { reply in
            switch reply {
            case .written(let version), .refused(let version): version
            }
        }
    }

    /// Changes items, and decides again about those that others have changed meanwhile.
    private func change(
        _ items: [KeyValueItem],
        decide: (_ index: Int, EntryRecord, ServerTime) -> EntryRecord.Decision
    ) async throws -> [TierWriteReply] {
        var replies = items.map { _ in TierWriteReply.refused(version: 0) }
        var (indices, current) = (Array(items.indices), items)
        var attempts = SwapAttempts()
        while true {
            let now = try await self.now()
            var (swapped, swaps): ([Int], [KeyValueSwap]) = ([], [])
            for (index, item) in zip(indices, current) {
                switch decide(index, EntryRecord(item.value) ?? EntryRecord(), now) {
                case .reply(let reply): replies[index] = reply
                case .store(let record):
                    replies[index] = .written(version: record.version)
                    swapped.append(index)
                    swaps.append(
                        KeyValueSwap(item: item, value: record.encoded, timeToLive: record.timeToLive(at: now))
                    )
                }
            }
            let outcomes = try await self.store.swap(swaps)
            indices = zip(swapped, outcomes).compactMap { index, isStored in isStored ? nil : index }
            if indices.isEmpty { return replies }
            try await attempts.pause()
            current = try await self.store.get(indices.map { items[$0].name })
        }
    }

    package func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64
    {
        try CacheLimits.check(scope, in: namespace)
        return try await self.generations.invalidate(scope, in: namespace, keepFor: keepFor, at: self.now())
    }

    package func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        return tags.isEmpty ? [] : try await self.generations.generations(of: tags, in: namespace, at: self.now())
    }

    // MARK: - For operators

    package func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        let page = try await self.store.scan(prefix: ItemName.start(of: namespace, keyPrefix: prefix), after: cursor)
        let now = try await self.now()
        var keys: [String] = []
        for item in page.items where EntryRecord(item.value)?.hasEntry(at: now) ?? true {
            if case .entry(let key)? = ItemName(text: item.name)?.kind { keys.append(key) }
        }
        return TierKeyPage(keys: keys, next: page.next)
    }

    package func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        let page = try await self.store.scan(prefix: namespace.map { ItemName.start(of: $0) } ?? "", after: cursor)
        let now = try await self.now()
        var counts: [[UInt8]: KeyCounts] = [:]
        for item in page.items where !item.value.isEmpty {
            guard let name = ItemName(text: item.name) else { continue }
            var one = KeyCounts()
            if let record = EntryRecord(item.value) {
                if record.hasEntry(at: now) {
                    (one.entries, one.bytes) = (1, Int64(item.value.count))
                } else if record.hasTombstone(at: now) {
                    one.tombstones = 1
                }
            } else if let table = StoredGenerations.Record(item.value)?.table {
                one.marks = Int64(name.kind == .tags ? table.tagCount : table.count)
            } else {
                one.foreign = 1
            }
            counts[Array(name.namespace.utf8), default: KeyCounts()].add(one)
        }
        return KeyCountPage(counts: counts, next: page.next)
    }
}
