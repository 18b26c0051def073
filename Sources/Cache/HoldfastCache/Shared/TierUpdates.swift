// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

extension Cache {
    /// An entry of the tier that is stored in memory.
    struct TierUpdate: Sendable {
        let content: Content<Value>
        let version: UInt64
        let lifetime: Lifetime
        let tags: Set<String>
        var entityTag: String?
        /// The invalidation generation of this process before the entry was read or written.
        let generation: UInt64
        /// Whether this process has read or written the entry.
        let origin: ValueOrigin
    }

    /// The update for an entry that was read from the tier after an invalidation generation of this process.
    func update(from found: TierValue<Value>, options: CacheOptions, since generation: UInt64) -> TierUpdate {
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

    /// Stores an entry of the tier in memory, unless memory has a newer one.
    ///
    /// - Parameters:
    ///   - update: The entry.
    ///   - key: The key.
    ///   - watch: The changes of the key since before the entry was read or written.
    ///   - supersedesLoads: Whether loads in progress have older values.
    func apply(_ update: TierUpdate, to key: Key, watch: KeyWatch, supersedesLoads: Bool) {
        let hash = Self.hash(key)
        let tags = self.generations.tags(update.tags)
        let weight = self.weight(key, content: update.content)
        let text = self.tierClient?.keyName(key)
        let now = self.service.clock.now
        let hasFallback = self.tierClient?.tier.traits.hasFallback ?? false
        self.change(hash) { shard, removed in
            if supersedesLoads { shard.supersede(key, removed: &removed) }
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

// Changes by other processes.
extension Cache {
    /// Makes reads check all entries against the tier, because messages may have been lost.
    func requireRevalidation() {
        if self.peers != nil { return self.dropUnconfirmable() }
        guard let tierClient = self.tierClient else { return }
        tierClient.heard.noteAll()
        self.generations.requireRevalidation()
        tierClient.watches.wakeAll()
    }

    /// Handles a known loss of messages.
    ///
    /// Dependent caches cannot check their entries, so these are invalidated.
    func messagesWereLost() {
        guard self.tierClient != nil || self.peers != nil else { return }
        self.requireRevalidation()
        self.dependents.invalidate(tag: CacheLimits.sharedSourceTag, from: .message)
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
        tierClient.heard.note(change)
        switch change {
        case .changed(let text, let version):
            // In this order, an operation that is about to store an older value learns of the change, or has its value
            // removed.
            tierClient.changed(text, version: version)
            if let key = tierClient.keyNamed(text) { self.drop(key, olderThan: version) }
        case .expired(let text, let version):
            tierClient.changed(text, version: version)
            if let key = tierClient.keyNamed(text) { self.expire(key, olderThan: version) }
        case .refreshed(let text, let version):
            if let key = tierClient.keyNamed(text) { self.setOutdated(key, by: version) }
            tierClient.watches.notify(text, version: version, isChange: false)
        case .invalidated(let scope, _): self.receive(scope, keyName: tierClient.keyName)
        case .unknown: break
        }
    }

    /// Applies an invalidation by another process.
    func receive(_ scope: InvalidationScope, keyName: (Key) -> String) {
        switch scope {
        case .tag(let tag): self.invalidate(tag: tag, from: .message)
        case .prefix(let prefix): self.invalidate(prefix: prefix, text: keyName)
        case .all:
            self.invalidateMemory()
            // The sender may have replaced too many tags by this message.
            self.dependents.invalidate(tag: CacheLimits.sharedSourceTag, from: .message)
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
