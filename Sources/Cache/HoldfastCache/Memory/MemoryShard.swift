// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// One shard of the memory: entries, eviction, expiry, and loads in progress.
///
/// A value that is never copied. Its owner keeps it behind a lock. No code of the user runs under that lock, except
/// `==`, `hash` and `cacheKey` of a key.
@usableFromInline
struct MemoryShard<Key: Hashable & Sendable, Value: Sendable>: ~Copyable, Sendable {
    @usableFromInline
    var table: EntryTable
    @usableFromInline
    var entries: ContiguousArray<MemoryEntry<Key, Value>?> = []
    /// Whether fast reads are off, because reads are counted by groups of keys.
    @usableFromInline
    let usesSlowPathOnly: Bool
    /// Whether a value can stand for an absent one.
    ///
    /// Such hits are counted separately, which a fast read cannot do.
    @usableFromInline
    let isOptional = Content<Value>.isOptional

    /// Creates a shard.
    ///
    /// - Parameters:
    ///   - policy: The eviction policy.
    ///   - now: The current time.
    ///   - seed: The seed of random numbers.
    ///   - usesSlowPathOnly: Whether fast reads are off.
    ///   - processors: The number of processors whose readers get different locks.
    init(
        _ policy: any EvictionPolicy,
        now: Int64,
        seed: UInt64,
        usesSlowPathOnly: Bool = false,
        processors: Int = 1
    ) {
        self.usesSlowPathOnly = usesSlowPathOnly
        self.table = EntryTable(policy, now: now, seed: seed, processors: processors)
    }

    /// The number of entries.
    var count: Int { self.table.index.count }
    /// The total weight of the entries.
    var weight: Int { self.table.weight }
    /// Counts of reads and removals.
    var counts: MemoryCounts {
        var counts = self.table.counts
        let quick = self.table.readerLock.counts
        counts.hits &+= quick.hits
        counts.misses &+= quick.misses
        return counts
    }

    // MARK: - Reading

    @inlinable
    func slot(of key: Key, hash: UInt64) -> Int32 {
        self.table.index.find(hash) { self.withEntry(in: $0) { $0.pointee.key == key } }
    }

    /// Reads the entry in a slot of the index, which is never empty, without copying it.
    ///
    /// To unwrap the optional would copy the entry. That changes the reference counts of its key and value, which all
    /// processors share.
    @inlinable
    @inline(__always)
    func withEntry<Result>(in slot: Int32, _ body: (UnsafePointer<MemoryEntry<Key, Value>>) -> Result) -> Result {
        self.entries.withUnsafeBytes { bytes in
            let offset = Int(slot) &* MemoryLayout<MemoryEntry<Key, Value>?>.stride
            guard let start = bytes.baseAddress, offset < bytes.count else { preconditionFailure("no such slot") }
            // An optional begins with its value.
            return body((start + offset).assumingMemoryBound(to: MemoryEntry<Key, Value>.self))
        }
    }

    /// The result of a fast read.
    @usableFromInline
    enum FastRead: Sendable {
        /// A fresh value.
        case hit(Value)
        /// No entry.
        case miss
        /// An entry that has to be read with exclusive access.
        case slowPath
    }

    /// Reads a key without changing anything, so that several threads may do so at once.
    ///
    /// - Returns: The result, and the slot of the entry.
    @inlinable
    @inline(__always)
    func fastRead(
        _ key: Key,
        hash: UInt64,
        by reader: FastReader,
        now: () -> Int64,
        isInLoader: () -> Bool
    ) -> (FastRead, slot: Int32) {
        let slot = self.slot(of: key, hash: hash)
        if slot < 0 { return (.miss, slot) }
        let result: FastRead = self.withEntry(in: slot) { entry in
            let (generation, end) = (entry.pointee.generation, entry.pointee.fastReadUntil)
            guard generation >= reader.revalidateBelow, end == .max || now() < end else { return .slowPath }
            // A loader inherits the tags of what it reads.
            if entry.pointee.isTagged, !self.table.admits(slot, generation: generation) || isInLoader() {
                return .slowPath
            }
            if let function = reader.function, self.table.conflicts(slot, with: function) { return .slowPath }
            if let tags = reader.tags, !tags.isEmpty, !self.table.covers(slot, tags: tags) { return .slowPath }
            guard case .value(let value) = entry.pointee.content else { return .slowPath }
            return .hit(value)
        }
        return (result, slot)
    }

