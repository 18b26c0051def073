// SPDX-License-Identifier: Apache-2.0

/// A binary heap of slots with an index by slot.
///
/// The lowest priority is first, and among equals the one that was added first.
struct SlotHeap<Priority: Comparable & Sendable>: Sendable {
    private struct Item: Sendable {
        var priority: Priority
        var order: UInt64
        var slot: Int32

        static func < (left: Item, right: Item) -> Bool {
            left.priority == right.priority ? left.order < right.order : left.priority < right.priority
        }
    }

    private var items: ContiguousArray<Item> = []
    /// The position of each slot in the heap; -1 for none.
    private var positions: ContiguousArray<Int32> = []
    private var order: UInt64 = 0

    /// The slot with the lowest priority.
    var first: Int32? { self.items.first?.slot }
    /// The lowest priority.
    var firstPriority: Priority? { self.items.first?.priority }

    func contains(_ slot: Int32) -> Bool {
        slot >= 0 && Int(slot) < self.positions.count && self.positions[Int(slot)] >= 0
    }

    /// Adds a slot, or changes its priority.
    mutating func set(_ slot: Int32, to priority: Priority) {
        self.order += 1
        let item = Item(priority: priority, order: self.order, slot: slot)
        while Int(slot) >= self.positions.count { self.positions.append(-1) }
        var position = Int(self.positions[Int(slot)])
        if position < 0 {
            position = self.items.count
            self.items.append(item)
        }
        self.settle(item, at: position)
    }

    /// Removes a slot.
    mutating func remove(_ slot: Int32) {
        guard self.contains(slot) else { return }
        let position = Int(self.positions[Int(slot)])
        self.positions[Int(slot)] = -1
        guard let last = self.items.popLast(), last.slot != slot else { return }
        self.settle(last, at: position)
    }

    /// Moves an item from a free position to where it belongs.
    private mutating func settle(_ item: Item, at start: Int) {
        var position = start
        while position > 0, item < self.items[(position - 1) / 2] {
            self.put(self.items[(position - 1) / 2], at: position)
            position = (position - 1) / 2
        }
        while true {
            var child = 2 * position + 1
            guard child < self.items.count else { break }
            if child + 1 < self.items.count, self.items[child + 1] < self.items[child] { child += 1 }
            guard self.items[child] < item else { break }
            self.put(self.items[child], at: position)
            position = child
        }
        self.put(item, at: position)
    }

    private mutating func put(_ item: Item, at position: Int) {
        self.items[position] = item
        self.positions[Int(item.slot)] = Int32(position)
    }
}
