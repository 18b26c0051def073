// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// An entry of the tier that is stored in memory.
struct TierUpdate<Value: Sendable>: Sendable {
    let content: Content<Value>
    var version: UInt64 = 0
    let lifetime: Lifetime
    let tags: Set<String>
    var entityTag: String?
    /// The invalidation generation of this process before the entry was read or written.
    let generation: UInt64
    /// Whether this process has read or written the entry.
    var origin = ValueOrigin.set
}

extension Cache {
    /// The update for an entry that was read from the tier after an invalidation generation of this process.
    func update(from found: TierValue<Value>, options: CacheOptions, since generation: UInt64) -> TierUpdate<Value> {
        let now = self.now
        let lifetime = Lifetime(found.metadata, age: found.age, options: options, now: now)
        return TierUpdate(
            content: found.content,
            version: found.keyState.version,
            lifetime: lifetime.inMemory(for: options.memoryTimeToLive, from: now),
            tags: Set(found.metadata.tags),
            entityTag: found.metadata.entityTag,
            generation: generation,
            origin: .tier
        )
    }

    /// Reads keys from the tier without a load, and brings memory in line with it.
    ///
    /// - Throws: ``CacheError`` when the tier does not answer, or cannot confirm a value at that level.
    func fetch(
        _ keys: [Key],
        from tierClient: TierClient<Key, Value>,
        options: CacheOptions,
        level: CacheOptions.Consistency
    ) async throws -> [TierClient<Key, Value>.Lookup] {
        let names = keys.map(tierClient.keyName)
        let watches = names.map(tierClient.watches.begin)
        defer { for (name, watch) in zip(names, watches) { tierClient.watches.end(watch, of: name) } }
        let generation = self.generations.current
        let outer = RunningLoader.reading(self.dependents)
        let purpose: TierReadPurpose = level == .confirmed ? .confirmation : .lookup
        let lookups = await tierClient.lookUp(names, for: purpose, mayUseReplica: level == .memory)
        for (index, lookup) in lookups.enumerated() {
            self.count(lookup)
            if case .unavailable(let error) = lookup { throw error }
            if level == .confirmed, lookup.keyState?.isOfSecondary == true {
                throw CacheError(
                    .tierUnavailable,
                    "the primary of the \(tierClient.tier.name) tier is down, and its secondary cannot confirm a value"
                )
            }
            self.dropUnconfirmed(keys[index], by: lookup, since: generation)
            guard case .found(let found) = lookup, level == .memory || found.freshness == .fresh else { continue }
            outer?.inherit(found.metadata.tags, from: self)
            self.apply(
                self.update(from: found, options: options, since: generation),
                to: keys[index],
                watch: watches[index]
            )
        }
        return lookups
    }

    /// Counts a read of the tier.
    func count(_ lookup: TierClient<Key, Value>.Lookup) {
        self.counts.withLock { counts in
            switch lookup {
            case .found: counts.tierHits &+= 1
            case .nothing: counts.tierMisses &+= 1
            case .unreadable:
                counts.tierMisses &+= 1
                counts.unreadable &+= 1
            case .unavailable: counts.tierFailures &+= 1
            }
        }
        switch lookup {
        case .found, .nothing: break
        case .unreadable: self.service.observe(.unreadable(cache: self.name))
        case .unavailable(let error): self.service.observe(.tierFailed(cache: self.name, error: error))
        }
    }

    /// Stores an entry of the tier in memory, unless memory has a newer one.
    ///
    /// - Parameters:
    ///   - update: The entry.
    ///   - key: The key.
    ///   - watch: The changes of the key since before the entry was read or written.
    func apply(_ update: TierUpdate<Value>, to key: Key, watch: KeyWatch) {
        let hash = Self.hash(key)
        let tags = self.generations.tags(update.tags)
        let weight = self.weight(key, content: update.content)
        let text = self.tierClient?.keyName(key)
        let now = self.service.clock.now
        let hasFallback = self.tierClient?.tier.traits.hasFallback ?? false
        self.change(hash) { shard, removed in
            if let (_, record) = shard.peek(key, hash: hash) {
                guard self.tierClient?.areComparable(record.version, to: update.version) ?? true else {
                    // The versions are of different tiers, so neither is known to be newer.
                    return shard.remove(key, hash: hash, event: .init(.elsewhere, at: now), removed: &removed)
                }
                if record.version == update.version, watch.admits(update.version, hasFallback: hasFallback) {
                    // The tier has confirmed the entry in memory.
                    shard.confirm(key, hash: hash, version: record.version, generation: update.generation)
                }
                if record.version >= update.version { return }
            }
            guard watch.admits(update.version, hasFallback: hasFallback), update.lifetime.keptUntil > now,
                self.generations.admits(update.generation, keyText: text, tags: tags)
            else { return }
            let attributes = EntryTable.Attributes(
                weight: weight,
                version: update.version,
                generation: update.generation,
                storedAt: now,
                lifetime: update.lifetime,
                tags: tags,
                entityTag: update.entityTag,
                origin: update.origin
            )
            shard.store(key, hash: hash, content: update.content, attributes: attributes, removed: &removed)
        }
    }
}