    /// Returns the entry of a key without recording a read.
    func peek(_ key: Key, hash: UInt64) -> (MemoryEntry<Key, Value>, MemoryRecord)? {
        let slot = self.slot(of: key, hash: hash)
        guard slot >= 0, let entry = self.entries[Int(slot)] else { return nil }
        return (entry, self.table.record(slot))
    }

    // MARK: - Access without types

    /// Gives a closure the entry of a key, and makes the change that it asks for.
    @inlinable
    mutating func access(
        _ boxed: BoxedKey,
        by access: inout EntryAccess,
        removed: inout Removals<Key, Value>,
        body: (inout EntryAccess, inout EntryTable) -> Void
    ) {
        let key = boxed.unboxed(as: Key.self)
        let slot = self.slot(of: key, hash: boxed.hash)
        if slot >= 0 {
            access.present = self.withEntry(in: slot) {
                let content = $0.pointee.content.boxed(isOptional: self.isOptional)
                return FoundEntry(content: content, generation: $0.pointee.generation, in: slot, of: self.table)
            }
        }
        body(&access, &self.table)
        switch access.edit {
        case .store(let content, let attributes)?:
            self.store(key, hash: boxed.hash, content: Content(content), attributes: attributes, removed: &removed)
        case _ where slot < 0, nil: break
        case .remove(let event)?: self.take(slot, event: event, removed: &removed)
        case .confirm(let generation)?: self.entries[Int(slot)]?.generation = generation
        case .setLifetime(let lifetime)?: self.setLifetime(lifetime, in: slot)
        }
    }

    @usableFromInline
    mutating func setLifetime(_ lifetime: Lifetime, in slot: Int32) {
        let until = self.table.extend(slot) { $0.lifetime = lifetime }
        let isNothing = self.isOptional && self.entries[Int(slot)]?.content.isNegative ?? false
        self.entries[Int(slot)]?.fastReadUntil = self.usesSlowPathOnly || isNothing ? 0 : until
    }

    // MARK: - Loads

    /// Prevents loads of a key in progress from being stored and joined.
    @inlinable
    mutating func supersede(_ key: Key, hash: UInt64, removed: inout Removals<Key, Value>) {
        if !self.table.loads.isEmpty { self.supersedeLoads(of: key, hash: hash, removed: &removed) }
    }

    @usableFromInline
    mutating func supersedeLoads(of key: Key, hash: UInt64, removed: inout Removals<Key, Value>) {
        if let failure = self.table.loads.supersede(BoxedKey(key, hash: hash)) { removed.append([failure]) }
    }

    /// Prevents all loads in progress from being stored and joined.
    mutating func supersedeAll(removed: inout Removals<Key, Value>) {
        removed.append(self.table.loads.forgetFailures(endedBy: .max))
        for load in self.table.loads.closeAll() { load.supersede() }
    }

    @usableFromInline
    mutating func forgetFailure(of key: Key, hash: UInt64, removed: inout Removals<Key, Value>) {
        if let failure = self.table.loads.forgetFailure(of: BoxedKey(key, hash: hash)) { removed.append([failure]) }
    }

    /// The lifetime of an entry that is stored now.
    @inlinable
    mutating func lifetime(_ rule: LifetimeRule, isNegative: Bool, now: Int64, loadTime: Int64) -> Lifetime {
        self.table.lifetime(rule, isNegative: isNegative, now: now, loadTime: loadTime)
    }

