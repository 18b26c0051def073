// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The entries of a shard of the memory without their keys and values: slots, lifetimes, eviction and loads.
///
/// Separate from ``MemoryShard`` because nothing here depends on the types of the cache, so the compiler makes one copy
/// of the code without generics. An entry is known by its slot, a small number that is reused.
@usableFromInline
struct EntryTable: Sendable {
    /// The attributes of an entry that is stored.
    @usableFromInline
    struct Attributes: Sendable {
        @usableFromInline
        var weight: Int
        @usableFromInline
        var version: UInt64
        /// The invalidation generation up to which the value is valid.
        @usableFromInline
        var generation: UInt64
        /// The time at which the entry is stored.
        @usableFromInline
        var storedAt: Int64
        @usableFromInline
        var lifetime: Lifetime
        @usableFromInline
        var tags: TagSet?
        @usableFromInline
        var entityTag: String?
        @usableFromInline
        var origin: ValueOrigin

        @inlinable
        init(
            weight: Int,
            version: UInt64,
            generation: UInt64,
            storedAt: Int64,
            lifetime: Lifetime,
            tags: TagSet? = nil,
            entityTag: String? = nil,
            origin: ValueOrigin = .set
        ) {
            self.weight = weight
            self.version = version
            self.generation = generation
            self.storedAt = storedAt
            self.lifetime = lifetime
            self.tags = tags
            self.entityTag = entityTag
            self.origin = origin
        }

        /// Whether the entry never expires and has no tags and no entity tag.
        var areDefault: Bool { self.lifetime.isEndless && self.tags == nil && self.entityTag == nil }
    }

    /// The attributes that every entry has.
    ///
    /// Small, because writes and evictions touch different cache lines.
    private struct Slot {
        var weight = 0
        var version: UInt64 = 0
        var storedAt: Int64 = 0
        /// The half of the key's hash that the index uses.
        var fingerprint: UInt32 = 0
        /// Whether the entry has ``Details``.
        var hasDetails = false
        /// Where the value came from.
        var origin = ValueOrigin.set
    }

    /// The attributes of entries that expire or have tags.
    private struct Details {
        var lifetime = Lifetime()
        var readAt: Int64 = 0
        var tags: TagSet?
        var entityTag: String?
    }

    /// The lock of readers, with the reads that the policy has not seen yet.
    ///
    /// Allocated on its own, so that readers and writers write to different cache lines.
    let readerLock: PerCPUReaderLock
    @usableFromInline
    var index = MemoryIndex()
    /// Counts, except those of fast reads.
    @usableFromInline
    var counts = MemoryCounts()
    /// What happened to keys recently.
    @usableFromInline
    var history = KeyHistory()
    /// Loads and writes in progress, and recent failures.
    @usableFromInline
    var loads = LoadTable()
    /// The last loads that stored a value.
    var loadHistory = LoadHistory()
    /// Reads on their way to the policy.
    private var reads: ContiguousArray<Int32> = []
    /// Slots that the last change evicted and that are not cleared yet.
    @usableFromInline
    private(set) var victims: [Int32] = []
    /// Whether weights are bytes, to which the table adds those of an entry's lifetime and tags.
    var weighsBytes = false
    /// The source of randomness.
    var generator: SplitMix64
    private var policy: any EvictionPolicy
    private let heedsDeadlines: Bool
    /// The maximum weight of an entry.
    private let heaviest: Int
    private var slots: ContiguousArray<Slot> = []
    /// Indexed by slot, up to the highest slot that ever had details.
    private var details: ContiguousArray<Details> = []
    private var wheel: ExpiryWheel
    private var free: [Int32] = []
    private var lastVersion: UInt64 = 0

    init(_ policy: any EvictionPolicy, now: Int64, seed: UInt64, processors: Int) {
        self.readerLock = PerCPUReaderLock(processors: processors)
        self.policy = policy
        self.heedsDeadlines = policy.heedsDeadlines
        self.heaviest = policy.capacity
        self.generator = SplitMix64(seed: seed)
        self.wheel = ExpiryWheel(now: now)
        self.reads.reserveCapacity(Int(PerCPUReaderLock.batch) * (self.readerLock.mask + 1))
    }

    /// The total weight of the entries.
    var weight: Int { self.policy.weight }

    /// The weight of an entry.
    func weight(_ slot: Int32) -> Int { self.slots[Int(slot)].weight }

