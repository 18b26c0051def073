// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// One shard of the memory: entries, eviction, expiry, and loads in progress.
///
/// A value that is never copied. Its owner keeps it behind a lock. No code of the user runs under that lock, except
/// `==`, `hash` and `cacheKey` of a key.
@usableFromInline
struct MemoryShard<Key: Hashable & Sendable, Value: Sendable>: ~Copyable, Sendable {
    /// An entry that a read has found.
    @usableFromInline
    struct Found: Sendable {
        let content: Content<Value>
        let freshness: MemoryFreshness
        let record: MemoryRecord
        /// The invalidation generation up to which the entry is valid.
        let generation: UInt64
    }

    /// The maximum number of failures that are remembered.
    private static var maximumFailures: Int { 4096 }

    @usableFromInline
    var table: EntryTable
    @usableFromInline
    var entries: ContiguousArray<MemoryEntry<Key, Value>?> = []
    /// Loads in progress that new callers may join.
    @usableFromInline
    var loadsInFlight: [Key: InFlightLoad<Value>] = [:]
    /// Abandoned loads that still run.
    @usableFromInline
    private(set) var abandoned: [Key: [InFlightLoad<Value>]] = [:]
    /// Loads of keys that are not equal to themselves, such as one with a NaN, and whether they were abandoned.
    ///
    /// No dictionary finds such a key, so no caller joins its load and its value is not stored.
    private var unindexedLoads: [(load: InFlightLoad<Value>, isAbandoned: Bool)] = []
    /// The last loads that stored a value.
    var loads = LoadHistory()
    /// Whether fast reads are off, because reads are counted by groups of keys.
    @usableFromInline
    let usesSlowPathOnly: Bool
    /// Whether a value can stand for an absent one.
    ///
    /// Such hits are counted separately, which a fast read cannot do.
    @usableFromInline
    let isOptional = Content<Value>.isOptional
    /// Keys whose last load failed and that have no stale value.
    @usableFromInline
    var failures: [Key: Failure] = [:]
    /// An error that is remembered.
    @usableFromInline
    struct Failure: Sendable {
        let error: any Error
        let until: Int64
        /// The entity tag, the tags and the invalidation generation of the load.
        let entityTag: String?
        let tags: TagSet?
        let generation: UInt64

