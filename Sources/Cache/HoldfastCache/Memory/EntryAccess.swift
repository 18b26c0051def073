// SPDX-License-Identifier: Apache-2.0

/// The entry of one key while its shard is locked, for code that does not know the types of the cache.
///
/// The shard makes the last change that was asked for before it is unlocked. The access itself ends after that, so no key,
/// value or error of the user is freed under the lock.
@usableFromInline
struct EntryAccess: ~Copyable {
    /// A change of the entry.
    @usableFromInline
    enum Edit {
        case store(BoxedContent, EntryTable.Attributes)
        case remove(KeyHistory.Event)
        case setLifetime(Lifetime)
        /// Records that the entry is valid up to an invalidation generation.
        case confirm(generation: UInt64)
    }

    /// The entry before the change.
    @usableFromInline
    var present: FoundEntry?
    @usableFromInline
    var edit: Edit?
    /// A failure that was removed from the ``LoadTable``.
    var forgotten: LoadFailure?

    /// Reads the entry, and records the read for eviction; an entry that has ended is removed.
    ///
    /// - Returns: How the entry may be used; `nil` if there is none.
    mutating func read(at now: Int64, in table: inout EntryTable) -> MemoryFreshness? {
        guard let entry = self.present else { return nil }
        if let end = entry.record.end(since: entry.generation, at: now) {
            self.edit = .remove(end)
            return nil
        }
        let freshness = entry.record.freshness(at: now, using: &table.generator)
        if entry.record.lifetime.idle != .max, freshness == .fresh || freshness == .refreshing {
            _ = table.extend(entry.slot) { $0.readAt = now }
        }
        table.touch(entry.slot)
        return freshness
    }

    /// Changes the lifetime of the entry, if there is one.
    mutating func changeLifetime(_ change: (inout Lifetime) -> Void) {
        guard var lifetime = self.present?.record.lifetime else { return }
        change(&lifetime)
        self.edit = .setLifetime(lifetime)
    }

    /// Ends the time to live of the entry, if there is one.
    mutating func expire(at now: Int64) {
        if let start = self.present?.record.storedAt { self.changeLifetime { $0.expire(at: now, from: start) } }
    }
}

/// A copy of an entry in memory.
@usableFromInline
struct FoundEntry: Sendable {
    let content: BoxedContent
    let record: MemoryRecord
    /// The invalidation generation up to which the entry is valid.
    let generation: UInt64
    let slot: Int32

    @usableFromInline
    init(content: BoxedContent, generation: UInt64, in slot: Int32, of table: borrowing EntryTable) {
        self.content = content
        self.record = table.record(slot)
        self.generation = generation
        self.slot = slot
    }

    /// Whether the entry has not ended and is within its time to live, whatever other processes have done.
    func isFresh(at now: Int64) -> Bool { self.record.isFresh(since: self.generation, at: now) }

    /// This entry as a stale value; `nil` if it says that there is no value.
    func asStale(at now: Int64) -> StaleValue? {
        guard self.content.hasValue else { return nil }
        return StaleValue(
            self.content,
            age: .nanoseconds(now - self.record.storedAt),
            labels: (self.record.entityTag, self.record.tags?.names ?? []),
            // The lifetime of an entry from the tier began when another process stored it.
            durations: self.record.origin == .tier ? nil : self.record.lifetime.durations(from: self.record.storedAt),
            version: self.record.version
        )
    }
}

/// A value that is not fresh any more.
final class StaleValue: Sendable {
    let content: BoxedContent
    let age: Duration
    let entityTag: String?
    let tags: [String]
    /// The lifetime that the entry was given; `nil` if unknown.
    let durations: LifetimeDurations?
    let version: UInt64

    init(
        _ content: BoxedContent,
        age: Duration,
        labels: (entityTag: String?, tags: [String]),
        durations: LifetimeDurations?,
        version: UInt64
    ) {
        (self.content, self.age, self.durations, self.version) = (content, age, durations, version)
        (self.entityTag, self.tags) = labels
    }

    /// Returns the same value with another lifetime.
    func with(durations: LifetimeDurations?) -> StaleValue {
        StaleValue(
            self.content,
            age: self.age,
            labels: (self.entityTag, self.tags),
            durations: durations,
            version: self.version
        )
    }
}
