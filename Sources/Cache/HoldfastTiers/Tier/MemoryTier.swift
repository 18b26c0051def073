// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// A tier in the memory of this process: the tier of `memory:`, and the state of the tier for tests.
package final class MemoryTier: CacheTier {
    // Keys are compared by their bytes. Swift regards some strings with different bytes as equal, but a server does
    // not.
    private struct SlotKey: Hashable {
        let namespace: [UInt8]
        let key: [UInt8]

        init(_ key: String, in namespace: String) {
            self.namespace = Array(namespace.utf8)
            self.key = Array(key.utf8)
        }
    }

    private struct Slot {
        var payload: [UInt8]?
        let version: UInt64
        let writtenAt: ContinuousClock.Instant
        var origin: EntryOrigin
        /// The time at which the entry expires.
        let entryEnd: ContinuousClock.Instant
        /// The time at which the tombstone of the last removal expires.
        let tombstoneEnd: ContinuousClock.Instant

        /// The time from which nothing of the slot is needed.
        var end: ContinuousClock.Instant { max(self.entryEnd, self.tombstoneEnd) }
    }

    private struct Invalidation {
        let generation: UInt64
        let end: ContinuousClock.Instant
    }

    private struct Namespace {
        var current: UInt64 = 0
        var all: UInt64 = 0
        var prefixes: [[UInt8]: Invalidation] = [:]
        var tags: [[UInt8]: Invalidation] = [:]
        /// The generation of the tags that are not listed.
        var otherTags: UInt64 = 0

        /// Invalidates all keys.
        ///
        /// The generations of prefixes are then no longer needed.
        mutating func setAll(_ generation: UInt64) {
            self.all = generation
            self.prefixes = [:]
        }

        mutating func add(_ new: Invalidation, of scope: InvalidationScope, at now: ContinuousClock.Instant) {
            self.current = new.generation
            switch scope {
            case .all: self.setAll(new.generation)
            case .tag(let tag):
                let bytes = Array(tag.utf8)
                let end = max(new.end, self.tags[bytes]?.end ?? new.end)
                self.tags[bytes] = Invalidation(generation: new.generation, end: end)
            case .prefix(let prefix):
                self.prefixes = self.prefixes.filter { $0.value.end > now }
                let bytes = Array(prefix.prefix(fittingAmong: self.prefixes.keys).utf8)
                self.prefixes = self.prefixes.filter { !$0.key.starts(with: bytes) }
                if bytes.isEmpty {
                    self.setAll(new.generation)
                } else {
                    self.prefixes[bytes] = new
                }
            }
        }
    }

    private struct State {
        let maximumSize: Int
        /// The bytes that were added since the last sweep.
        var added = 0
        var last: UInt64 = 0
        /// The version of keys without a slot, which rises when slots are dropped early and so refuses older loads.
        var absent: UInt64 = 0
        var slots: [SlotKey: Slot] = [:]
        var namespaces: [[UInt8]: Namespace] = [:]
        /// The namespaces of which nothing is evicted, and their bytes at the last sweep.
        var retained: Set<[UInt8]> = []
        var retainedSize = 0

        /// Returns the version of the keys of a namespace that have no slot.
        func absentVersion(in namespace: String) -> UInt64 {
            self.absent > 0 && self.retained.contains(Array(namespace.utf8)) ? 0 : self.absent
        }

        /// Returns the next version or generation, which is higher than all previous ones, even if they have expired.
        mutating func next() -> UInt64 {
            self.last += 1
            return self.last
        }

        mutating func slot(at slotKey: SlotKey, now: ContinuousClock.Instant) -> Slot? {
            guard var slot = self.slots[slotKey] else { return nil }
            if slot.end <= now {
                self.slots[slotKey] = nil
                return nil
            }
            if slot.entryEnd <= now {
                slot.payload = nil
                slot.origin.token = 0
                self.slots[slotKey] = slot
            }
            return slot
        }

        /// Replaces an entry by a tombstone, so that loads that have begun before it was written are not stored.
        mutating func evict(_ slotKey: SlotKey, at now: ContinuousClock.Instant) {
            guard let slot = self.slots[slotKey] else { return }
            self.slots[slotKey] = Slot(
                payload: nil,
                version: self.next(),
                writtenAt: now,
                origin: EntryOrigin(token: 0, baseVersion: nil),
                entryEnd: now,
                tombstoneEnd: max(now.advanced(by: CacheLimits.tombstoneTTL), slot.tombstoneEnd)
            )
        }

        /// Counts new bytes, and sweeps each time that they reach half of the maximum size.
        mutating func grow(by size: Int, at now: ContinuousClock.Instant) {
            self.added += size
            if self.added > self.maximumSize / 2 { self.sweep(at: now) }
        }

        /// Removes what has expired, and the oldest slots and tags beyond half of the maximum size.
        mutating func sweep(at now: ContinuousClock.Instant) {
            self.added = 0
            var excess = -self.maximumSize / 2
            for (name, var known) in self.namespaces {
                known.tags = known.tags.filter { $0.value.end > now }
                if known.tags.count > self.maximumSize / 8 / overhead {
                    known.current = self.next()
                    known.setAll(known.current)
                    known.tags = [:]
                }
                excess += known.tags.count * overhead
                self.namespaces[name] = known
            }
            self.slots = self.slots.filter { $0.value.end > now }
            var sizes: [(version: UInt64, size: Int)] = []
            self.retainedSize = 0
            for (name, slot) in self.slots {
                let size = overhead + name.key.count + (slot.payload?.count ?? 0)
                if self.retained.contains(name.namespace) {
                    self.retainedSize += size
                } else {
                    sizes.append((slot.version, size))
                }
            }
            excess = sizes.reduce(excess) { $0 + $1.size }
            guard excess > 0 else { return }
            var newestDropped: UInt64 = 0
            for (version, size) in sizes.sorted(by: { $0.version < $1.version }) where excess > 0 {
                newestDropped = version
                excess -= size
            }
            self.slots = self.slots.filter {
                $0.value.version > newestDropped || self.retained.contains($0.key.namespace)
            }
            self.absent = self.next()
        }
    }

    /// The bytes that an entry needs beside its key and payload.
    private static let overhead = 256
    private static let keysOfFirstPage = 100
    private static let sweepInterval: Duration = .seconds(60)

    package let name = "memory"
    package let keepsLoadLocks = true
    private let clock: any LeaseClock
    private let state: Mutex<State>

    /// Creates an empty tier.
    ///
    /// - Parameters:
    ///   - maximumSize: The most bytes of entries, tombstones and invalidated tags.
    ///   - clock: The clock that measures times to live.
    package init(maximumSize: Int = 256 << 20, clock: any LeaseClock = ContinuousClock()) {
        self.clock = clock
        self.state = Mutex(State(maximumSize: maximumSize))
    }

    /// The number of keys that have an entry or a tombstone.
    package var count: Int { self.state.withLock { $0.slots.count } }

    /// Removes all entries, tombstones and generations.
    package func forget() {
        self.state.withLock { state in
            state.slots = [:]
            state.namespaces = [:]
        }
    }

    /// Loses all data as the real servers do, which refuse the loads that have begun before.
    package func restart() {
        self.forget()
        self.state.withLock { $0.absent = $0.next() }
    }

    /// Drops the entry of a key; loads that have begun before are not stored.
    package func evict(_ key: String, in namespace: String) {
        let now = self.clock.now
        self.state.withLock { $0.evict(SlotKey(key, in: namespace), at: now) }
    }

    // MARK: - CacheTier

    /// Removes what has expired, until the task is cancelled.
    package func run() async {
        while (try? await self.clock.sleep(until: self.clock.nextRoutine(after: Self.sweepInterval), tolerance: nil))
            != nil
        {
            let now = self.clock.now
            self.state.withLock { $0.sweep(at: now) }
        }
    }

    package func read(_ keys: [String], in namespace: String) throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        let now = self.clock.now
        return self.state.withLock { state in
            let entries = keys.map { key in
                state.slot(at: SlotKey(key, in: namespace), now: now)
                    .map { slot in
                        let age = slot.writtenAt.duration(to: now)
                        return TierEntry(payload: slot.payload, version: slot.version, age: age)
                    } ?? TierEntry(payload: nil, version: state.absentVersion(in: namespace))
            }
            let known = state.namespaces[Array(namespace.utf8)] ?? Namespace()
            var generations = TierMarks(current: known.current, all: known.all)
            for (bytes, invalidation) in known.prefixes where invalidation.end > now {
                let prefix = String(decoding: bytes, as: UTF8.self)
                if let other = generations.prefixes[prefix] {
                    generations.all = max(generations.all, invalidation.generation, other)
                }
                generations.prefixes[prefix] = invalidation.generation
            }
            return TierReading(entries: entries, marks: generations)
        }
    }

    package func write(_ writes: [TierWrite], in namespace: String) throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        let now = self.clock.now
        return self.state.withLock { state in
            state.grow(by: writes.reduce(0) { $0 + Self.size(of: $1.key, payload: $1.payload) }, at: now)
            return writes.map { write in
                let slotKey = SlotKey(write.key, in: namespace)
                let was = state.slot(at: slotKey, now: now)
                var baseVersion: UInt64?
                if case .version(let version) = write.condition {
                    baseVersion = version
                    if let was {
                        baseVersion = was.origin.baseVersionOfReplacement(
                            token: write.token,
                            seen: version,
                            version: was.version
                        )
                        if baseVersion == nil { return .refused(version: was.version) }
                    } else if version < state.absentVersion(in: namespace) {
                        return .refused(version: state.absentVersion(in: namespace))
                    }
                }
                let version = state.next()
                let end = now.advanced(by: Self.clampedTTL(write.timeToLive))
                state.slots[slotKey] = Slot(
                    payload: write.payload,
                    version: version,
                    writtenAt: now,
                    origin: EntryOrigin(token: write.token, baseVersion: baseVersion),
                    entryEnd: end,
                    tombstoneEnd: max(now.advanced(by: write.tombstoneTTL), was?.tombstoneEnd ?? now)
                )
                return .written(version: version)
            }
        }
    }

    package func remove(_ keys: [String], in namespace: String, keepFor: Duration) throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        let now = self.clock.now
        return self.state.withLock { state in
            state.grow(by: keys.reduce(0) { $0 + Self.size(of: $1) }, at: now)
            return keys.map { key in
                let slotKey = SlotKey(key, in: namespace)
                let end = now.advanced(by: Self.clampedTTL(keepFor))
                let before = state.slot(at: slotKey, now: now)?.tombstoneEnd
                let version = state.next()
                state.slots[slotKey] = Slot(
                    payload: nil,
                    version: version,
                    writtenAt: now,
                    origin: EntryOrigin(token: 0, baseVersion: nil),
                    entryEnd: now,
                    tombstoneEnd: max(end, before ?? end)
                )
                return version
            }
        }
    }

    package func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) throws -> UInt64 {
        try CacheLimits.check(scope, in: namespace)
        let now = self.clock.now
        return self.state.withLock { state in
            state.grow(by: Self.overhead, at: now)
            let generation = state.next()
            let end = now.advanced(by: Self.clampedTTL(keepFor))
            // In place, because a change of a copy would copy all tags.
            state.namespaces[Array(namespace.utf8), default: Namespace()]
                .add(Invalidation(generation: generation, end: end), of: scope, at: now)
            return generation
        }
    }

    package func marks(of tags: [String], in namespace: String) throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        let now = self.clock.now
        return self.state.withLock { state in
            let known = state.namespaces[Array(namespace.utf8)] ?? Namespace()
            return tags.map { tag in
                known.tags[Array(tag.utf8)].flatMap { $0.end > now ? $0.generation : nil } ?? known.otherTags
            }
        }
    }

    package func keys(in namespace: String, prefix: String, after cursor: String?) throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        guard let start = Int(cursor ?? "0"), start >= 0 else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the memory tier")
        }
        let now = self.clock.now
        let (space, text) = (Array(namespace.utf8), Array(prefix.utf8))
        let found = self.state.withLock { state in
            state.slots.filter { slotKey, slot in
                slotKey.namespace == space && slotKey.key.starts(with: text) && slot.payload != nil
                    && slot.entryEnd > now
            }
        }
        let keys = found.keys.map(\.key).sorted { $0.lexicographicallyPrecedes($1) }.dropFirst(start)
        // Each page sorts all keys, so a page is as long as all earlier ones together.
        let length = max(Self.keysOfFirstPage, start)
        return TierKeyPage(
            keys: keys.prefix(length).map { String(decoding: $0, as: UTF8.self) },
            next: keys.count > length ? String(start + length) : nil
        )
    }

    private static func size(of key: String, payload: [UInt8] = []) -> Int {
        Self.overhead + key.utf8.count + payload.count
    }

    private static func clampedTTL(_ duration: Duration) -> Duration {
        min(max(duration, .milliseconds(1)), .seconds(10 * 365 * 24 * 60 * 60))
    }
}

