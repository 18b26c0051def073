// SPDX-License-Identifier: Apache-2.0

/// The queues of `TinyLFUPolicy` and of its models: a window, a main queue, and a ghost table.
///
/// - New entries go to the window, an LRU list.
/// - An entry that leaves the full window is a candidate for the main queue. It replaces the next victim there if the
///   sketch has counted it at least two times more. TinyLFU requires a lead of one. However, the candidate has been
///   counted for its current access, and the victim not yet for its next one, so in a loop each candidate would replace
///   the entry that is needed next.
/// - The hash of a rejected candidate goes to the ghost table. If the key comes back soon, it goes to the main queue at
///   once, as in S3-FIFO (SOSP 2023) and 2Q (VLDB 1994). Formerly popular entries can then not keep out new ones.
/// - The main queue is a CLOCK with two bits: a hit increments a counter, and each count gives the entry another round.
struct TinyLFUCore: Sendable {
    /// How the capacity is divided, and which entries the main queue admits.
    struct Shape: Sendable, Equatable {
        /// The fraction of the capacity that the window has.
        var window: Double
        /// Whether a candidate that comes back goes to the main queue at once.
        ///
        /// Wrong for loops a little longer than the cache.
        var readmits: Bool
    }

    static let window = SlotNode.listed
    static let main = SlotNode.listed + 1
    private static let countLimit: UInt8 = 3
    /// The maximum number of entries that one eviction passes.
    private static let searchLimit = 128
    /// The number of candidates that a victim may beat before another entry becomes the victim.
    private static let winLimit = 64
    /// The maximum number of entries that one call moves after the window has shrunk.
    private static let moveLimit = 8
    /// A candidate with this frequency is admitted once in 128 rejections.
    ///
    /// Otherwise, keys that collide with the victims in the sketch could keep all others out (Caffeine's protection
    /// against hash flooding).
    private static let warm = 6

    private(set) var capacity: Int
    private(set) var shape: Shape
    private(set) var nodes = SlotNodes()
    private(set) var windowList = SlotList()
    private(set) var mainList = SlotList()
    private var windowCapacity: Int
    private var ghost = GhostTable()
    private var random: UInt64
    /// The number of candidates that the next victim has beaten.
    private var wins = 0

    init(capacity: Int, shape: Shape, seed: UInt64) {
        self.capacity = capacity
        self.shape = shape
        self.windowCapacity = Self.windowCapacity(capacity, shape: shape)
        self.random = seed | 1
    }

    static func windowCapacity(_ capacity: Int, shape: Shape) -> Int {
        max(1, min(capacity, Int(Double(capacity) * shape.window)))
    }

    var weight: Int { self.windowList.weight + self.mainList.weight }
    var count: Int { self.windowList.count + self.mainList.count }
    private var ghostSpan: Int { self.mainList.count + self.mainList.count / 2 }

    mutating func insert(
        _ entry: EvictionEntry,
        hash: UInt32,
        sketch: FrequencySketch,
        evicted: inout [Int32]
    ) {
        guard entry.weight <= self.capacity else {
            evicted.append(entry.slot)
            return
        }
        self.nodes.open(entry)
        self.nodes[entry.slot].tag = hash
        guard entry.weight > 0 else { return }
        if self.shape.readmits, self.ghost.take(hash, span: self.ghostSpan) {
            while self.weight > self.capacity - entry.weight { self.evictOne(sketch, evicted: &evicted) }
            self.nodes.prepend(entry.slot, to: &self.mainList, at: Self.main)
        } else {
            self.nodes.prepend(entry.slot, to: &self.windowList, at: Self.window)
            self.settle(sketch, evicted: &evicted)
        }
    }

    mutating func hit(_ slot: Int32) {
        switch self.nodes[slot].listID {
        case Self.window: self.nodes.promote(slot, in: &self.windowList)
        case Self.main: if self.nodes[slot].counter < Self.countLimit { self.nodes[slot].counter += 1 }
        default: break
        }
    }

    /// Changes the weight of an entry, which keeps its position.
    mutating func reweigh(_ entry: EvictionEntry, sketch: FrequencySketch, evicted: inout [Int32]) {
        let listID = self.nodes[entry.slot].listID
        if entry.weight > self.capacity {
            self.remove(entry.slot)
            evicted.append(entry.slot)
        } else if entry.weight > 0, listID == Self.window {
            self.nodes.reweigh(entry.slot, to: entry.weight, in: &self.windowList)
        } else if entry.weight > 0, listID == Self.main {
            self.nodes.reweigh(entry.slot, to: entry.weight, in: &self.mainList)
        } else if entry.weight > 0 || listID != SlotNode.pinned {
            let hash = self.nodes[entry.slot].tag
            self.remove(entry.slot)
            self.insert(entry, hash: hash, sketch: sketch, evicted: &evicted)
        }
        self.settle(sketch, evicted: &evicted)
    }

