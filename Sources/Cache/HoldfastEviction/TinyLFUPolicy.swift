// SPDX-License-Identifier: Apache-2.0

/// The default policy: W-TinyLFU with an adaptive window and adaptive admission.
///
/// It has a window for recent entries, a main queue for frequent ones, and a sketch that decides which entries move
/// from one to the other (Einziger, Friedman and Manes, "TinyLFU: A Highly Efficient Cache Admission Policy", ACM ToS
/// 2017). `TinyLFUCore` describes the queues, and `ShapeSelector` how their sizes are chosen.
///
/// The keys of one shard of a sharded memory are a fair sample of all keys, so one shard in eight has models and the
/// others use its shape. Processor caches select their policies in the same way: Qureshi, Jaleel, Patt, Steely and
/// Emer, "Adaptive Insertion Policies for High Performance Caching", ISCA 2007.
package struct TinyLFUPolicy: EvictionPolicy {
    private var core: TinyLFUCore
    private var sketch: FrequencySketch
    /// Selects the shape; `nil` if another shard does.
    private var selector: ShapeSelector?
    /// The shape of several shards; `nil` for a memory with one shard.
    private var sharedShape: SharedShape?
    /// The number of the shape in use.
    private(set) var number: Int

    /// Whether the policy has models.
    var selectsShape: Bool { self.selector != nil }

    /// The number of shards that share a selector.
    private static let shardsPerSelector = 8

    /// Creates a policy.
    package init(capacity: Int, seed: UInt64) {
        // Limited, so that the sum of two weights cannot overflow.
        let capacity = min(max(1, capacity), Int.max / 2)
        let selector = ShapeSelector(capacity: capacity, seed: seed)
        self.selector = selector
        self.number = selector.number
        self.core = TinyLFUCore(capacity: capacity, shape: ShapeSelector.shapes[selector.number], seed: seed)
        self.sketch = FrequencySketch(entries: 0, seed: seed)
    }

    /// Creates the policies of all shards of one memory.
    ///
    /// - Parameters:
    ///   - capacities: The capacity of each shard.
    ///   - seed: Returns a seed for each shard.
    /// - Returns: The policies, in the same order.
    static func forShards(_ capacities: [Int], seed: () -> UInt64) -> [any EvictionPolicy] {
        var policies = capacities.map { TinyLFUPolicy(capacity: $0, seed: seed()) }
        for number in policies.indices where policies.count > 1 {
            if number % Self.shardsPerSelector == 0 {
                policies[number].sharedShape = SharedShape(policies[number].number)
            } else {
                policies[number].sharedShape = policies[number - 1].sharedShape
                policies[number].selector = nil
            }
        }
        return policies
    }

    /// The maximum total weight.
    package var capacity: Int { self.core.capacity }
    /// `false`: the policy ignores deadlines.
    package var heedsDeadlines: Bool { false }
    /// The total weight of the entries, without pinned ones.
    package var weight: Int { self.core.weight }

    /// Adds an entry to the window, or to the main queue if it was evicted recently.
    ///
    /// Evicts others until it fits.
    package mutating func insert(_ entry: EvictionEntry, evicted: inout [Int32]) {
        let hash = entry.foldedHash
        self.applySharedShape()
        if entry.weight > 0, entry.weight <= self.core.capacity { self.count(hash, weight: entry.weight, isHit: false) }
        self.core.insert(entry, hash: hash, sketch: self.sketch, evicted: &evicted)
        let entries = self.core.count
        if entries > self.sketch.entries || entries < self.sketch.entries / 4 { self.sketch.reserve(entries) }
        self.selector?.fit(entries: entries, sketch: self.sketch)
    }

    /// Counts the use.
    package mutating func hit(_ slot: Int32) {
        guard self.core.nodes.contains(slot) else { return }
        let node = self.core.nodes[slot]
        guard node.listID != SlotNode.pinned else { return }
        self.core.hit(slot)
        self.count(node.tag, weight: node.weight, isHit: true)
    }

    /// Changes the weight of an entry, which keeps its position.
    ///
    /// Evicts entries until all fit.
    package mutating func update(_ entry: EvictionEntry, evicted: inout [Int32]) {
        guard self.core.nodes.contains(entry.slot), self.core.nodes[entry.slot].weight != entry.weight else { return }
        self.selector?.change(self.core.nodes[entry.slot].tag, weight: entry.weight, sketch: self.sketch)
        self.core.reweigh(entry, sketch: self.sketch, evicted: &evicted)
    }

    /// Removes an entry.
    package mutating func remove(_ slot: Int32) {
        guard self.core.nodes.contains(slot) else { return }
        self.selector?.change(self.core.nodes[slot].tag, weight: 0, sketch: self.sketch)
        self.core.remove(slot)
    }

    private mutating func count(_ hash: UInt32, weight: Int, isHit: Bool) {
        self.sketch.add(hash)
        guard let isSampled = self.selector?.samples(hash), isSampled else { return }
        if self.selector?.access(hash, weight: weight, isHit: isHit, sketch: self.sketch) == true {
            self.applySelectedShape()
        }
    }

    /// Applies the selected shape, and shares it with other shards.
    private mutating func applySelectedShape() {
        guard let number = self.selector?.number else { return }
        self.take(number)
        self.sharedShape?.write(number)
    }

    /// Applies the shape that another shard has selected.
    private mutating func applySharedShape() {
        guard self.selector == nil, let number = self.sharedShape?.number, number != self.number else { return }
        self.take(number)
    }

    private mutating func take(_ number: Int) {
        self.number = number
        self.core.reshape(ShapeSelector.shapes[number])
    }
}