extension MemoryTier: TagTrimmingTier {
    package var traits: TierTraits {
        TierTraits(server: self) { server in
            server.isInProcess = true
            server.retention = self
            server.trimmer = self
        }
    }

    package func trimTags(in namespace: String, olderThan age: Duration, keepingAtMost count: Int) -> Duration? {
        // Caches ask for `markLife`, so the end of a generation tells its age.
        let lastEnd = self.clock.now.advanced(by: CacheLimits.markLife - age)
        return self.state.withLock { state in
            guard var known = state.namespaces[Array(namespace.utf8)] else { return nil }
            defer { state.namespaces[Array(namespace.utf8)] = known }
            for (tag, invalidation) in known.tags.sorted(by: { $0.value.end < $1.value.end }) {
                if invalidation.end > lastEnd, known.tags.count <= count {
                    return lastEnd.duration(to: invalidation.end)
                }
                known.otherTags = max(known.otherTags, invalidation.generation)
                known.tags[tag] = nil
            }
            return nil
        }
    }
}

extension MemoryTier: RetainingTier {
    /// Exempts the namespace from eviction, while all such namespaces take less than half of the maximum size.
    package func retain(_ keys: [String], in namespace: String) throws {
        let hasRoom = self.state.withLock { state in
            state.retained.insert(Array(namespace.utf8))
            return state.retainedSize < state.maximumSize / 2
        }
        guard hasRoom else {
            throw CacheError(.tierUnavailable, "the memory tier is full of records that have not expired")
        }
    }
}
