// SPDX-License-Identifier: Apache-2.0

/// S3-FIFO: a small queue for new entries, a main queue, and a ghost table of entries that the small queue has evicted.
///
/// An entry begins in the small queue, which has a tenth of the capacity. If it is used twice there, it moves to the
/// main queue. Otherwise it is evicted, and its hash is remembered: if the key comes back soon, it goes to the main
/// queue at once. The main queue gives an entry another round for each of up to three uses. A hit only counts. Yang,
/// Zhang, Qiu, Yue and Rashmi, "FIFO Queues are All You Need for Cache Eviction", SOSP 2023.
package struct S3FIFOPolicy: EvictionPolicy {
    private static let small = SlotNode.listed
    private static let main = SlotNode.listed + 1
    /// The highest number of uses.
    private static let countLimit: UInt8 = 3
    /// The maximum number of entries that one eviction passes.
    private static let searchLimit = 4096
    /// The number of uses after which an entry moves to the main queue.
    private static let promotion: UInt8 = 2

    /// The maximum total weight.
    package let capacity: Int
    private let mainCapacity: Int
    /// Whether the capacity was reached once.
    ///
    /// Until then, entries that do not fit into the small queue go to the main queue, as in the simulator of the
    /// authors. Otherwise all entries would be in the small queue at the first eviction.
    private var wasFull = false
    private var nodes = SlotNodes()
    private var small = SlotList()
    private var main = SlotList()
    private var ghost = GhostTable()

    /// Creates a policy.
    ///
    /// It makes no random choices and ignores the seed.
    package init(capacity: Int, seed: UInt64) {
        self.capacity = max(1, capacity)
        self.mainCapacity = self.capacity - max(1, self.capacity / 10)
    }

    /// `false`: the policy ignores deadlines.
    package var heedsDeadlines: Bool { false }
    /// The total weight of the entries, without pinned ones.
    package var weight: Int { self.small.weight + self.main.weight }

    /// Adds an entry.
    ///
    /// Evicts others until it fits.
    package mutating func insert(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard entry.weight <= self.capacity else {
            evicted.append(entry.slot)
            return
        }
        let hash = entry.foldedHash
        let returns = entry.weight > 0 && self.ghost.take(hash, span: self.main.count)
        self.shrink(to: self.capacity - entry.weight, evicted: &evicted)
        self.nodes.open(entry)
        self.nodes[entry.slot].tag = hash
        guard entry.weight > 0 else { return }
        let hasRoom = self.wasFull || self.small.weight + entry.weight <= self.capacity - self.mainCapacity
        if returns || !hasRoom {
            self.nodes.prepend(entry.slot, to: &self.main, at: Self.main)
        } else {
            self.nodes.prepend(entry.slot, to: &self.small, at: Self.small)
        }
    }

    /// Counts the use.
    package mutating func hit(_ slot: Int32) {
        guard self.nodes.contains(slot), self.nodes[slot].counter < Self.countLimit else { return }
        self.nodes[slot].counter += 1
    }

    /// Changes the weight of an entry, which keeps its position.
    ///
    /// Evicts entries until all fit.
    package mutating func update(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard self.nodes.contains(entry.slot) else { return }
        let listID = self.nodes[entry.slot].listID
        if entry.weight > self.capacity {
            self.remove(entry.slot)
            evicted.append(entry.slot)
        } else if entry.weight > 0, listID == Self.small {
            self.nodes.reweigh(entry.slot, to: entry.weight, in: &self.small)
        } else if entry.weight > 0, listID == Self.main {
            self.nodes.reweigh(entry.slot, to: entry.weight, in: &self.main)
        } else if entry.weight > 0 || listID != SlotNode.pinned {
            self.remove(entry.slot)
            self.insert(entry, evicted: &evicted)
        }
        self.shrink(to: self.capacity, evicted: &evicted)
    }

    /// Removes an entry.
    package mutating func remove(_ slot: Int32) {
        guard self.nodes.contains(slot) else { return }
        self.unlink(slot)
        self.nodes.close(slot)
    }

    private mutating func unlink(_ slot: Int32) {
        switch self.nodes[slot].listID {
        case Self.small: self.nodes.unlink(slot, from: &self.small)
        case Self.main: self.nodes.unlink(slot, from: &self.main)
        default: break
        }
    }

    private mutating func shrink(to limit: Int, evicted: inout [Int32]) {
        while self.weight > limit {
            self.wasFull = true
            if self.main.weight > self.mainCapacity || self.small.count == 0 {
                self.shrinkMain(evicted: &evicted)
            } else {
                self.shrinkSmall(evicted: &evicted)
            }
        }
    }

    /// Removes the oldest entry of the small queue.
    private mutating func shrinkSmall(evicted: inout [Int32]) {
        let slot = self.small.tail
        self.nodes.unlink(slot, from: &self.small)
        if self.nodes[slot].counter >= Self.promotion {
            self.nodes[slot].counter = 0
            self.nodes.prepend(slot, to: &self.main, at: Self.main)
        } else {
            self.ghost.add(self.nodes[slot].tag, span: self.main.count)
            self.nodes.close(slot)
            evicted.append(slot)
        }
    }

    /// Evicts the oldest entry of the main queue that has no uses left.
    ///
    /// Each entry that is passed loses a use, so this costs one step for each hit on average. The limit bounds a single
    /// call.
    private mutating func shrinkMain(evicted: inout [Int32]) {
        var slot = self.main.tail
        var passed = 0
        while self.nodes[slot].counter > 0, passed < Self.searchLimit {
            passed += 1
            self.nodes[slot].counter -= 1
            self.nodes.promote(slot, in: &self.main)
            slot = self.main.tail
        }
        self.nodes.unlink(slot, from: &self.main)
        self.nodes.close(slot)
        evicted.append(slot)
    }
}

extension EvictionEntry {
    /// The hash in 32 bits, as policies store it.
    var foldedHash: UInt32 { UInt32(truncatingIfNeeded: self.hash ^ (self.hash >> 32)) }
}
