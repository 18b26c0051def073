// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// An entry of the tier that is stored in memory.
struct TierUpdate: Sendable {
    let content: BoxedContent
    var version: UInt64 = 0
    let lifetime: Lifetime
    let tags: Set<String>
    var entityTag: String?
    /// The invalidation generation of this process before the entry was read or written.
    let generation: UInt64
    /// Whether this process has read or written the entry.
    var origin = ValueOrigin.set
}

extension CacheCore {
    /// Returns how long memory keeps an entry of the tier.
    func lifetimeInMemory(of lifetime: Lifetime, options: CacheOptions, at now: Int64) -> Lifetime {
        var limit = options.memoryTimeToLive
        // Another program sends no message when it replaces its value, which can have a longer TTL.
        if limit == nil, let ttl = options.timeToLive, lifetime.freshUntil > now.after(ttl),
            self.tierClient?.hasForeignKeys == true
        {
            limit = ttl
        }
        return lifetime.limited(to: limit, from: now)
    }

    /// The update for an entry that was read from the tier after an invalidation generation of this process.
    func update(from found: TierValue, options: CacheOptions, since generation: UInt64) -> TierUpdate {
        let now = self.now
        let lifetime = Lifetime(found.metadata, age: found.age, options: options, now: now)
        return TierUpdate(
            content: found.content,
            version: found.keyState.version,
            lifetime: self.lifetimeInMemory(of: lifetime, options: options, at: now),
            tags: Set(found.metadata.tags),
            entityTag: found.metadata.entityTag,
            generation: generation,
            origin: .tier
        )
    }

