// SPDX-License-Identifier: Apache-2.0

package import HoldfastTiers

/// The operations of a `CacheTier` on a server that can only compare and swap.
///
/// The client reads an item, decides by the rules of ``EntryRecord``, and writes on the condition that the item has not
/// changed. A read takes one round trip, and a change two, or three if the store has to reserve the name first.
package struct KeyValueTier: Sendable {
    /// Reads items as ``KeyValueStore/get(_:)`` does: the entries of a read in order, and then their generations.
    package typealias Get = @Sendable ([String]) async throws -> [KeyValueItem]
    /// A swap, and the position of its key in the call.
    private typealias IndexedSwap = (index: Int, swap: KeyValueSwap)

    private let store: any KeyValueStore
    private let clock: ServerClock
    private let generations: StoredGenerations
    private let invalidations = InvalidationBatcher()
    private let misses = Misses()
    private let recentReads: RecentReads?

    /// Creates a tier; on a server that evicts no tombstones, the write of a load takes one round trip.
    package init(_ store: any KeyValueStore, clock: ServerClock, keepsTombstones: Bool = false) {
        self.recentReads = keepsTombstones ? RecentReads() : nil
        self.store = store
        self.clock = clock
        self.generations = StoredGenerations(in: store, pauses: clock.pauses)
    }

    private func now() async throws -> ServerTime { try await self.clock.now(on: self.store) }

    /// Checks whether the server accepts this client; one that cannot be reached is no error.
    package func check() async throws {
        do { _ = try await self.now() } catch let error as CacheError where error.code != .tierRefused {}
    }

    package func read(_ keys: [String], in namespace: String, by get: Get? = nil) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        let names = keys.map { ItemName.entry($0, in: namespace) }
        let start = try await self.now()
        let hasArchive = self.store.tagArchive != nil
        let reading = try await self.generations.read(namespace, with: names, at: start, by: get)
        self.recentReads?.note(reading, in: namespace)
        // The items of one call are read in any order, so they can be older than generations that have just changed.
        let items = reading.wasKnown || hasArchive ? reading.items : try await self.store.get(names)
        let now = try await self.now()
        let entries = items.map { item in
            // Caches count a payload that is no envelope as unreadable, and replace it.
            EntryRecord(item.value)?.entry(in: reading.table.epoch, at: now) ?? TierEntry(payload: [], version: 0)
        }
        let miss = Misses.Miss(time: .microseconds(start.earliest), tableRevision: reading.tableRevision)
        for (name, entry) in zip(names, entries) where entry.version == 0 { self.misses.note(miss, at: name) }
        let table = reading.table
        var result = TierReading(entries: entries, marks: table.marks)
        if hasArchive {
            let parts = items.compactMap { $0.tags?.generations(completing: table) }
            let archived = parts.reduce(into: [:]) { $0.merge($1, uniquingKeysWith: max) }
            result.generationOfTag = { table.generation(of: $0, besides: archived) }
        }
        return result
    }

    /// Reads for `TierReadPurpose.versions`; of an entry, `get` returns version, epoch and the start of the envelope.
    package func readVersions(_ keys: [String], in namespace: String, by get: @escaping Get) async throws -> TierReading
    {
        let names = keys.map { ItemName.entry($0, in: namespace) }
        let reading = try await self.generations.read(namespace, with: names, at: self.now(), by: get)
        let entries = reading.items.map { item -> TierEntry in
            var reader = ByteReader(item.value)
            guard let version = reader.number(8), reader.number(8) == reading.table.epoch else { return .absent }
            return TierEntry(payload: Array(reader.rest), version: version)
        }
        return TierReading(entries: entries, marks: reading.table.marks)
    }

    package func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        guard !writes.isEmpty else { return [] }
        let names = writes.map { ItemName.entry($0.key, in: namespace) }
        let now = try await self.now()
        let recent = self.recentReads?.take(names, for: writes, in: namespace)
        let reading = if let recent { recent } else { try await self.generations.read(namespace, with: names, at: now) }
        try await self.generations.refresh(reading, at: now)
        // A server that evicts in the order of the writes still has all tombstones that are newer than the table.
        let missedAt = names.map(self.misses.take).map { $0?.tableRevision == reading.tableRevision ? nil : $0?.time }
        let keptSince = missedAt.contains { $0 != nil } ? try await self.store.keptSince() : .zero
        // Versions are times, so a lower one is not that of a record which the writer has read.
        let oldestVersion = max(1, (.microseconds(now.earliest) - CacheLimits.markLife * 2).microseconds)
        let id = EntryRecord.WriteID()
        return try await self.change(reading.items, id: id, mayBeOutdated: recent != nil) { index, record, now in
            // Without a record, a tombstone may have been evicted since the writer's read.
            if record.version == 0, case .version(let seen) = writes[index].condition,
                seen >= oldestVersion || missedAt[index] ?? keptSince < keptSince
            {
                return .reply(.refused(version: max(now.earliest, seen &+ 1)))
            }
            return record.applying(writes[index], id: id, in: reading.table.epoch, at: now)
        }
    }

    package func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        let items = try await self.store.get(keys.map { ItemName.entry($0, in: namespace) })
        let id = EntryRecord.WriteID()
        let replies = try await self.change(items, id: id) { _, record, now in
            .store(record.removed(for: keepFor, id: id, at: now))
        }
        return replies.map { reply in
            switch reply {
            case .written(let version), .refused(let version): version
            }
        }
    }

    /// Changes items, and decides again about those that others have changed meanwhile.
    private func change(
        _ items: [KeyValueItem],
        id: EntryRecord.WriteID,
        mayBeOutdated: Bool = false,
        decide: (_ index: Int, EntryRecord, ServerTime) -> EntryRecord.Decision
    ) async throws -> [TierWriteReply] {
        var replies = items.map { _ in TierWriteReply.refused(version: 0) }
        var (indices, known) = (Array(items.indices), Optional(items))
        return try await untilSwapped(on: self.clock.pauses) { () -> [TierWriteReply]? in
            let isDoubtful = mayBeOutdated && known != nil
            let current =
                if let first = known.take() { first } else { try await self.store.get(indices.map { items[$0].name }) }
            let now = try await self.now()
            var (swaps, undecided): ([IndexedSwap], [Int]) = ([], [])
            for (index, item) in zip(indices, current) {
                let present = EntryRecord(item.value) ?? EntryRecord()
                // A cluster can repeat a swap after the loss of a member, and then reports that the item has changed.
                if present.isResult(of: id) { continue }
                switch decide(index, present, now) {
                case .reply where isDoubtful: undecided.append(index)
                case .reply(let reply): replies[index] = reply
                case .store(let record):
                    replies[index] = .written(version: record.version)
                    let timeToLive = record.timeToLive(at: now)
                    swaps.append((index, KeyValueSwap(item: item, value: record.encoded, timeToLive: timeToLive)))
                }
            }
            indices = try await self.perform(swaps, id: id) + undecided
            return indices.isEmpty ? replies : nil
        }
    }

    /// Makes swaps, after reserving the names that the server does not know.
    ///
    /// - Returns: The indices of those whose items have changed.
    private func perform(_ swaps: [IndexedSwap], id: EntryRecord.WriteID) async throws -> [Int] {
        var (ready, changed) = (swaps.filter { $0.swap.item.revision != nil }, [Int]())
        let first = swaps.filter { $0.swap.item.revision == nil }
        if !first.isEmpty {
            let value = EntryRecord(placeholderOf: id).encoded
            let placeholders = first.map {
                KeyValueSwap(item: $0.swap.item, value: value, timeToLive: KeyValueSwap.shortestTimeToLive)
            }
            for ((index, swap), item) in zip(first, try await self.store.reserve(placeholders)) {
                guard let item else {
                    changed.append(index)
                    continue
                }
                ready.append((index, KeyValueSwap(item: item, value: swap.value, timeToLive: swap.timeToLive)))
            }
        }
        let outcomes = try await self.store.swap(ready.map(\.swap))
        return changed + zip(ready, outcomes).compactMap { swap, isStored in isStored ? nil : swap.index }
    }

    package func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64
    {
        try await self.invalidate(all: [scope], in: namespace, keepFor: keepFor)[0]
    }

    package func invalidate(all scopes: [InvalidationScope], in namespace: String, keepFor: Duration) async throws
        -> [UInt64]
    {
        for scope in scopes { try CacheLimits.check(scope, in: namespace) }
        let own = scopes.map { Invalidation($0, keepFor: keepFor) }
        return try await self.invalidations.add(all: own, in: namespace) { batch in
            try await self.generations.add(batch, in: namespace, at: self.now())
        }
    }

    package func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        return tags.isEmpty ? [] : try await self.generations.generations(of: tags, in: namespace, at: self.now())
    }

    // MARK: - For servers that evict nothing by themselves

    /// Returns whether the first bytes of an item are too few for ``invalid(among:)``.
    package static func endsWithinHead(_ item: KeyValueItem) -> Bool {
        guard let payload = EntryRecord(item.value)?.payload else { return false }
        return Envelope.generation(of: Array(payload)) != nil && EntryHead(payload, for: "") == nil
    }

    /// Returns the entries that no read can use any more, from the first bytes of items of one namespace.
    package func invalid(among items: [KeyValueItem]) async throws -> [KeyValueItem] {
        guard let namespace = items.first.flatMap({ ItemName(text: $0.name) })?.namespace else { return [] }
        let now = try await self.now()
        let table = try await self.generations.read(namespace, at: now).table
        let records = items.map { EntryRecord($0.value) }
        let heads = zip(items, records).map { item, record -> EntryHead? in
            guard let record, case .entry(let key)? = ItemName(text: item.name)?.kind else { return nil }
            return EntryHead(record.payload, for: key)
        }
        let areInvalidated = try await EntryHead.areInvalidated(heads, by: table.marks) {
            try await self.generations.generations(of: $0, in: namespace, at: now)
        }
        return items.indices.filter { index in
            guard let entry = records[index]?.entry(in: table.epoch, at: now) else { return false }
            // The next entry of the key takes the hold-off from this one.
            return entry.payload == nil || areInvalidated[index] && entry.holdOff == nil
        }.map { items[$0] }
    }

    /// Frees the values of entries that have not changed, from the first bytes of their items.
    package func discard(_ items: [KeyValueItem]) async throws {
        guard !items.isEmpty else { return }
        let now = try await self.now()
        let swaps = items.map { item in
            let rest = (EntryRecord(item.value) ?? EntryRecord()).withoutEntry
            return KeyValueSwap(item: item, value: rest.encoded, timeToLive: rest.timeToLive(at: now))
        }
        _ = try await self.store.swap(swaps)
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

    package func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?) {
        let page = try await self.store.scan(
            prefix: ItemName.start(of: entries.namespace, keyPrefix: ""),
            after: cursor
        )
        return (try await self.discard(entries, among: page.items), page.next)
    }

    /// Frees the invalid entries among some items, from their first bytes, and returns their number.
    package func discard(_ entries: InvalidEntries, among items: [KeyValueItem]) async throws -> Int {
        let invalid = items.filter {
            entries.contains(ItemName(text: $0.name)?.key, envelope: EntryRecord($0.value)?.payload ?? [])
        }
        try await self.discard(invalid)
        return invalid.count
    }

    /// Counts the keys among names of items, for a server that tells no more without the values.
    package static func count(names: [String], next: String?) -> KeyCountPage {
        var page = KeyCountPage(counts: [:], next: next)
        page.hasOnlyNames = true
        for name in names.compactMap(ItemName.init(text:)) {
            guard let key = name.key else { continue }
            page.counts[Array(name.namespace.utf8), default: KeyCounts()].entries += 1
            page.sizes.append((key, nil))
        }
        return page
    }

    package func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        let page = try await self.store.scan(prefix: ItemName.start(of: namespace), after: cursor)
        return KeyCountPage(counts: try await self.count(page.items), next: page.next)
    }

    /// Counts items by namespace.
    package func count(_ items: [KeyValueItem]) async throws -> [[UInt8]: KeyCounts] {
        let now = try await self.now()
        var counts: [[UInt8]: KeyCounts] = [:]
        for item in items where !item.value.isEmpty {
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
        return counts
    }
}
