// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Some entries of a cache with their sizes, which stand for all.
///
/// Entries are copied out of a shard in short steps, and measured after its lock is free.
struct MemorySample<Key: Hashable & Sendable, Value: Sendable> {
    /// An entry that was measured.
    struct Entry {
        let key: Key
        let bytes: Int
        /// Whether it has parts that could not be measured.
        let isIncomplete: Bool
    }

    /// An entry as it was in its shard.
    private struct Copy: Sendable {
        let entry: MemoryEntry<Key, Value>
        let weight: Int
        let bytesOfDetails: Int
    }

    /// The number of slots that are visited under a lock at a time.
    private static var slotsOfStep: Int { 512 }
    /// The steps of a ``HeapWalk`` for each entry that is wanted; entries that need more make the sample smaller.
    private static var stepsOfEntry: Int { 50 }

    /// The number of all entries, and their weight.
    private(set) var count = 0
    private(set) var weight = 0
    /// The entries with the highest weights, if the cache has weights and too many entries to measure all.
    private(set) var heaviest: [Entry] = []
    /// A random sample of the other entries.
    private(set) var others: [Entry] = []

    /// Takes a sample.
    ///
    /// - Parameters:
    ///   - cache: The memory of the cache.
    ///   - size: The largest number of entries in ``others``.
    ///   - heaviest: The largest number of entries in ``heaviest``.
    init(of cache: TypedMemory<Key, Value>, size: Int, heaviest: Int = 0) {
        cache.changeAll { shard, _ in
            self.count += shard.count
            self.weight += shard.weight
        }
        guard self.count > 0 else { return }
        var generator = SplitMix64(seed: UInt64(self.count))
        let spacing = (self.count + size - 1) / size
        let heavy = cache.sizer.capacity.isWeighed && spacing > 1 ? Self.heaviest(heaviest, of: cache) : []
        let heavyKeys = Set(heavy.map(\.entry.key))
        var copies = cache.shards.flatMap { Self.copies(of: $0, spacing: spacing, using: &generator) }
        copies.removeAll { !heavyKeys.isEmpty && heavyKeys.contains($0.entry.key) }
        // In random order, the entries up to the end of the budget are a fair sample too.
        copies.shuffle(using: &generator)
        var steps = 0
        func measure(_ copy: Copy) -> Entry {
            var walk = HeapWalk()
            let bytes = cache.sizer.bytes(copy.entry.key, value: try? copy.entry.content.get(), walk: &walk)
            steps += walk.steps
            return Entry(
                key: copy.entry.key,
                bytes: cache.sizer.capacity.isBytes ? copy.weight : bytes + copy.bytesOfDetails,
                isIncomplete: walk.isIncomplete
            )
        }
        for copy in copies.prefix(size) where steps < size * Self.stepsOfEntry { self.others.append(measure(copy)) }
        self.heaviest = heavy.map(measure)
    }

    /// The number of entries that each of ``others`` stands for.
    var scale: Double { Double(max(0, self.count - self.heaviest.count)) / Double(max(1, self.others.count)) }

    /// Copies one slot at random out of each run of `spacing` slots.
    private static func copies(
        of shard: LockedShard<Key, Value>,
        spacing: Int,
        using generator: inout SplitMix64
    ) -> [Copy] {
        let end = shard.withLock { $0.entries.count }
        return stride(from: 0, to: end, by: spacing * Self.slotsOfStep).flatMap { start in
            let runs = stride(from: start, to: min(end, start + spacing * Self.slotsOfStep), by: spacing)
            let slots = runs.map { $0 + Int.random(in: 0..<spacing, using: &generator) }.filter { $0 < end }
            return shard.withLock { shard in slots.compactMap { Self.copy(slot: $0, of: shard) } }
        }
    }

    /// Copies the entries with the highest weights, for which it reads the weight of each slot.
    private static func heaviest(_ number: Int, of cache: TypedMemory<Key, Value>) -> [Copy] {
        guard number > 0 else { return [] }
        var found: [Copy] = []
        for shard in cache.shards {
            let end = shard.withLock { $0.entries.count }
            for start in stride(from: 0, to: end, by: Self.slotsOfStep) {
                let least = found.count < number ? 0 : found[number - 1].weight
                let heavier = shard.withLock { shard in
                    (start..<min(end, start + Self.slotsOfStep)).compactMap {
                        shard.table.weight(Int32($0)) > least ? Self.copy(slot: $0, of: shard) : nil
                    }
                }
                if !heavier.isEmpty { found = Array((found + heavier).sorted { $0.weight > $1.weight }.prefix(number)) }
            }
        }
        return found
    }

    private static func copy(slot: Int, of shard: borrowing MemoryShard<Key, Value>) -> Copy? {
        guard let entry = shard.entries[slot] else { return nil }
        let slot = Int32(slot)
        return Copy(entry: entry, weight: shard.table.weight(slot), bytesOfDetails: shard.table.bytesOfDetails(slot))
    }
}

extension TypedMemory {
    /// Estimates the bytes of a number of entries from a recent sample.
    ///
    /// A sample of a cache that was emptied visits all its slots, so their number decides what change is worth a new one.
    func bytes(ofEntries count: Int, inSlots slots: Int, at now: Int64) -> Int {
        guard count > 0 else { return 0 }
        var mean = self.sizer.mean.withLock { $0 }
        if mean.entries == 0 || abs(count - mean.entries) * 8 > slots || now >= mean.time.after(.seconds(10)) {
            let sizes = MemorySample(of: self, size: 1000).others.map(\.bytes)
            guard !sizes.isEmpty else { return 0 }
            mean = .init(bytes: Double(sizes.reduce(0, +)) / Double(sizes.count), entries: count, time: now)
            self.sizer.mean.withLock { [mean] in $0 = mean }
        }
        return Int(min((mean.bytes * Double(count)).rounded(), 0x1p50))
    }
}