    /// Reads keys from the tier without a load, and brings memory in line with it.
    ///
    /// An entry counts as none if it lacks a tag of the options, or one that `tags` returns for its key.
    ///
    /// - Throws: ``CacheError`` when the tier does not answer, or cannot confirm a value at that level.
    func fetch(
        _ keys: [BoxedKey],
        from tierClient: TierClient,
        options: CacheOptions,
        level: CacheOptions.Consistency,
        tags: (BoxedKey) -> Set<String>
    ) async throws -> [TierClient.Finding] {
        let names = keys.map { $0.name }
        let watches = names.map(tierClient.watches.begin)
        defer { for (name, watch) in zip(names, watches) { tierClient.watches.end(watch, of: name) } }
        let generation = self.generations.current
        let outer = RunningLoader.reading(self.dependents)
        let purpose: TierReadPurpose = level == .confirmed ? .confirmation : .lookup
        let mayUseReplica = level == .memory && !RunningLoader.isOfSharedCache
        let lookups = zip(keys, await tierClient.lookUp(names, for: purpose, mayUseReplica: mayUseReplica)).map {
            tierClient.lookup($1, requiring: options.tags.union(tags($0)))
        }
        for (index, lookup) in lookups.enumerated() {
            self.count(lookup)
            if case .unavailable(let error) = lookup { throw error }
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

    /// Counts one of the keys of a read of the tier.
    func count(_ lookup: TierClient.Finding) {
        self.counts.withLock { counts in
            switch lookup {
            case .found(let value):
                counts.tierHits &+= 1
                guard value.freshness == .fresh else { break }
                counts.spared.tierHits += 1
                counts.spared.timeOfTierHits += min(.nanoseconds(value.metadata.loadTime), CacheLimits.longestLoad)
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
    func apply(_ update: TierUpdate, to key: BoxedKey, watch: KeyWatch) {
        let tags = self.generations.tags(update.tags)
        var new = NewEntry(update.content, for: key, in: self, generation: update.generation, tags: tags)
        new.version = update.version
        new.entityTag = update.entityTag
        new.origin = update.origin
        let now = self.now
        self.access(key) { entry, table in
            if let present = entry.present {
                let version = present.record.version
                if version == update.version, watch.admits(version) {
                    entry.edit = .confirm(generation: max(present.generation, update.generation))
                }
                if version >= update.version { return }
            }
            guard watch.admits(update.version), update.lifetime.keptUntil > now else { return }
            self.commit(new, lifetime: update.lifetime, at: now, to: &entry, in: &table)
        }
    }
}

// Messages of other processes.
extension CacheCore {
    /// Makes reads check all entries against the tier, because messages may have been lost.
    func requireRevalidation() {
        if self.peers != nil { return self.dropUnconfirmable() }
        guard let tierClient = self.tierClient else { return }
        tierClient.remoteChanges.noteAll()
        self.generations.requireRevalidation()
        tierClient.watches.wakeAll()
    }

    /// Applies changes by other processes.
    func receive(_ changes: [BusMessage.Change]) {
        if let peers = self.peers { for change in changes { self.receive(change, from: peers) } }
        guard let tierClient = self.tierClient else { return }
        for change in changes { self.receive(change, tierClient: tierClient) }
        tierClient.missed.noteMessage(changes)
    }

    private func receive(_ change: BusMessage.Change, tierClient: TierClient) {
        guard let names = tierClient.names else {
            return self.receive(change, ofKey: change.parts?.text, tierClient: tierClient)
        }
        switch names.meaning(of: change) {
        case .own(let change, let key):
            tierClient.foreignEntries?.note(change)
            self.receive(change, ofKey: key, tierClient: tierClient)
        case .repeated: break
        case .foreign: tierClient.foreignEntries?.follow(change, in: self)
        }
    }

    /// Applies a change; without the text of its key, any entry in memory may be the one that has changed.
    private func receive(_ change: BusMessage.Change, ofKey text: String?, tierClient: TierClient) {
        tierClient.remoteChanges.note(change)
        switch change {
        case .changed(let name, let version):
            // In this order, an operation that is about to store an older value learns of the change, or has its value
            // removed.
            tierClient.watches.notify(name, version: version)
            guard let text else { return self.requireRevalidation() }
            if let key = tierClient.keyNamed(text) { self.drop(key, olderThan: version) }
        case .expired(let name, let version):
            tierClient.watches.notify(name, version: version)
            guard let text else { return self.requireRevalidation() }
            if let key = tierClient.keyNamed(text) { self.expire(key, olderThan: version) }
        case .refreshed(let name, let version):
            if let key = text.flatMap(tierClient.keyNamed) { self.setOutdated(key, by: version) }
            tierClient.watches.notify(name, version: version, isChange: false)
        case .invalidated(let scope, let generation):
            self.invalidate(scope, generation: generation, from: .message)
        case .unknown: break
        }
    }
}

// Changes of keys by this process and by others.
extension CacheCore {
    /// Removes or expires what is older than a change that this process has begun at a time.
    func follow(_ change: BusMessage.Change, of key: BoxedKey?, since start: Int64) {
        if case .invalidated(let scope, let generation) = change {
            return self.invalidate(scope, generation: generation, from: .thisProcess)
        }
        guard let key, let version = change.parts?.number else { return }
        let now = self.now
        self.access(key) { entry, table in
            if case .refreshed = change {} else { entry.forgotten = table.loads.supersede(key) }
            // A tier that has lost data may count versions anew.
            guard let present = entry.present?.record,
                present.storedAt < start || present.version < version
            else { return }
            if case .expired = change { entry.expire(at: now) } else { entry.edit = .remove(.init(.removed, at: now)) }
        }
    }

    /// Handles a change of a key by another process: removes older entries, and prevents loads from being stored.
    func drop(_ key: BoxedKey, olderThan version: UInt64) {
        let now = self.now
        self.access(key) { entry, table in
            if let present = entry.present, present.record.version >= version { return }
            entry.forgotten = table.loads.supersede(key, by: version)
            entry.edit = .remove(.init(.elsewhere, at: now))
        }
    }

    /// Handles the expiry of a key: expires older entries, and prevents loads from being stored.
    func expire(_ key: BoxedKey, olderThan version: UInt64) {
        let now = self.now
        self.access(key) { entry, table in
            if let present = entry.present, present.record.version >= version { return }
            entry.forgotten = table.loads.supersede(key, by: version)
            entry.expire(at: now)
        }
    }

    /// Handles a load of a key by another process: the next read of an older entry checks the tier.
    fileprivate func setOutdated(_ key: BoxedKey, by version: UInt64) {
        self.access(key) { entry, _ in
            guard let present = entry.present, present.record.version < version else { return }
            entry.changeLifetime { $0.setOutdated() }
        }
    }

    /// Returns the entry in memory if only a newer entry in the tier speaks against it, and this program cannot read
    /// that one.
    ///
    /// It is fresh again for the rest of its lifetime. Otherwise, two versions of the program would replace each
    /// other's entries with each read.
    func reclaim(_ key: BoxedKey) -> BoxedContent? {
        let (now, revalidateBelow) = (self.now, self.generations.revalidateBelow)
        return self.access(key) { entry, _ in
            guard let present = entry.present, present.record.lifetime.isOutdated, present.isFresh(at: now),
                present.generation >= revalidateBelow
            else { return nil }
            entry.changeLifetime { $0.isOutdated = false }
            return present.content
        }
    }

    /// Whether the tier has to confirm an entry, because messages were lost or there is no bus.
    ///
    /// The tier cannot confirm a value that it does not have. Without a bus, that would be loaded again after each sweep.
    func mayHaveMissedChange(_ entry: FoundEntry, below generation: UInt64, at now: Int64) -> Bool {
        guard entry.generation < generation else { return false }
        guard entry.record.origin == .unshared, self.service.bus == nil else { return true }
        return self.service.configuration.revalidationInterval.map { now >= entry.record.storedAt.after($0) } ?? false
    }

    /// Removes an entry that may have missed a change, unless the tier has the same one or cannot be read.
    ///
    /// It must not stay as a stale value: the tier does not report whether it was evicted there or removed.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - lookup: What the tier has.
    ///   - generation: The invalidation generation before the tier was read.
    func dropUnconfirmed(_ key: BoxedKey, by lookup: TierClient.Finding, since generation: UInt64) {
        guard lookup.keyState != nil else { return }
        let (now, threshold) = (self.now, min(generation, self.generations.revalidateBelow))
        self.access(key) { entry, _ in
            guard let present = entry.present, self.mayHaveMissedChange(present, below: threshold, at: now) else {
                return
            }
            if case .found(let found) = lookup, present.record.version == found.keyState.version { return }
            entry.edit = .remove(.init(.elsewhere, at: now))
        }
    }

    /// Returns the value in memory as a stale one, and until when it may be served.
    func keptValue(_ key: BoxedKey) -> (stale: StaleValue, until: Int64)? {
        let now = self.now
        let found = self.access(key) { entry, table in entry.read(at: now, in: &table) == nil ? nil : entry.present }
        guard let found, let stale = found.asStale(at: now) else { return nil }
        return (stale, found.record.lifetime.keptUntil)
    }

    /// Returns the entry in memory if it would be fresh without a revalidation.
    func unexpired(_ key: BoxedKey) -> BoxedContent? {
        self.access(key) { entry, _ in entry.present }.flatMap { $0.isFresh(at: self.now) ? $0.content : nil }
    }
}