    /// The bytes that each entry takes here.
    ///
    /// Beside its slot and its node in the policy, it has on average 18 bytes of the index, and 20 of the default policy's
    /// frequencies and recently evicted keys.
    static var bytesOfEntry: Int { MemoryLayout<Slot>.stride + MemoryLayout<SlotNode>.stride + 38 }

    /// The further bytes of an entry that expires or has tags.
    func bytesOfDetails(_ slot: Int32) -> Int {
        guard self.slots[Int(slot)].hasDetails else { return 0 }
        let details = self.details[Int(slot)]
        // A set of tags is an instance and two arrays. The strings are usually shared.
        let tags = details.tags.map { 144 + 24 * $0.names.count } ?? 0
        return MemoryLayout<Details>.stride + ExpiryWheel.bytesOfEntry + tags + (details.entityTag?.utf8.count ?? 0)
    }

    /// Records the weight of an entry whose details are stored, and returns it.
    private mutating func setWeight(_ slot: Int32, to weight: Int) -> Int {
        let weight = self.weighsBytes ? weight + self.bytesOfDetails(slot) : weight
        self.slots[Int(slot)].weight = weight
        return weight
    }

    /// The version of the next entry in a cache without a shared tier.
    @usableFromInline
    mutating func nextVersion() -> UInt64 {
        self.lastVersion += 1
        return self.lastVersion
    }

    /// The lifetime of an entry that is stored now.
    @usableFromInline
    mutating func lifetime(_ rule: LifetimeRule, isNegative: Bool, now: Int64, loadTime: Int64) -> Lifetime {
        Lifetime(rule, isNegative: isNegative, now: now, loadTime: loadTime, using: &self.generator)
    }

    /// All attributes of an entry.
    func record(_ slot: Int32) -> MemoryRecord {
        let known = self.slots[Int(slot)]
        let details = known.hasDetails ? self.details[Int(slot)] : Details(readAt: known.storedAt)
        return MemoryRecord(
            version: known.version,
            storedAt: known.storedAt,
            readAt: details.readAt,
            lifetime: details.lifetime,
            tags: details.tags,
            entityTag: details.entityTag,
            origin: known.origin
        )
    }

    /// When an entry expires.
    @usableFromInline
    func deadline(_ slot: Int32) -> Int64 {
        let record = self.record(slot)
        return record.lifetime.deadline(readAt: record.readAt)
    }

    /// Whether none of an entry's tags was invalidated after a generation.
    @usableFromInline
    func admits(_ slot: Int32, generation: UInt64) -> Bool { self.details[Int(slot)].tags?.admits(generation) ?? true }

    /// Whether the invalidation of each of some tags reaches an entry.
    @usableFromInline
    func covers(_ slot: Int32, tags: Set<String>) -> Bool {
        self.slots[Int(slot)].hasDetails && self.details[Int(slot)].tags?.names.cover(tags) == true
    }

    /// Whether an entry is the result of another function with `@Cached`.
    @usableFromInline
    func conflicts(_ slot: Int32, with function: FunctionFingerprint) -> Bool {
        self.slots[Int(slot)].hasDetails && function.conflict(with: self.details[Int(slot)].entityTag) != nil
    }

    // MARK: - Reading

    /// Records a read of an entry.
    @usableFromInline
    mutating func touch(_ slot: Int32) {
        let stripe = self.readerLock.current
        // Another reader may have filled the buffer and not emptied it yet.
        if stripe.pointee.count >= PerCPUReaderLock.batch { self.flushReads() }
        if stripe.pointee.record(slot) { self.flushReads() }
    }

    /// Passes recorded reads to the policy.
    ///
    /// Needed before any change of what a slot stands for.
    @usableFromInline
    mutating func flushReads() {
        self.readerLock.takeReads(into: &self.reads)
        guard !self.reads.isEmpty else { return }
        self.policy.hits(self.reads)
        self.reads.removeAll(keepingCapacity: true)
    }

    /// Passes recorded reads to the policy for a reader whose buffer is full.
    @usableFromInline
    mutating func flushFullBuffer() {
        self.readerLock.adjustSampling()
        self.flushReads()
    }

    // MARK: - Writing

