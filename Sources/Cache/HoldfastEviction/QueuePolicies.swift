// SPDX-License-Identifier: Apache-2.0

/// The common part of LRU, FIFO and SIEVE: one list, and room is made before an entry is added.
///
/// libCacheSim makes room first too. The order decides which entries are evicted when weights differ.
protocol QueuePolicy: EvictionPolicy {
    var queue: SlotQueue { get set }

    /// The next entry to evict; `nil` when the list is empty.
    mutating func victim() -> Int32?
    /// Called before an entry is removed from the list.
    mutating func willUnlink(_ slot: Int32)
}

/// The only list of a policy, with its nodes.
struct SlotQueue: Sendable {
    var nodes = SlotNodes()
    private(set) var list = SlotList()

    /// Whether a slot is in the list: in use and not pinned.
    func holds(_ slot: Int32) -> Bool { self.nodes.contains(slot) && self.nodes[slot].listID == SlotNode.listed }

    mutating func prepend(_ slot: Int32) { self.nodes.prepend(slot, to: &self.list, at: SlotNode.listed) }

    mutating func unlink(_ slot: Int32) { self.nodes.unlink(slot, from: &self.list) }

    mutating func promote(_ slot: Int32) { self.nodes.promote(slot, in: &self.list) }

    mutating func reweigh(_ slot: Int32, to weight: Int) { self.nodes.reweigh(slot, to: weight, in: &self.list) }
}

extension QueuePolicy {
    /// `false`: the policies ignore deadlines.
    package var heedsDeadlines: Bool { false }
    /// The total weight of the entries, without pinned ones.
    package var weight: Int { self.queue.list.weight }

    /// Adds an entry.
    ///
    /// Evicts others until it fits.
    package mutating func insert(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard entry.weight <= self.capacity else {
            evicted.append(entry.slot)
            return
        }
        self.shrink(to: self.capacity - entry.weight, evicted: &evicted)
        self.queue.nodes.open(entry)
        if entry.weight > 0 { self.queue.prepend(entry.slot) }
    }

    /// Changes the weight of an entry, which keeps its position.
    ///
    /// Evicts entries until all fit; it may be one of them.
    package mutating func update(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard self.queue.nodes.contains(entry.slot) else { return }
        let wasListed = self.queue.holds(entry.slot)
        if entry.weight > self.capacity {
            self.remove(entry.slot)
            evicted.append(entry.slot)
        } else if wasListed, entry.weight > 0 {
            self.queue.reweigh(entry.slot, to: entry.weight)
            self.shrink(to: self.capacity, evicted: &evicted)
        } else if wasListed || entry.weight > 0 {
            self.remove(entry.slot)
            self.insert(entry, evicted: &evicted)
        }
    }

    /// Removes an entry.
    package mutating func remove(_ slot: Int32) {
        guard self.queue.nodes.contains(slot) else { return }
        if self.queue.holds(slot) {
            self.willUnlink(slot)
            self.queue.unlink(slot)
        }
        self.queue.nodes.close(slot)
    }

    private mutating func shrink(to limit: Int, evicted: inout [Int32]) {
        while self.queue.list.weight > limit, let victim = self.victim() {
            self.remove(victim)
            evicted.append(victim)
        }
    }
}

/// Evicts the oldest entry.
package struct FIFOPolicy: QueuePolicy {
    /// The maximum total weight.
    package let capacity: Int
    var queue = SlotQueue()

    /// Creates a policy.
    ///
    /// It makes no random choices and ignores the seed.
    package init(capacity: Int, seed: UInt64) { self.capacity = max(1, capacity) }

    /// Does nothing.
    package mutating func hit(_ slot: Int32) {}

    func victim() -> Int32? { self.queue.list.tail >= 0 ? self.queue.list.tail : nil }

    func willUnlink(_ slot: Int32) {}
}

/// Evicts the least recently used entry.
package struct LRUPolicy: QueuePolicy {
    /// The maximum total weight.
    package let capacity: Int
    var queue = SlotQueue()

    /// Creates a policy.
    ///
    /// It makes no random choices and ignores the seed.
    package init(capacity: Int, seed: UInt64) { self.capacity = max(1, capacity) }

    /// Moves the entry to the head of the list.
    package mutating func hit(_ slot: Int32) {
        if self.queue.holds(slot) { self.queue.promote(slot) }
    }

    func victim() -> Int32? { self.queue.list.tail >= 0 ? self.queue.list.tail : nil }

    func willUnlink(_ slot: Int32) {}
}

/// SIEVE: a queue in the order of insertion, with a bit for each entry and a hand that moves from old to new entries.
///
/// The hand clears bits that are set, and evicts the first entry whose bit is not set. It then stays there, so that new
/// entries are checked soon and old ones in use stay. A hit only sets the bit. Zhang, Yang, Yue, Vigfusson and Rashmi,
/// "SIEVE is Simpler than LRU", NSDI 2024. Good for web traffic; not resistant to scans and loops. The hand passes one
/// entry for each hit on average, but one insertion may have to pass all entries.
package struct SIEVEPolicy: QueuePolicy {
    /// The maximum total weight.
    package let capacity: Int
    var queue = SlotQueue()
    /// The position of the hand; -1 for the old end.
    private var hand: Int32 = -1

    /// Creates a policy.
    ///
    /// It makes no random choices and ignores the seed.
    package init(capacity: Int, seed: UInt64) { self.capacity = max(1, capacity) }

    /// Sets the bit of the entry.
    package mutating func hit(_ slot: Int32) {
        guard self.queue.nodes.contains(slot) else { return }
        self.queue.nodes[slot].counter = 1
    }

    mutating func victim() -> Int32? {
        guard self.queue.list.tail >= 0 else { return nil }
        var slot = self.hand >= 0 ? self.hand : self.queue.list.tail
        while self.queue.nodes[slot].counter != 0 {
            self.queue.nodes[slot].counter = 0
            let younger = self.queue.nodes[slot].previous
            slot = younger >= 0 ? younger : self.queue.list.tail
        }
        self.hand = slot
        return slot
    }

    mutating func willUnlink(_ slot: Int32) {
        if self.hand == slot { self.hand = self.queue.nodes[slot].previous }
    }
}