// Changes by this process and by others.
extension Cache {
    /// Removes or expires what is older than a change that this process has begun at a time.
    func follow(_ change: BusMessage.Change, of key: Key?, since start: Int64) {
        if case .invalidated(let scope, let generation) = change, let tierClient = self.tierClient {
            return self.invalidate(scope, generation: generation, from: .thisProcess, keyName: tierClient.keyName)
        }
        guard let key, let version = change.parts?.number else { return }
        let (hash, now) = (Self.hash(key), self.now)
        self.change(hash) { shard, removed in
            if case .refreshed = change {} else { shard.supersede(key, removed: &removed) }
            // A tier that has lost data may count versions anew.
            guard let (_, present) = shard.peek(key, hash: hash),
                present.storedAt < start || !self.isAsNew(present.version, as: version)
            else { return }
            guard case .expired = change else {
                return shard.remove(key, hash: hash, event: .init(.removed, at: now), removed: &removed)
            }
            shard.extend(key, hash: hash) { $0.lifetime.expire(at: now, from: $0.storedAt) }
        }
    }

    /// Makes reads check all entries against the tier, because messages may have been lost.
    func requireRevalidation() {
        if self.peers != nil { return self.dropUnconfirmable() }
        guard let tierClient = self.tierClient else { return }
        tierClient.remoteChanges.noteAll()
        self.generations.requireRevalidation()
        tierClient.watches.wakeAll()
    }

    /// Treats all entries of the tier as newer than memory.
    func forgetVersions() {
        guard self.tierClient != nil else { return }
        self.changeAll { shard, _ in shard.forgetVersions() }
    }

    /// Applies changes by other processes.
    func receive(_ changes: [BusMessage.Change]) {
        if let peers = self.peers { for change in changes { self.receive(change, from: peers) } }
        guard let tierClient = self.tierClient else { return }
        for change in changes { self.receive(change, tierClient: tierClient) }
    }

    private func receive(_ change: BusMessage.Change, tierClient: TierClient<Key, Value>) {
        tierClient.remoteChanges.note(change)
        switch change {
        case .changed(let text, let version):
            // In this order, an operation that is about to store an older value learns of the change, or has its value
            // removed.
            tierClient.watches.notify(text, version: version)
            if let key = tierClient.keyNamed(text) { self.drop(key, olderThan: version) }
        case .expired(let text, let version):
            tierClient.watches.notify(text, version: version)
            if let key = tierClient.keyNamed(text) { self.expire(key, olderThan: version) }
        case .refreshed(let text, let version):
            if let key = tierClient.keyNamed(text) { self.setOutdated(key, by: version) }
            tierClient.watches.notify(text, version: version, isChange: false)
        case .invalidated(let scope, let generation):
            self.invalidate(scope, generation: generation, from: .message, keyName: tierClient.keyName)
        case .unknown: break
        }
    }

    /// Applies an invalidation to memory and to dependent caches; its generation is `UInt64.max` if that is not known.
    func invalidate(
        _ scope: InvalidationScope,
        generation: UInt64,
        from origin: DependentCaches.Origin,
        keyName: (Key) -> String
    ) {
        switch scope {
        case .tag(let tag):
            self.invalidate(tag: tag, from: origin)
            self.generations.noteApplied(generation, of: tag)
        case .prefix(let prefix): self.invalidate(prefix: prefix, text: keyName)
        case .all:
            self.invalidateMemory()
            guard origin == .message else { return }
            // The sender may have replaced too many tags by this message.
            self.invalidate(.tag(self.service.sourceTag), generation: generation, from: origin, keyName: keyName)
        }
    }

