// SPDX-License-Identifier: Apache-2.0

/// Greedy-Dual-Size-Frequency (GDSF): evicts the entry with the fewest uses for its weight.
///
/// Uses decay.
///
/// The priority of an entry is `clock + uses / weight`. The clock is the priority of the last evicted entry, so old
/// uses lose value. Cherkasova, "Improving WWW Proxies Performance with Greedy-Dual-Size-Frequency Caching Policy", HP
/// Laboratories 1998. Use it for entries whose weights differ by orders of magnitude, where hits matter more than
/// bytes. A hit takes O(log n).
package struct SizeAwarePolicy: EvictionPolicy {
    private static let maximumUses: UInt32 = 1 << 16

    /// The maximum total weight.
    package let capacity: Int
    /// `false`: the policy ignores deadlines.
    package var heedsDeadlines: Bool { false }
    /// The total weight of the entries, without pinned ones.
    package private(set) var weight = 0

    /// The nodes of the slots.
    ///
    /// Their lists are not used; the tag is the number of uses.
    private var nodes = SlotNodes()
    private var heap = SlotHeap<Double>()
    private var clock = 0.0

    /// Creates a policy.
    ///
    /// It makes no random choices and ignores the seed.
    package init(capacity: Int, seed: UInt64) { self.capacity = max(1, capacity) }

    /// Adds an entry.
    ///
    /// Evicts others until it fits.
    package mutating func insert(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard entry.weight <= self.capacity else {
            evicted.append(entry.slot)
            return
        }
        self.shrink(to: self.capacity - entry.weight, evicted: &evicted)
        self.nodes.open(entry)
        self.nodes[entry.slot].tag = 1
        self.enter(entry.slot)
    }

    /// Counts the use and raises the priority.
    package mutating func hit(_ slot: Int32) {
        guard self.nodes.contains(slot) else { return }
        if self.nodes[slot].tag < Self.maximumUses { self.nodes[slot].tag += 1 }
        if self.nodes[slot].weight > 0 { self.heap.set(slot, to: self.priority(of: slot)) }
    }

    /// Changes the weight of an entry, which keeps its uses.
    ///
    /// Evicts entries until all fit; it may be one of them.
    package mutating func update(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard self.nodes.contains(entry.slot) else { return }
        let uses = self.nodes[entry.slot].tag
        self.remove(entry.slot)
        guard entry.weight <= self.capacity else {
            evicted.append(entry.slot)
            return
        }
        self.nodes.open(entry)
        self.nodes[entry.slot].tag = uses
        self.enter(entry.slot)
        self.shrink(to: self.capacity, evicted: &evicted)
    }

    /// Removes an entry.
    package mutating func remove(_ slot: Int32) {
        guard self.nodes.contains(slot) else { return }
        self.heap.remove(slot)
        self.weight -= self.nodes[slot].weight
        self.nodes.close(slot)
    }

    private mutating func enter(_ slot: Int32) {
        guard self.nodes[slot].weight > 0 else { return }
        self.weight += self.nodes[slot].weight
        self.heap.set(slot, to: self.priority(of: slot))
    }

    private func priority(of slot: Int32) -> Double {
        self.clock + Double(self.nodes[slot].tag) / Double(self.nodes[slot].weight)
    }

    private mutating func shrink(to limit: Int, evicted: inout [Int32]) {
        while self.weight > limit, let victim = self.heap.first, let priority = self.heap.firstPriority {
            self.clock = priority
            self.remove(victim)
            evicted.append(victim)
        }
    }
}
