// SPDX-License-Identifier: Apache-2.0

/// A small model of the cache with another shape.
///
/// It gets a sample of the keys, and stores hashes only.
///
/// A sample of the keys in a cache that is smaller by the same factor has about the hit ratio of the whole cache
/// (Waldspurger, Saemundsson, Ahmad and Park, "Cache Modeling and Optimization using Miniature Simulations", USENIX ATC
/// 2017).
struct ShadowCache: Sendable {
    private(set) var core: TinyLFUCore
    /// Open addressing by hash: slot + 1, or 0 for a free cell; at most half full.
    private var index: ContiguousArray<Int32>
    private var free: ContiguousArray<Int32> = []
    private var slots: Int32 = 0
    private var evicted: [Int32] = []
    /// The hash of each slot.
    ///
    /// The index needs it after the core has freed the node.
    private var hashes: ContiguousArray<UInt32> = []

    init(capacity: Int, shape: TinyLFUCore.Shape, seed: UInt64) {
        self.core = TinyLFUCore(capacity: capacity, shape: shape, seed: seed)
        self.index = ContiguousArray(repeating: 0, count: 16)
    }

    /// Uses a key, and returns whether it was there.
    mutating func hit(_ hash: UInt32) -> Bool {
        let slot = self.find(hash)
        guard slot >= 0 else { return false }
        self.core.hit(slot)
        return true
    }

    /// Adds a key that is not there.
    mutating func insert(_ hash: UInt32, weight: Int, sketch: FrequencySketch) {
        if Int(self.slots) - self.free.count >= self.index.count / 2 { self.grow() }
        let new: Int32
        if let last = self.free.popLast() {
            new = last
        } else {
            new = self.slots
            self.slots += 1
            self.hashes.append(0)
        }
        self.hashes[Int(new)] = hash
        self.addToIndex(new)
        self.core.insert(
            EvictionEntry(slot: new, hash: 0, weight: weight),
            hash: hash,
            sketch: sketch,
            evicted: &self.evicted
        )
        self.drain()
    }

    /// Changes the weight of a key, or removes it (`weight` 0).
    mutating func change(_ hash: UInt32, weight: Int, sketch: FrequencySketch) {
        let slot = self.find(hash)
        guard slot >= 0 else { return }
        if weight > 0 {
            let entry = EvictionEntry(slot: slot, hash: 0, weight: weight)
            self.core.reweigh(entry, sketch: sketch, evicted: &self.evicted)
        } else {
            self.core.remove(slot)
            self.evicted.append(slot)
        }
        self.drain()
    }

    /// Removes the keys that are not in a smaller sample, and reduces the capacity.
    mutating func thin(to capacity: Int, sketch: FrequencySketch, keeping isKept: (UInt32) -> Bool) {
        for slot in 0..<self.slots where self.core.nodes.contains(slot) && !isKept(self.hashes[Int(slot)]) {
            self.core.remove(slot)
            self.evicted.append(slot)
        }
        self.drain()
        self.core.resize(to: capacity, sketch: sketch, evicted: &self.evicted)
        self.drain()
    }

    private mutating func drain() {
        for slot in self.evicted {
            self.unplace(slot)
            self.free.append(slot)
        }
        self.evicted.removeAll(keepingCapacity: true)
    }

    private func home(_ hash: UInt32) -> Int { Int((hash &* 0x9E37_79B1) >> 7) & (self.index.count - 1) }

    private func find(_ hash: UInt32) -> Int32 {
        var at = self.home(hash)
        while self.index[at] != 0 {
            let slot = self.index[at] - 1
            if self.hashes[Int(slot)] == hash { return slot }
            at = (at + 1) & (self.index.count - 1)
        }
        return -1
    }

    private mutating func addToIndex(_ slot: Int32) {
        var at = self.home(self.hashes[Int(slot)])
        while self.index[at] != 0 { at = (at + 1) & (self.index.count - 1) }
        self.index[at] = slot + 1
    }

    /// Removes a slot from the index by backward-shift deletion (Knuth, volume 3, section 6.4, algorithm R).
    private mutating func unplace(_ slot: Int32) {
        let mask = self.index.count - 1
        var gap = self.home(self.hashes[Int(slot)])
        while self.index[gap] != slot + 1 { gap = (gap + 1) & mask }
        var at = gap
        while true {
            at = (at + 1) & mask
            let other = self.index[at]
            if other == 0 { break }
            let home = self.home(self.hashes[Int(other - 1)])
            if (at - home) & mask >= (at - gap) & mask {
                self.index[gap] = other
                gap = at
            }
        }
        self.index[gap] = 0
    }

    private mutating func grow() {
        let old = self.index
        self.index = ContiguousArray(repeating: 0, count: old.count * 2)
        for slot in old where slot != 0 { self.addToIndex(slot - 1) }
    }
}