    /// The version of the next entry in a cache without a shared tier.
    @inlinable
    mutating func nextVersion() -> UInt64 { self.table.nextVersion() }

    // MARK: - Writing

    /// Stores a value, in place of an earlier one.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - hash: The hash of the key.
    ///   - content: The content.
    ///   - attributes: Weight, version, lifetime and tags.
    ///   - removed: Gets the entries that are removed.
    @inlinable
    mutating func store(
        _ key: Key,
        hash: UInt64,
        content: Content<Value>,
        attributes: EntryTable.Attributes,
        removed: inout Removals<Key, Value>
    ) {
        if self.table.loads.hasFailures { self.forgetFailure(of: key, hash: hash, removed: &removed) }
        let needsSlowPath = self.usesSlowPathOnly || self.isOptional && content.isNegative
        let entry = MemoryEntry(
            key: key,
            content: content,
            fastReadUntil: needsSlowPath ? 0 : attributes.lifetime.fastReadUntil,
            generation: attributes.generation,
            isTagged: attributes.tags != nil
        )
        var slot = self.slot(of: key, hash: hash)
        if slot >= 0 {
            removed.append(self.entries[Int(slot)].take(), cause: .replaced)
            self.entries[Int(slot)] = entry
            guard self.table.replace(slot, hash: hash, attributes: attributes) else { return }
        } else {
            // A key that is not equal to itself would never be found again.
            guard key == key else { return }
            slot = self.table.admit(hash, attributes: attributes)
            if Int(slot) == self.entries.count { self.entries.append(entry) } else { self.entries[Int(slot)] = entry }
        }
        while let victim = self.table.nextVictim() {
            self.clear(victim, event: .init(.evicted, at: attributes.storedAt), removed: &removed)
        }
    }

    /// The keys of entries, loads in progress and failures, in no order and possibly repeated.
    var keys: [Key] { self.entries.compactMap { $0?.key } + self.table.loads.keys.map { $0.unboxed(as: Key.self) } }

    /// Removes all entries.
    mutating func removeAll(_ event: KeyHistory.Event, removed: inout Removals<Key, Value>) {
        for slot in self.entries.indices where self.entries[slot] != nil {
            self.take(Int32(slot), event: event, removed: &removed)
        }
    }

    /// Removes expired entries.
    mutating func expire(now: Int64, removed: inout Removals<Key, Value>) {
        removed.append(self.table.loads.forgetFailures(endedBy: now))
        self.table.expire(now: now)
        while let victim = self.table.nextVictim() {
            self.clear(victim, event: .init(.expired, at: self.table.deadline(victim)), removed: &removed)
        }
    }

    /// Returns some of the entries whose tags are not invalidated.
    func validEntries(atMost limit: Int) -> [(MemoryEntry<Key, Value>, MemoryRecord)] {
        var found: [(MemoryEntry<Key, Value>, MemoryRecord)] = []
        for slot in self.entries.indices where found.count < limit {
            guard let entry = self.entries[slot] else { continue }
            let record = self.table.record(Int32(slot))
            if record.tags?.admits(entry.generation) ?? true { found.append((entry, record)) }
        }
        return found
    }

    /// Calls a closure for each entry, in no order.
    func forEach(_ body: (MemoryEntry<Key, Value>, MemoryRecord) -> Void) {
        for slot in self.entries.indices {
            if let entry = self.entries[slot] { body(entry, self.table.record(Int32(slot))) }
        }
    }

    @inlinable
    mutating func take(
        _ slot: Int32,
        event: KeyHistory.Event,
        removed: inout Removals<Key, Value>
    ) {
        self.table.remove(slot)
        self.clear(slot, event: event, removed: &removed)
    }

    /// Empties a slot that the policy has removed.
    @inlinable
    mutating func clear(
        _ slot: Int32,
        event: KeyHistory.Event,
        removed: inout Removals<Key, Value>
    ) {
        removed.append(self.entries[Int(slot)].take(), cause: event.cause.removal)
        self.table.clear(slot, event: event)
    }
}