    /// Whether a version in memory is at least as new as another one.
    private func isAsNew(_ present: UInt64, as version: UInt64) -> Bool {
        present >= version && self.tierClient?.areComparable(present, to: version) ?? true
    }

    /// Handles a change of a key by another process: removes older entries, and prevents loads from being stored.
    func drop(_ key: Key, olderThan version: UInt64) {
        let hash = Self.hash(key)
        let now = self.service.clock.now
        self.change(hash) { shard, removed in
            if let (_, record) = shard.peek(key, hash: hash), self.isAsNew(record.version, as: version) { return }
            // This includes loads that began after the change, which costs them another read of the tier.
            shard.supersede(key, removed: &removed)
            shard.remove(key, hash: hash, event: .init(.elsewhere, at: now), removed: &removed)
        }
    }

    /// Handles the expiry of a key by another process: expires older entries, and prevents loads from being stored.
    func expire(_ key: Key, olderThan version: UInt64) {
        let hash = Self.hash(key)
        let now = self.service.clock.now
        self.change(hash) { shard, removed in
            let present = shard.peek(key, hash: hash)?.1
            if let present, self.isAsNew(present.version, as: version) { return }
            shard.supersede(key, removed: &removed)
            guard present != nil else { return }
            shard.extend(key, hash: hash) { $0.lifetime.expire(at: now, from: $0.storedAt) }
        }
    }

    /// Handles a load of a key by another process: the next read of an older entry checks the tier.
    private func setOutdated(_ key: Key, by version: UInt64) {
        let hash = Self.hash(key)
        self.change(hash) { shard, _ in
            guard let present = shard.peek(key, hash: hash)?.1, !self.isAsNew(present.version, as: version)
            else { return }
            shard.extend(key, hash: hash) { $0.lifetime.setOutdated() }
        }
    }

    /// Returns the entry in memory if only a newer entry in the tier speaks against it, and this program cannot read
    /// that one.
    ///
    /// It is fresh again for the rest of its lifetime. Otherwise, two versions of the program would replace each
    /// other's entries with each read.
    func reclaim(_ key: Key, hash: UInt64) -> Content<Value>? {
        let now = self.service.clock.now
        let revalidateBelow = self.generations.revalidateBelow
        return self.change(hash) { shard, _ in
            guard let present = shard.peek(key, hash: hash), present.1.lifetime.isOutdated,
                Self.isFresh(present, at: now),
                present.0.generation >= revalidateBelow
            else { return nil }
            shard.extend(key, hash: hash) { $0.lifetime.isOutdated = false }
            return present.0.content
        }
    }

    /// Removes an entry that may have missed a change, unless the tier has the same one or cannot be read.
    ///
    /// It must not stay as a stale value: the tier does not report whether it was evicted there or removed.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - lookup: What the tier has.
    ///   - generation: The invalidation generation before the tier was read.
    func dropUnconfirmed(_ key: Key, by lookup: TierClient<Key, Value>.Lookup, since generation: UInt64) {
        guard lookup.keyState != nil else { return }
        let (hash, now) = (Self.hash(key), self.now)
        let threshold = min(generation, self.generations.revalidateBelow)
        self.change(hash) { shard, removed in
            if case .found(let found) = lookup, shard.peek(key, hash: hash)?.1.version == found.keyState.version {
                return
            }
            shard.remove(key, hash: hash, olderThan: threshold, event: .init(.elsewhere, at: now), removed: &removed)
        }
    }

    /// Returns the value in memory as a stale one, and until when it may be served.
    func keptValue(_ key: Key, hash: UInt64) -> (stale: LoadContext<Value>.Stale, until: Int64)? {
        let now = self.now
        let found = self.change(hash) { $0.read(key, hash: hash, now: now, revalidateBelow: 0, removed: &$1) }
        guard let found, let stale = found.asStale(at: now) else { return nil }
        return (stale, found.record.lifetime.keptUntil)
    }

    /// Returns the entry in memory if it would be fresh without a revalidation.
    func unexpired(_ key: Key, hash: UInt64) -> Content<Value>? {
        let now = self.now
        return self.locked(hash) { shard in
            guard let present = shard.peek(key, hash: hash), Self.isFresh(present, at: now) else { return nil }
            return present.0.content
        }
    }
}
