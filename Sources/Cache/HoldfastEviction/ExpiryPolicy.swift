// SPDX-License-Identifier: Apache-2.0

/// Evicts the entry that expires first.
///
/// Entries without a deadline are evicted last, the least recently used first.
///
/// This is the order of `volatile-ttl` in Redis, but exact instead of sampled. Insertions and removals take O(log n),
/// hits O(1).
package struct ExpiryPolicy: EvictionPolicy {
    private static let mortal = SlotNode.listed + 1

    /// The maximum total weight.
    package let capacity: Int
    /// The total weight of the entries, without pinned ones.
    package var weight: Int { self.immortal.list.weight + self.mortalWeight }

    /// The entries without a deadline, and the nodes of all entries.
    private var immortal = SlotQueue()
    private var heap = SlotHeap<Int64>()
    private var mortalWeight = 0

    /// Creates a policy.
    ///
    /// It makes no random choices and ignores the seed.
    package init(capacity: Int, seed: UInt64) { self.capacity = max(1, capacity) }

    /// Adds an entry.
    ///
    /// Evicts others until it fits, even if it expires before them.
    package mutating func insert(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard entry.weight <= self.capacity else {
            evicted.append(entry.slot)
            return
        }
        self.shrink(to: self.capacity - entry.weight, evicted: &evicted)
        self.immortal.nodes.open(entry)
        guard entry.weight > 0 else { return }
        if entry.deadline == .max {
            self.immortal.prepend(entry.slot)
        } else {
            self.immortal.nodes[entry.slot].listID = Self.mortal
            self.heap.set(entry.slot, to: entry.deadline)
            self.mortalWeight += entry.weight
        }
    }

    /// Makes an entry without a deadline the most recently used.
    ///
    /// Ignores other entries.
    package mutating func hit(_ slot: Int32) {
        if self.immortal.holds(slot) { self.immortal.promote(slot) }
    }

    /// Moves an entry to the position of its new weight and deadline, and evicts others until it fits.
    package mutating func update(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard self.immortal.nodes.contains(entry.slot) else { return }
        self.remove(entry.slot)
        self.insert(entry, evicted: &evicted)
    }

    /// Removes an entry.
    package mutating func remove(_ slot: Int32) {
        guard self.immortal.nodes.contains(slot) else { return }
        if self.immortal.holds(slot) {
            self.immortal.unlink(slot)
        } else if self.immortal.nodes[slot].listID == Self.mortal {
            self.heap.remove(slot)
            self.mortalWeight -= self.immortal.nodes[slot].weight
        }
        self.immortal.nodes.close(slot)
    }

    private mutating func shrink(to limit: Int, evicted: inout [Int32]) {
        while self.weight > limit {
            let victim = self.heap.first ?? self.immortal.list.tail
            self.remove(victim)
            evicted.append(victim)
        }
    }
}
