// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
public import HoldfastCore
import Synchronization

/// A shared tier in memory for tests of caches, which can simulate faults.
///
/// It meets the whole contract of a tier.
///
/// ```swift
/// let tier = MemoryCacheTier()
/// tier.fault = .fail            // from now on, as if the server were down
/// #expect(try await cache.value(for: "a") { … } == …)
/// tier.fault = .none
/// ```
///
/// Several caches that share a tier behave like several processes with one server. With a `ManualClock`, the test
/// determines when entries expire.
public final class MemoryCacheTier: CacheTier {
    /// The number of calls, including those that failed.
    public struct Counts: Sendable, Hashable {
        /// Calls of ``MemoryCacheTier/read(_:in:)``.
        public var reads = 0
        /// Calls of ``MemoryCacheTier/write(_:in:)``.
        public var writes = 0
        /// Calls of ``MemoryCacheTier/remove(_:in:keepFor:)``.
        public var removals = 0
        /// Calls of ``MemoryCacheTier/invalidate(_:in:keepFor:)``.
        public var invalidations = 0
    }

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
        let tombstoneEnd: ContinuousClock.Instant?

        /// The time from which nothing of the slot is needed.
        var end: ContinuousClock.Instant { max(self.entryEnd, self.tombstoneEnd ?? self.entryEnd) }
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

        /// Invalidates all keys.
        ///
        /// The generations of prefixes are then no longer needed.
        mutating func setAll(_ generation: UInt64) {
            self.all = generation
            self.prefixes = [:]
        }
    }

    private struct State {
        var last: UInt64 = 0
        var counts = Counts()
        var slots: [SlotKey: Slot] = [:]
        var namespaces: [[UInt8]: Namespace] = [:]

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
    }

    /// The number of keys in one page.
    private static let keysPerPage = 100

    /// The name of the tier in messages.
    public let name: String
    private let clock: any LeaseClock
    private let gate: FaultGate
    private let state = Mutex(State())

    /// Creates an empty tier.
    ///
    /// - Parameters:
    ///   - name: The name of the tier in messages.
    ///   - clock: The clock that measures times to live.
    public init(name: String = "memory", clock: any LeaseClock = ContinuousClock()) {
        self.name = name
        self.clock = clock
        self.gate = FaultGate("the memory tier", clock: clock)
    }

    /// The current fault.
    public var fault: CacheFault {
        get { self.gate.fault }
        set { self.gate.fault = newValue }
    }

    /// The number of calls so far.
    public var counts: Counts { self.state.withLock { $0.counts } }

    /// Removes all entries, tombstones and generations, like a server that restarts without its data.
    public func forget() {
        self.state.withLock { state in
            state.slots = [:]
            state.namespaces = [:]
        }
    }

    /// Drops the entry of a key, like a server that needs room; loads that have begun before are not stored.
    public func evict(_ key: String, in namespace: String) {
        let (slotKey, now) = (SlotKey(key, in: namespace), self.clock.now)
        self.state.withLock { state in
            guard state.slots[slotKey] != nil else { return }
            state.slots[slotKey] = Slot(
                payload: nil,
                version: state.next(),
                writtenAt: now,
                origin: EntryOrigin(token: 0, baseVersion: nil),
                entryEnd: now,
                tombstoneEnd: now.advanced(by: CacheLimits.tombstoneTTL)
            )
        }
    }

    // MARK: - CacheTier

    /// Returns at once.
    ///
    /// The tier has no background work.
    public func run() async throws {}

    /// See `CacheTier`.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        self.state.withLock { $0.counts.reads += 1 }
        return try await self.gate.pass {
            let now = self.clock.now
            return self.state.withLock { state in
                let entries = keys.map { key in
                    state.slot(at: SlotKey(key, in: namespace), now: now)
                        .map { slot in
                            let age = slot.writtenAt.duration(to: now)
                            return TierEntry(payload: slot.payload, version: slot.version, age: age)
                        } ?? .absent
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
    }

    /// See `CacheTier`.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        self.state.withLock { $0.counts.writes += 1 }
        return try await self.gate.pass {
            let now = self.clock.now
            return self.state.withLock { state in
                writes.map { write in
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
                        tombstoneEnd: was?.tombstoneEnd
                    )
                    return .written(version: version)
                }
            }
        }
    }

    /// See `CacheTier`.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        self.state.withLock { $0.counts.removals += 1 }
        return try await self.gate.pass {
            let now = self.clock.now
            return self.state.withLock { state in
                keys.map { key in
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
    }

    /// See `CacheTier`.
    public func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) async throws -> UInt64 {
        try CacheLimits.check(scope, in: namespace)
        self.state.withLock { $0.counts.invalidations += 1 }
        return try await self.gate.pass {
            let now = self.clock.now
            return self.state.withLock { state in
                let generation = state.next()
                let end = now.advanced(by: Self.clampedTTL(keepFor))
                var known = state.namespaces[Array(namespace.utf8)] ?? Namespace()
                known.current = generation
                switch scope {
                case .all: known.setAll(generation)
                case .tag(let tag):
                    let bytes = Array(tag.utf8)
                    known.tags[bytes] = Invalidation(
                        generation: generation,
                        end: max(end, known.tags[bytes]?.end ?? end)
                    )
                case .prefix(let prefix):
                    let bytes = Array(prefix.utf8)
                    known.prefixes = known.prefixes.filter { $0.value.end > now && !$0.key.starts(with: bytes) }
                    if bytes.isEmpty || known.prefixes.count >= CacheLimits.maximumPrefixes {
                        known.setAll(generation)
                    } else {
                        known.prefixes[bytes] = Invalidation(generation: generation, end: end)
                    }
                }
                state.namespaces[Array(namespace.utf8)] = known
                return generation
            }
        }
    }

    /// See `CacheTier`.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        return try await self.gate.pass {
            let now = self.clock.now
            return self.state.withLock { state in
                let known = state.namespaces[Array(namespace.utf8)]?.tags ?? [:]
                return tags.map { tag in known[Array(tag.utf8)].flatMap { $0.end > now ? $0.generation : nil } ?? 0 }
            }
        }
    }

    /// See `CacheTier`.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        guard let start = Int(cursor ?? "0"), start >= 0 else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the memory tier")
        }
        return try await self.gate.pass {
            let now = self.clock.now
            let (space, text) = (Array(namespace.utf8), Array(prefix.utf8))
            let found = self.state.withLock { state in
                state.slots.filter { slotKey, slot in
                    slotKey.namespace == space && slotKey.key.starts(with: text) && slot.payload != nil
                        && slot.entryEnd > now
                }
            }
            let keys = found.keys.map(\.key).sorted { $0.lexicographicallyPrecedes($1) }.dropFirst(start)
            return TierKeyPage(
                keys: keys.prefix(Self.keysPerPage).map { String(decoding: $0, as: UTF8.self) },
                next: keys.count > Self.keysPerPage ? String(start + Self.keysPerPage) : nil
            )
        }
    }

    private static func clampedTTL(_ duration: Duration) -> Duration {
        min(max(duration, .milliseconds(1)), .seconds(10 * 365 * 24 * 60 * 60))
    }
}