    /// Adds an entry.
    ///
    /// The policy may evict others, or the new entry itself.
    ///
    /// - Returns: The slot.
    @usableFromInline
    mutating func admit(_ hash: UInt64, attributes: Attributes) -> Int32 {
        self.readerLock.endSampling()
        self.flushReads()
        let slot: Int32
        if let last = self.free.popLast() {
            slot = last
        } else {
            slot = Int32(self.slots.count)
            self.slots.append(Slot())
        }
        let fingerprint = MemoryIndex.fingerprint(hash)
        self.index.insert(fingerprint, slot: slot)
        self.slots[Int(slot)] = Slot(
            version: attributes.version,
            storedAt: attributes.storedAt,
            fingerprint: fingerprint,
            origin: attributes.origin
        )
        let deadline = self.setDetails(slot, attributes: attributes)
        let weight = self.setWeight(slot, to: attributes.weight)
        if weight > self.heaviest { self.counts.tooHeavy &+= 1 }
        let entry = EvictionEntry(slot: slot, hash: hash, weight: weight, deadline: deadline)
        self.policy.insert(entry, evicted: &self.victims)
        return slot
    }

    /// Replaces the value of an entry.
    ///
    /// The policy may evict entries if the weight has changed.
    ///
    /// - Returns: Whether any may have been evicted.
    @usableFromInline
    mutating func replace(_ slot: Int32, hash: UInt64, attributes: Attributes) -> Bool {
        let oldWeight = self.slots[Int(slot)].weight
        self.slots[Int(slot)].version = attributes.version
        self.slots[Int(slot)].storedAt = attributes.storedAt
        self.slots[Int(slot)].origin = attributes.origin
        let deadline = self.setDetails(slot, attributes: attributes)
        let weight = self.setWeight(slot, to: attributes.weight)
        guard oldWeight != weight || self.heedsDeadlines else {
            self.touch(slot)
            return false
        }
        self.flushReads()
        if weight > self.heaviest { self.counts.tooHeavy &+= 1 }
        self.policy.hit(slot)
        let entry = EvictionEntry(slot: slot, hash: hash, weight: weight, deadline: deadline)
        self.policy.update(entry, evicted: &self.victims)
        return true
    }

    /// Stores the details of an entry, if it has any.
    ///
    /// - Returns: When the entry expires.
    private mutating func setDetails(_ slot: Int32, attributes: Attributes) -> Int64 {
        if attributes.areDefault {
            if self.slots[Int(slot)].hasDetails { self.removeDetails(slot) }
            return .max
        }
        let details = Details(
            lifetime: attributes.lifetime,
            readAt: attributes.storedAt,
            tags: attributes.tags,
            entityTag: attributes.entityTag
        )
        self.keep(details, for: slot)
        return attributes.lifetime.deadline(readAt: attributes.storedAt)
    }

    private mutating func keep(_ details: Details, for slot: Int32) {
        while self.details.count <= Int(slot) { self.details.append(Details()) }
        self.details[Int(slot)] = details
        self.slots[Int(slot)].hasDetails = true
        self.wheel.schedule(slot, at: details.lifetime.deadline(readAt: details.readAt))
    }

    private mutating func removeDetails(_ slot: Int32) {
        self.wheel.cancel(slot)
        self.details[Int(slot)] = Details()
        self.slots[Int(slot)].hasDetails = false
    }

    /// Changes the lifetime of an entry.
    ///
    /// - Returns: Until when fast reads may return it.
    mutating func extend(_ slot: Int32, change: (inout MemoryRecord) -> Void) -> Int64 {
        var record = self.record(slot)
        change(&record)
        self.slots[Int(slot)].version = record.version
        self.slots[Int(slot)].storedAt = record.storedAt
        self.slots[Int(slot)].origin = record.origin
        let details = Details(
            lifetime: record.lifetime,
            readAt: record.readAt,
            tags: record.tags,
            entityTag: record.entityTag
        )
        self.keep(details, for: slot)
        return record.lifetime.fastReadUntil
    }

    /// Removes an entry from the policy.
    @usableFromInline
    mutating func remove(_ slot: Int32) {
        self.flushReads()
        self.policy.remove(slot)
    }

    /// Moves expired entries to the victims.
    mutating func expire(now: Int64) {
        guard self.wheel.mayBeDue(at: now) else { return }
        self.flushReads()
        self.wheel.advance(to: now, due: &self.victims)
        for slot in self.victims { self.policy.remove(slot) }
    }

    /// Frees a slot that the policy has removed.
    @usableFromInline
    mutating func clear(_ slot: Int32, event: KeyHistory.Event) {
        let fingerprint = self.slots[Int(slot)].fingerprint
        self.history.note(event, fingerprint: fingerprint)
        self.index.remove(fingerprint, slot: slot)
        if self.slots[Int(slot)].hasDetails { self.removeDetails(slot) }
        self.free.append(slot)
        self.counts.count(event.cause.removal)
    }

    /// The next slot to clear.
    @usableFromInline
    mutating func nextVictim() -> Int32? { self.victims.popLast() }
}