    mutating func remove(_ slot: Int32) {
        self.unlink(slot)
        self.nodes.close(slot)
    }

    /// Changes the shape.
    ///
    /// Entries move with the next calls.
    mutating func reshape(_ shape: Shape) {
        self.shape = shape
        self.windowCapacity = Self.windowCapacity(self.capacity, shape: shape)
    }

    /// Changes the capacity of a model.
    mutating func resize(to capacity: Int, sketch: FrequencySketch, evicted: inout [Int32]) {
        self.capacity = capacity
        self.windowCapacity = Self.windowCapacity(capacity, shape: self.shape)
        self.settle(sketch, evicted: &evicted)
    }

    /// Moves entries from the window to the main queue while it has room, and then evicts entries until all fit.
    private mutating func settle(_ sketch: FrequencySketch, evicted: inout [Int32]) {
        var moves = 0
        while self.windowList.weight > self.windowCapacity, moves < Self.moveLimit {
            let slot = self.windowList.tail
            guard self.mainList.weight + self.nodes[slot].weight <= self.capacity - self.windowCapacity else { break }
            self.moveToMain(slot)
            moves += 1
        }
        while self.weight > self.capacity { self.evictOne(sketch, evicted: &evicted) }
    }

    /// Evicts an entry, or admits a candidate to the main queue in its place.
    ///
    /// The only entry of the window is never a candidate, so the newest entry stays until the next one comes, even if
    /// it is heavier than the window.
    private mutating func evictOne(_ sketch: FrequencySketch, evicted: inout [Int32]) {
        let victim = self.victim()
        let isMainOver = self.mainList.weight > self.capacity - self.windowCapacity
        guard victim < 0 || !(isMainOver || self.windowList.count <= 1) else {
            self.evict(victim, evicted: &evicted)
            return
        }
        let candidate = self.windowList.tail
        if victim >= 0, self.admits(self.nodes[candidate].tag, over: self.nodes[victim].tag, sketch: sketch) {
            self.wins = 0
            self.evict(victim, evicted: &evicted)
            self.moveToMain(candidate)
        } else {
            if victim >= 0 { self.countWin(victim) }
            if self.shape.readmits { self.ghost.add(self.nodes[candidate].tag, span: self.ghostSpan) }
            self.evict(candidate, evicted: &evicted)
        }
    }

    private mutating func admits(_ candidate: UInt32, over victim: UInt32, sketch: FrequencySketch) -> Bool {
        let candidate = sketch.frequency(of: candidate)
        if candidate > sketch.frequency(of: victim) + 1 { return true }
        guard candidate >= Self.warm else { return false }
        self.random ^= self.random << 13
        self.random ^= self.random >> 7
        self.random ^= self.random << 17
        return self.random >> 57 == 0
    }

    /// The next victim of the main queue; -1 if it is empty.
    private mutating func victim() -> Int32 {
        var slot = self.mainList.tail
        var rounds = 0
        while slot >= 0, self.nodes[slot].counter > 0, rounds < Self.searchLimit {
            self.nodes[slot].counter -= 1
            self.nodes.promote(slot, in: &self.mainList)
            slot = self.mainList.tail
            rounds += 1
        }
        return slot
    }

    /// Records that a victim has beaten a candidate.
    ///
    /// After many wins it gets another round; otherwise a victim that collides with popular keys in the sketch would
    /// protect all entries behind it.
    private mutating func countWin(_ victim: Int32) {
        self.wins += 1
        guard self.wins >= Self.winLimit else { return }
        self.wins = 0
        self.nodes.promote(victim, in: &self.mainList)
    }

    private mutating func moveToMain(_ slot: Int32) {
        self.nodes.unlink(slot, from: &self.windowList)
        self.nodes[slot].counter = 0
        self.nodes.prepend(slot, to: &self.mainList, at: Self.main)
    }

    private mutating func evict(_ slot: Int32, evicted: inout [Int32]) {
        self.remove(slot)
        evicted.append(slot)
    }

    private mutating func unlink(_ slot: Int32) {
        switch self.nodes[slot].listID {
        case Self.window: self.nodes.unlink(slot, from: &self.windowList)
        case Self.main: self.nodes.unlink(slot, from: &self.mainList)
        default: break
        }
    }
}
