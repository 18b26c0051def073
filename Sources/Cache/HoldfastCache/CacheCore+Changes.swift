// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

// Changes of the memory of this process, of which the peers of a broadcast cache are told.
extension CacheCore {
    func remove(_ key: BoxedKey) {
        let now = self.now
        self.access(key) { entry, table in
            entry.forgotten = table.loads.supersede(key)
            entry.edit = .remove(.init(.removed, at: now))
        }
        self.announceChange(of: key)
    }

    /// Tells the peers that a key was set or removed.
    @usableFromInline
    func announceChange(of key: BoxedKey) { self.peers?.changed(self.memory.text(of: key) ?? "") }

    /// Replaces a content by one that is computed from the present fresh value; `nil` removes it.
    ///
    /// - Throws: As ``Cache/update(_:options:_:)``.
    func update(_ key: BoxedKey, options: CacheOptions, by change: (BoxedContent?) throws -> BoxedContent?) throws
        -> BoxedContent?
    {
        self.passUpwards(options.tags)
        let outer = RunningLoader.reading(self.dependents)
        for _ in 0..<CacheLimits.maximumSwaps {
            let generation = self.generations.current
            let found = self.access(key) { entry, _ in entry.present }
            outer?.inherit(found?.record.tags?.names, from: self)
            let old = found.flatMap { $0.isFresh(at: self.now) && $0.content.hasValue ? $0.content : nil }
            let content = try change(old)
            if let content { try self.validate(content) }
            let record = old == nil ? nil : found?.record
            let durations = old?.isNegative == false ? record.map { $0.lifetime.durations(from: $0.storedAt) } : nil
            let options = options.keeping(tags: record?.tags?.names ?? [], durations: durations)
            let rule = LifetimeRule(options)
            let tags = self.generations.tags(self.followed.completing(options.tags))
            let new = content.map { NewEntry($0, for: key, in: self, generation: generation, tags: tags) }
            let now = self.now
            let isDone = self.access(key) { entry, table in
                guard entry.present?.record.version == found?.record.version else { return false }
                // Expiry and the invalidation of a tag change no version.
                if old != nil, entry.present?.isFresh(at: now) != true { return false }
                self.replace(&entry, of: key, with: new, rule: rule, in: &table)
                return true
            }
            guard isDone else { continue }
            self.announceChange(of: key)
            return content
        }
        throw CacheError(.conflict, "other writers changed the entry during each attempt")
    }

    /// Supersedes the loads of a key and stores its new value, or removes the key if there is none that memory may have.
    func replace(
        _ entry: inout EntryAccess,
        of key: BoxedKey,
        with new: NewEntry?,
        rule: LifetimeRule,
        in table: inout EntryTable
    ) {
        let now = self.now
        entry.forgotten = table.loads.supersede(key)
        entry.edit = .remove(.init(.removed, at: now))
        guard let new, !(new.content.isNegative && rule.skipsNegativeEntries) else { return }
        let lifetime = table.lifetime(rule, isNegative: new.content.isNegative, now: now, loadTime: 0)
        self.commit(new, lifetime: lifetime, at: now, to: &entry, in: &table)
    }

    // MARK: - Invalidations

    /// Invalidates entries in memory, and tells the peers.
    func invalidateLocally(_ scope: InvalidationScope) {
        self.invalidate(scope, generation: .max, from: .thisProcess)
        self.peers?.invalidated(scope)
    }

    /// Invalidates a tag in memory, and in the tier if the cache has one.
    func invalidateEverywhere(tag: String) async throws {
        guard let tierClient = self.tierClient else { return self.invalidateLocally(.tag(tag)) }
        try await TierChange(self, tierClient: tierClient).invalidate([.tag(tag)])
        await self.awaitMessages()
    }

    /// Applies an invalidation to memory and to dependent caches; its generation is `UInt64.max` if that is not known.
    func invalidate(_ scope: InvalidationScope, generation: UInt64, from origin: DependentCaches.Origin) {
        switch scope {
        case .tag(let tag):
            self.generations.invalidate(tag: tag, at: self.now)
            let isHidden = self.hidesNames && tag != self.service.sourceTag && tag != CacheLimits.anyTag
            self.dependents.invalidate(tag: tag, isHidden: isHidden, from: origin)
            self.generations.noteApplied(generation, of: tag)
            self.tierClient?.retention?.noteInvalidation()
        case .prefix(let prefix):
            for prefix in UnicodeNormalization.forms(prefix) { self.invalidate(exactPrefix: prefix) }
        case .all:
            self.generations.invalidateAll()
            self.memory.removeAll(.init(.all, at: self.now), supersedingLoads: true)
            guard origin == .message else { return }
            // The sender may have replaced too many tags by this message.
            self.invalidate(.tag(self.service.sourceTag), generation: generation, from: origin)
        }
    }

    private func invalidate(exactPrefix prefix: String) {
        let generation = self.generations.invalidate(prefix: prefix)
        let now = self.now
        self.memory.forEachKey(withPrefix: prefix) { key in
            self.access(key) { entry, table in
                if table.loads.open(key)?.generation ?? 0 < generation { entry.forgotten = table.loads.supersede(key) }
                guard entry.present?.generation ?? .max < generation else { return }
                entry.edit = .remove(.init(.prefix, at: now, detail: prefix))
            }
        }
    }
}
