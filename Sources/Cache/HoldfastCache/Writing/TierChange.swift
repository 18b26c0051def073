// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Brings the tier and the memory of all processes in line with changes of the source.
struct TierChange<Key: Hashable & Sendable, Value: Sendable> {
    /// An entry to write.
    private struct Entry {
        let key: Key
        let content: Content<Value>
        let lifetime: Lifetime
        var tags: Set<String> = []
        var entityTag: String?
        /// What the tier must still have, and the generation of the entry.
        let keyState: KeyState
        var memoryTimeToLive: Duration?
    }

    private let cache: Cache<Key, Value>
    private let tierClient: TierClient<Key, Value>
    /// The invalidation generation of this process before the change.
    private let generation: UInt64
    var purpose = TierWrite.Purpose.change

    init(_ cache: Cache<Key, Value>, tierClient: TierClient<Key, Value>) {
        self.cache = cache
        self.tierClient = tierClient
        self.generation = cache.generations.current
    }

    /// Throws the error with which a write of a value to the tier would be refused.
    func check(_ value: Value, for key: Key, options: CacheOptions) throws {
        let entry = Entry(key: key, content: .value(value), lifetime: Lifetime(), tags: options.tags, keyState: .empty)
        guard try self.tierWrite(of: entry) != nil else {
            throw CacheError(
                .invalidArgument,
                "the value has more than \(self.tierClient.maximumValue) bytes (maximumSharedValue)"
            )
        }
    }

    /// Stores the new state of a key, unless its entry has changed since it was read.
    ///
    /// - Parameters:
    ///   - content: The new state.
    ///   - key: The key.
    ///   - options: Options of the entry.
    ///   - lookup: What was read.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict`` when it has changed, or with a code of the tier.
    func store(
        _ content: Content<Value>,
        for key: Key,
        options: CacheOptions,
        over lookup: TierClient<Key, Value>.Lookup
    ) async throws {
        if case .unavailable(let error) = lookup { throw error }
        let lifetime = Lifetime(options, isNegative: content.isNegative, now: self.cache.now)
        let keyState = lookup.keyState ?? .empty
        var entry = Entry(key: key, content: content, lifetime: lifetime, tags: options.tags, keyState: keyState)
        entry.memoryTimeToLive = options.memoryTimeToLive
        guard try await self.write([entry]).contains(key) else {
            throw CacheError(.conflict, "another writer has changed the entry")
        }
    }

    /// Gives keys a new version, so that no value survives that was loaded from the source before.
    ///
    /// An entry with a current state is written again, which saves a load. All others are removed.
    ///
    /// - Parameter current: The current states of at most ``CacheLimits/maximumBatch`` keys; none to remove a key.
    /// - Throws: ``CacheError`` with a code of the tier.
    func displace(_ current: [Key: [CacheAction<Value>]]) async throws {
        let candidates = current.filter { !$0.value.isEmpty }.map(\.key)
        var entries: [Entry] = []
        for (key, lookup) in zip(candidates, await self.tierClient.lookUp(candidates.map(self.tierClient.keyName))) {
            if case .unavailable(let error) = lookup { throw error }
            guard case .found(let found) = lookup, found.freshness == .fresh,
                current[key, default: []].contains(where: { self.isSame($0, as: found.content) })
            else { continue }
            let entry = Entry(
                key: key,
                content: found.content,
                lifetime: Lifetime(found.metadata, age: found.age, options: self.cache.options, now: self.cache.now),
                tags: Set(found.metadata.tags),
                entityTag: found.metadata.entityTag,
                keyState: KeyState(version: found.keyState.version, generation: found.generation),
                memoryTimeToLive: self.cache.options.memoryTimeToLive
            )
            entries.append(entry)
        }
        // A tier that takes no writes may still take removals.
        let renewed = (try? await self.write(entries)) ?? []
        try await self.remove(current.keys.filter { !renewed.contains($0) })
    }

    private func isSame(_ action: CacheAction<Value>, as content: Content<Value>) -> Bool {
        switch (action, content) {
        case (.remove, .notFound): true
        case (.set(let one), .value(let other)):
            (try? self.tierClient.codec.encode(one) == self.tierClient.codec.encode(other)) ?? false
        default: false
        }
    }

    // MARK: - The tier, then memory, then the other processes

    /// Writes entries.
    ///
    /// - Returns: The keys that the tier has accepted.
    private func write(_ entries: [Entry]) async throws -> Set<Key> {
        let tierClient = self.tierClient
        let ready = try entries.compactMap { entry in try self.tierWrite(of: entry).map { (entry, $0) } }
        guard !ready.isEmpty else { return [] }
        var writes = ready.map(\.1)
        for index in writes.indices { writes[index].purpose = self.purpose }
        let watches = writes.map { tierClient.watches.begin($0.key) }
        defer { for (write, watch) in zip(writes, watches) { tierClient.watches.end(watch, of: write.key) } }
        let replies = try await tierClient.ask(.write) { [writes] in
            try await $0.write(writes, in: tierClient.namespace)
        }
        var accepted: Set<Key> = []
        for case (((let entry, let write), let watch), .written(let version)) in zip(zip(ready, watches), replies) {
            let update = Cache<Key, Value>.TierUpdate(
                content: entry.content,
                version: version,
                lifetime: entry.lifetime.inMemory(for: entry.memoryTimeToLive, from: self.cache.now),
                tags: entry.tags,
                entityTag: entry.entityTag,
                generation: self.generation,
                origin: .set
            )
            tierClient.changed(write.key, version: version)
            self.cache.apply(update, to: entry.key, watch: watch, supersedesLoads: true)
            // Memory may have declined the entry, and must not keep an older one then.
            self.cache.receive([.changed(key: write.key, version: version)])
            tierClient.publish(.changed(key: write.key, version: version))
            accepted.insert(entry.key)
        }
        return accepted
    }

    private func tierWrite(of entry: Entry) throws -> TierWrite? {
        try self.tierClient.write(
            entry.content,
            for: self.tierClient.keyName(entry.key),
            metadata: EntryMetadata(entry.lifetime, now: self.cache.now, entityTag: entry.entityTag, tags: entry.tags),
            generation: entry.keyState.generation,
            if: .version(entry.keyState.version)
        )
    }

    /// Removes at most ``CacheLimits/maximumBatch`` keys.
    func remove(_ keys: [Key]) async throws {
        let tierClient = self.tierClient
        // A journal can have keys that are too long for a tier.
        let names = keys.map(tierClient.keyName).filter { $0.utf8.count <= CacheLimits.maximumKey }
        guard !names.isEmpty else { return }
        let versions = try await tierClient.ask(.removal) {
            try await $0.remove(names, in: tierClient.namespace, keepFor: CacheLimits.tombstoneTTL)
        }
        for (name, version) in zip(names, versions) { tierClient.changed(name, version: version) }
        for key in keys { self.cache.remove(key) }
        for (name, version) in zip(names, versions) { tierClient.publish(.changed(key: name, version: version)) }
    }
}
