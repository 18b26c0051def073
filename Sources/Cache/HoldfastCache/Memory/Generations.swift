// SPDX-License-Identifier: Apache-2.0

public import Synchronization

/// The invalidations of a cache, numbered in order.
///
/// No clock decides which of two is older.
///
/// The generation is the number of the last invalidation. A load reads it before it begins, and what it loads is stored
/// with it. The entry is valid while nothing that concerns it was invalidated in a later generation. Tags are checked
/// when an entry is read. Prefixes and the whole cache are removed from memory at once; their generations matter to
/// loads in progress.
@usableFromInline
final class Generations: Sendable {
    private struct State {
        var tags: [String: TagRecord] = [:]
        /// The generations of invalidated prefixes, at most ``CacheLimits/maximumPrefixes``.
        var prefixes: [(prefix: String, generation: UInt64)] = []
        var all: UInt64 = 0
        var dropped = DroppedTags()
        /// The number of tags from which unused ones are dropped.
        var tagLimit = 1024
        /// Whether a tag was dropped that a load had inherited.
        var hasDroppedInherited = false
    }

    /// The number of tags from which unused ones are dropped although entries of the tier have inherited them.
    private static let maximumInherited = 100_000

    /// The number of the last invalidation.
    @usableFromInline
    let last = Atomic<UInt64>(1)
    /// Entries of an older generation must be checked against the shared tier.
    @usableFromInline
    let revalidationThreshold = Atomic<UInt64>(0)
    private let state = Mutex(State())

    /// Creates the state of a cache without invalidations.
    init() {}

    /// The current generation.
    @inlinable
    var current: UInt64 { self.last.load(ordering: .acquiring) }

    /// Entries of an older generation may have missed an invalidation.
    @inlinable
    var revalidateBelow: UInt64 { self.revalidationThreshold.load(ordering: .relaxed) }

    /// Begins a generation, after all earlier invalidations have taken effect.
    func advance() -> UInt64 { self.state.withLock { _ in self.next() } }

    private func next() -> UInt64 { self.last.add(1, ordering: .acquiringAndReleasing).newValue }

    /// Invalidates a tag.
    ///
    /// - Parameters:
    ///   - tag: The tag.
    ///   - now: The current time, for explanations only.
    func invalidate(tag: String, at now: Int64) {
        self.state.withLock { state in
            let generation = self.next()
            for tag in [tag, CacheLimits.anyTag] {
                let record = Self.record(tag, state: &state)
                record.time.store(now, ordering: .relaxed)
                record.generation.store(generation, ordering: .releasing)
            }
        }
    }

    /// Invalidates a prefix for loads in progress.
    ///
    /// - Returns: The new generation. Entries with an older one are invalid.
    func invalidate(prefix: String) -> UInt64 {
        self.state.withLock { state in
            let generation = self.next()
            state.prefixes.removeAll { $0.prefix.utf8.elementsEqual(prefix.utf8) }
            state.prefixes.append((prefix, generation))
            if state.prefixes.count > CacheLimits.maximumPrefixes {
                let oldest = state.prefixes.removeFirst().prefix
                state.prefixes[0].prefix = oldest.prefix(sharedWith: state.prefixes[0].prefix)
            }
            return generation
        }
    }

    /// Invalidates everything for loads in progress.
    func invalidateAll() { self.state.withLock { $0.all = self.next() } }

    /// Makes reads check all entries against the shared tier, because invalidations may have been missed.
    func requireRevalidation() { self.requireRevalidation(below: self.next()) }

    /// Does the same for the entries from before a generation.
    func requireRevalidation(below generation: UInt64) {
        self.revalidationThreshold.max(generation, ordering: .releasing)
    }

    /// Returns the records of tags, for an entry or a load.
    @usableFromInline
    func tags(_ names: Set<String>) -> TagSet? {
        guard !names.isEmpty else { return nil }
        let names = names.sorted()
        return self.state.withLock { state in
            let records = names.map { name in
                let record = Self.record(name, state: &state)
                // Counted under the lock, because unused records are dropped to make room.
                record.users.add(1, ordering: .acquiringAndReleasing)
                return record
            }
            return TagSet(names: names, records: records)
        }
    }

    /// Records that a load of a shared cache has inherited tags.
    func noteInherited(_ names: Set<String>) {
        self.state.withLock { state in
            for name in names { state.tags[name]?.isInherited.store(true, ordering: .relaxed) }
        }
    }

    /// Returns whether a load has inherited a tag since the last call for it.
    func takeInherited(_ tag: String) -> Bool {
        self.state.withLock { state in
            [tag, CacheLimits.anyTag].map { state.tags[$0]?.isInherited.exchange(false, ordering: .relaxed) }
                .contains(true)
        }
    }

    /// The tags for which ``takeInherited(_:)`` is true; `nil` if some of them were dropped.
    var inheritedTags: Set<String>? {
        self.state.withLock { state in
            state.hasDroppedInherited
                ? nil : Set(state.tags.filter { $0.value.isInherited.load(ordering: .relaxed) }.keys)
        }
    }

