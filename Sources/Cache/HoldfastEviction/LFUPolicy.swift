// SPDX-License-Identifier: Apache-2.0

/// Evicts the entry with the fewest uses, and among equals the one whose last use is the oldest.
///
/// Uses decay.
///
/// There is one list for each number of uses, as in Shah, Mitra and Matani, "An O(1) algorithm for implementing the LFU
/// cache eviction scheme" (2010). Without decay, entries that were popular once would stay for ever. After ten uses for
/// each entry, all numbers are halved by joining pairs of lists, in constant time. The number in a node is corrected at
/// its next use.
package struct LFUPolicy: EvictionPolicy {
    /// The highest number of uses.
    private static let most = 63
    /// The number of uses between halvings, for each entry.
    private static let periodPerEntry = 10
    private static let listID = SlotNode.listed

    /// The maximum total weight.
    package let capacity: Int
    /// `false`: the policy ignores deadlines.
    package var heedsDeadlines: Bool { false }
    /// The total weight of the entries, without pinned ones.
    package private(set) var weight = 0

    /// The counter of a node is the number of uses at its last use; the tag is the number of halvings before.
    private var nodes = SlotNodes()
    /// The lists by number of uses, 0 to 63.
    private var lists = ContiguousArray(repeating: SlotList(), count: LFUPolicy.most + 1)
    private var count = 0
    private var halvings: UInt32 = 0
    private var uses = 0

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
        if entry.weight > 0 { self.link(entry.slot, uses: 1) }
    }

    /// Counts the use.
    package mutating func hit(_ slot: Int32) {
        guard self.nodes.contains(slot), self.nodes[slot].listID == Self.listID else { return }
        let uses = self.uses(of: slot)
        self.unlink(slot)
        self.link(slot, uses: min(uses + 1, Self.most))
        self.uses += 1
        if self.uses >= self.count * Self.periodPerEntry { self.halve() }
    }

    /// Changes the weight of an entry, which keeps its uses.
    ///
    /// Evicts entries until all fit; it may be one of them.
    package mutating func update(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard self.nodes.contains(entry.slot) else { return }
        let uses = self.nodes[entry.slot].listID == Self.listID ? self.uses(of: entry.slot) : 1
        self.remove(entry.slot)
        guard entry.weight <= self.capacity else {
            evicted.append(entry.slot)
            return
        }
        self.nodes.open(entry)
        if entry.weight > 0 { self.link(entry.slot, uses: uses) }
        self.shrink(to: self.capacity, evicted: &evicted)
    }

    /// Removes an entry.
    package mutating func remove(_ slot: Int32) {
        guard self.nodes.contains(slot) else { return }
        if self.nodes[slot].listID == Self.listID { self.unlink(slot) }
        self.nodes.close(slot)
    }

    private func uses(of slot: Int32) -> Int {
        let missed = self.halvings &- self.nodes[slot].tag
        return missed > 6 ? 0 : Int(self.nodes[slot].counter) >> Int(missed)
    }

    private mutating func link(_ slot: Int32, uses: Int) {
        self.nodes[slot].counter = UInt8(uses)
        self.nodes[slot].tag = self.halvings
        self.nodes.prepend(slot, to: &self.lists[uses], at: Self.listID)
        self.weight += self.nodes[slot].weight
        self.count += 1
    }

    private mutating func unlink(_ slot: Int32) {
        self.nodes.unlink(slot, from: &self.lists[self.uses(of: slot)])
        self.weight -= self.nodes[slot].weight
        self.count -= 1
    }

    private mutating func shrink(to limit: Int, evicted: inout [Int32]) {
        while self.weight > limit, let victim = self.lists.first(where: { $0.count > 0 })?.tail {
            self.remove(victim)
            evicted.append(victim)
        }
    }

    private mutating func halve() {
        self.uses = 0
        self.halvings &+= 1
        for target in 0...Self.most / 2 {
            var (more, fewer) = (self.lists[2 * target + 1], self.lists[2 * target])
            var joined = SlotList()
            self.nodes.append(&more, to: &joined)
            self.nodes.append(&fewer, to: &joined)
            self.lists[target] = joined
        }
        for index in (Self.most / 2 + 1)...Self.most { self.lists[index] = SlotList() }
    }
}
