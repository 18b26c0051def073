// SPDX-License-Identifier: Apache-2.0

/// The entry of a local cache during a write-through.
///
/// The written value is as old as the call of the writer. So it is stored like a loaded one: unless the key was changed or
/// invalidated since. A load that nobody can join learns of those changes.
struct LocalWriteThrough<Key: Hashable & Sendable, Value: Sendable> {
    private let cache: Cache<Key, Value>
    private let options: CacheOptions
    private let load: InFlightLoad

    /// Begins to watch a key; call ``end()`` afterwards.
    init(_ key: Key, in cache: Cache<Key, Value>, options: CacheOptions) {
        let origin = InFlightLoad.Origin(
            key: cache.box(key),
            requirement: .none,
            tags: cache.generations.tags(options.tags),
            entityTag: nil,
            isPrefetch: false
        )
        let generation = cache.generations.current
        let load = InFlightLoad(
            id: cache.service.nextLoad(),
            generation: generation,
            startedAt: cache.now,
            origin: origin
        )
        cache.access(load.key) { _, table in table.loads.watch(load) }
        self.cache = cache
        self.options = options
        self.load = load
    }

    /// Stores the written value, or removes the key if the source may have a newer one.
    func store(_ value: Value) {
        let key = self.load.key
        let tags = self.load.tags
        let content = self.cache.box(value: value)
        let weight = self.cache.weight(of: key, content: content)
        let rule = LifetimeRule(self.options)
        let now = self.cache.now
        self.cache.access(key) { entry, table in
            let isCurrent =
                !self.load.isSuperseded
                && self.cache.generations.admits(self.load.generation, keyText: self.cache.text(of: key), tags: tags)
            entry.forgotten = table.loads.supersede(key)
            guard isCurrent, !(content.isNegative && rule.skipsNegativeEntries) else {
                entry.edit = .remove(.init(.removed, at: now))
                return
            }
            let attributes = EntryTable.Attributes(
                weight: weight,
                version: table.nextVersion(),
                generation: self.load.generation,
                storedAt: now,
                lifetime: table.lifetime(rule, isNegative: content.isNegative, now: now, loadTime: 0),
                tags: tags
            )
            entry.edit = .store(content, attributes)
        }
    }

    func end() { self.cache.access(self.load.key) { _, table in _ = table.loads.end(self.load) } }
}