        /// Whether callers get the error: not after an invalidation, which may have removed its cause.
        func applies(at now: Int64) -> Bool { now < self.until && self.tags?.admits(self.generation) ?? true }
    }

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
        get {
            var counts = self.table.counts
            let quick = self.table.readerLock.counts
            counts.hits &+= quick.hits
            counts.misses &+= quick.misses
            return counts
        }
        _modify { yield &self.table.counts }
    }

    /// What happened to keys recently.
    @inlinable
    var history: KeyHistory {
        _read { yield self.table.history }
        _modify { yield &self.table.history }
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
    func fastRead(_ key: Key, hash: UInt64, revalidateBelow: UInt64, now: () -> Int64) -> (FastRead, slot: Int32) {
        let slot = self.slot(of: key, hash: hash)
        if slot < 0 { return (.miss, slot) }
        let result: FastRead = self.withEntry(in: slot) { entry in
            let (generation, end) = (entry.pointee.generation, entry.pointee.fastReadUntil)
            guard generation >= revalidateBelow, end == .max || now() < end else { return .slowPath }
            // A loader inherits the tags of what it reads.
            if entry.pointee.isTagged, !self.table.admits(slot, generation: generation) || RunningLoader.exists {
                return .slowPath
            }
            guard case .value(let value) = entry.pointee.content else { return .slowPath }
            return .hit(value)
        }
        return (result, slot)
    }

    /// Reads the entry of a key, and records the read for eviction.
    mutating func read(
        _ key: Key,
        hash: UInt64,
        now: Int64,
        revalidateBelow: UInt64,
        removed: inout Removals<Key, Value>
    ) -> Found? {
        let slot = self.slot(of: key, hash: hash)
        guard slot >= 0, let entry = self.entries[Int(slot)] else { return nil }
        let record = self.table.record(slot)
        if let end = record.end(since: entry.generation, at: now) {
            self.take(slot, event: end, removed: &removed)
            return nil
        }
        let freshness = record.freshness(at: now, using: &self.table.generator)
        if record.lifetime.idle != .max, freshness == .fresh || freshness == .refreshing {
            _ = self.table.extend(slot) { $0.readAt = now }
        }
        self.table.touch(slot)
        let needsRevalidation = entry.generation < revalidateBelow
        return Found(
            content: entry.content,
            freshness: needsRevalidation ? .needsRevalidation : freshness,
            record: record,
            generation: entry.generation
        )
    }

    /// Returns the entry of a key without recording a read.
    func peek(_ key: Key, hash: UInt64) -> (MemoryEntry<Key, Value>, MemoryRecord)? {
        let slot = self.slot(of: key, hash: hash)
        guard slot >= 0, let entry = self.entries[Int(slot)] else { return nil }
        return (entry, self.table.record(slot))
    }

    // MARK: - Loads

    /// All loads in progress that were not abandoned.
    var allLoads: [InFlightLoad<Value>] {
        self.loadsInFlight.values + self.unindexedLoads.filter { !$0.isAbandoned }.map(\.load)
    }

    /// The number of loads and failures that are remembered.
    var remembered: Int {
        self.loadsInFlight.count + self.abandoned.count + self.unindexedLoads.count + self.failures.count
    }

    /// Adds a load that others may join.
    mutating func begin(_ key: Key, load: InFlightLoad<Value>) {
        if key == key { self.loadsInFlight[key] = load } else { self.unindexedLoads.append((load, false)) }
    }

    /// Prevents loads of a key in progress from being stored and joined.
    @inlinable
    mutating func supersede(_ key: Key, removed: inout Removals<Key, Value>) {
        if !self.failures.isEmpty { self.forgetFailure(of: key, removed: &removed) }
        if !self.loadsInFlight.isEmpty || !self.abandoned.isEmpty { self.supersedeLoads(of: key) }
    }

    @usableFromInline
    mutating func supersedeLoads(of key: Key) {
        self.loadsInFlight.removeValue(forKey: key)?.supersede()
        for load in self.abandoned[key] ?? [] { load.supersede() }
    }

    /// Prevents all loads in progress from being stored and joined.
    mutating func supersedeAll(removed: inout Removals<Key, Value>) {
        removed.failures += self.failures.map { ($0.key, $0.value.error) }
        self.failures = [:]
        for load in self.loadsInFlight.values { load.supersede() }
        for load in self.abandoned.values.joined() { load.supersede() }
        self.loadsInFlight = [:]
    }

    /// Abandons a load: it may still run, but no caller joins it.
    ///
    /// - Returns: Whether it was in progress.
    mutating func abandon(_ key: Key, load: InFlightLoad<Value>) -> Bool {
        if let index = self.unindexedLoads.firstIndex(where: { $0.load === load }) {
            defer { self.unindexedLoads[index].isAbandoned = true }
            return !self.unindexedLoads[index].isAbandoned
        }
        guard !load.hasEnded, !(self.abandoned[key] ?? []).contains(where: { $0 === load }) else { return false }
        if self.loadsInFlight[key] === load { self.loadsInFlight[key] = nil }
        self.abandoned[key, default: []].append(load)
        return true
    }

    /// Removes a load that has ended.
    ///
    /// - Returns: Whether it had been abandoned.
    mutating func end(_ key: Key, load: InFlightLoad<Value>) -> Bool {
        load.end()
        if let index = self.unindexedLoads.firstIndex(where: { $0.load === load }) {
            return self.unindexedLoads.remove(at: index).isAbandoned
        }
        if self.loadsInFlight[key] === load { self.loadsInFlight[key] = nil }
        guard let others = self.abandoned[key], let index = others.firstIndex(where: { $0 === load }) else {
            return false
        }
        self.abandoned[key]?.remove(at: index)
        if others.count == 1 { self.abandoned[key] = nil }
        return true
    }

    /// Remembers the error of a load.
    mutating func fail(_ key: Key, with failure: Failure, removed: inout Removals<Key, Value>) {
        self.forgetFailure(of: key, removed: &removed)
        // The limit bounds memory when callers ask for many keys that cannot be loaded.
        guard self.failures.count < Self.maximumFailures, key == key else { return }
        self.failures[key] = failure
    }

    @usableFromInline
    mutating func forgetFailure(of key: Key, removed: inout Removals<Key, Value>) {
        guard let index = self.failures.index(forKey: key) else { return }
        let (key, failure) = self.failures.remove(at: index)
        removed.failures.append((key, failure.error))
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
        if !self.failures.isEmpty { self.forgetFailure(of: key, removed: &removed) }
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

    /// Changes the lifetime of an entry.
    mutating func extend(_ key: Key, hash: UInt64, change: (inout MemoryRecord) -> Void) {
        let slot = self.slot(of: key, hash: hash)
        guard slot >= 0 else { return }
        let times = self.table.extend(slot, change: change)
        let isNothing = self.isOptional && self.entries[Int(slot)]?.content.isNegative ?? false
        self.entries[Int(slot)]?.fastReadUntil = self.usesSlowPathOnly || isNothing ? 0 : times
    }

    /// Records that an entry is valid up to an invalidation generation.
    mutating func confirm(_ key: Key, hash: UInt64, version: UInt64, generation: UInt64) {
        let slot = self.slot(of: key, hash: hash)
        guard slot >= 0, self.table.record(slot).version == version else { return }
        if let old = self.entries[Int(slot)]?.generation, old < generation {
            self.entries[Int(slot)]?.generation = generation
        }
    }

    /// Sets all versions to the lowest one.
    mutating func forgetVersions() { self.table.forgetVersions() }

    /// Removes the entry of a key.
    @inlinable
    mutating func remove(
        _ key: Key,
        hash: UInt64,
        event: KeyHistory.Event,
        removed: inout Removals<Key, Value>
    ) {
        let slot = self.slot(of: key, hash: hash)
        if slot >= 0 { self.take(slot, event: event, removed: &removed) }
    }

    /// Removes the entry of a key if it is older than an invalidation.
    mutating func remove(
        _ key: Key,
        hash: UInt64,
        olderThan generation: UInt64,
        event: KeyHistory.Event,
        removed: inout Removals<Key, Value>
    ) {
        let slot = self.slot(of: key, hash: hash)
        guard slot >= 0, let entry = self.entries[Int(slot)], entry.generation < generation else { return }
        self.take(slot, event: event, removed: &removed)
    }

    /// The keys of entries, loads in progress and failures, in no order and possibly repeated.
    var keys: [Key] { self.entries.compactMap { $0?.key } + self.loadsInFlight.keys + self.failures.keys }

    /// Removes all entries.
    mutating func removeAll(_ event: KeyHistory.Event, removed: inout Removals<Key, Value>) {
        for slot in self.entries.indices where self.entries[slot] != nil {
            self.take(Int32(slot), event: event, removed: &removed)
        }
    }

    /// Removes expired entries.
    mutating func expire(now: Int64, removed: inout Removals<Key, Value>) {
        for (key, failure) in self.failures where failure.until <= now {
            self.forgetFailure(of: key, removed: &removed)
        }
        self.table.expire(now: now)
        while let victim = self.table.nextVictim() {
            self.clear(victim, event: .init(.expired, at: self.table.deadline(victim)), removed: &removed)
        }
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