    /// Records that this process has applied the invalidation of a tag with a generation of the tier.
    func noteApplied(_ generation: UInt64, of tag: String) {
        guard generation != .max else { return }
        self.state.withLock { state in
            guard let record = state.tags[tag], record.applied.load(ordering: .relaxed) < generation else { return }
            record.applied.store(generation, ordering: .relaxed)
        }
    }

    /// The highest generation of the tier with which this process is known to have applied the invalidation of a tag.
    func applied(of tag: String) -> UInt64 {
        self.state.withLock { $0.tags[tag]?.applied.load(ordering: .relaxed) ?? 0 }
    }

    /// Forgets unused tags whose invalidations no load can need.
    func forgetTags(upTo oldestLoad: UInt64) { self.state.withLock { $0.dropped.forget(upTo: oldestLoad) } }

    /// The number of tags that are remembered.
    var tagCount: Int { self.state.withLock { $0.tags.count } }

    /// Whether none of the tags was invalidated after a generation, as far as that is remembered.
    func admits(_ generation: UInt64, tags names: Set<String>) -> Bool {
        if names.isEmpty || self.current == generation { return true }
        return self.state.withLock { state in
            names.allSatisfy { name in
                generation
                    >= (state.tags[name]?.generation.load(ordering: .acquiring) ?? state.dropped.generation(of: name))
            }
        }
    }

    /// Whether a value that began in a generation may be stored.
    ///
    /// - Parameters:
    ///   - generation: The generation before the load or change.
    ///   - keyText: The text of the key; `nil` if it has none.
    ///   - tags: The tags of the value.
    /// - Returns: Whether nothing that concerns the value was invalidated since.
    func admits(_ generation: UInt64, keyText: @autoclosure () -> String?, tags: TagSet?) -> Bool {
        if let tags, !tags.admits(generation) { return false }
        if self.current == generation { return true }
        let keyText = keyText()
        return self.state.withLock { state in
            guard generation >= state.all else { return false }
            guard let keyText else { return true }
            return state.prefixes.allSatisfy {
                generation >= $0.generation || !keyText.utf8.starts(with: $0.prefix.utf8)
            }
        }
    }

    private static func record(_ tag: String, state: inout State) -> TagRecord {
        if let record = state.tags[tag] { return record }
        if state.tags.count >= state.tagLimit {
            let keepsInherited = state.tags.count < Self.maximumInherited
            for (tag, record) in state.tags where record.users.load(ordering: .acquiring) == 0 {
                if record.isInherited.load(ordering: .relaxed) {
                    // The tag of the source stands for the others.
                    if keepsInherited || tag.hasPrefix(CacheLimits.sourceTagPrefix) { continue }
                    state.hasDroppedInherited = true
                }
                state.dropped.add(tag, generation: record.generation.load(ordering: .acquiring))
                state.tags[tag] = nil
            }
            state.tagLimit = max(1024, state.tags.count * 2)
        }
        // The tag may have been dropped before.
        let record = TagRecord(generation: state.dropped.generation(of: tag))
        state.tags[tag] = record
        return record
    }
}

/// A tag of a cache, and when it was last invalidated.
final class TagRecord: Sendable {
    /// The generation of the last invalidation, or a higher one; 0 for none.
    let generation: Atomic<UInt64>
    /// The time of the last invalidation.
    let time = Atomic<Int64>(0)
    /// The number of tag sets that contain the tag.
    let users = Atomic<Int>(0)
    /// Whether a load has inherited the tag since it was last invalidated in the tier for that reason.
    let isInherited = Atomic(false)
    /// The generation in the tier of the last invalidation that this process has applied.
    let applied = Atomic<UInt64>(0)

    init(generation: UInt64) { self.generation = Atomic(generation) }
}

/// The tags of an entry.
@usableFromInline
final class TagSet: Sendable {
    /// The names, sorted.
    let names: [String]
    private let records: [TagRecord]

    /// Creates a set from records that already count it as a user.
    fileprivate init(names: [String], records: [TagRecord]) {
        self.names = names
        self.records = records
    }

    deinit { for record in self.records { record.users.subtract(1, ordering: .acquiringAndReleasing) } }

    /// Returns this set if it has exactly some names, which saves looking them up again.
    func ifNamed(_ names: Set<String>) -> TagSet? {
        names.count == self.names.count && names.allSatisfy(self.names.contains) ? self : nil
    }

    /// Whether no tag was invalidated after a generation.
    @usableFromInline
    func admits(_ generation: UInt64) -> Bool {
        self.records.allSatisfy { generation >= $0.generation.load(ordering: .acquiring) }
    }

    /// The first tag that was invalidated after a generation, and the time of that.
    func invalidated(after generation: UInt64) -> (tag: String, time: Int64)? {
        for (name, record) in zip(self.names, self.records)
        where generation < record.generation.load(ordering: .acquiring) {
            return (name, record.time.load(ordering: .relaxed))
        }
        return nil
    }
}
