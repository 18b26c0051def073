// SPDX-License-Identifier: Apache-2.0

/// The node of an entry in the lists of a policy.
package struct SlotNode: Sendable {
    /// Not in use.
    static let absent: UInt8 = 0
    /// In use, but in no list: never evicted.
    static let pinned: UInt8 = 1
    /// The first number for the lists of a policy.
    static let listed: UInt8 = 2

    /// The neighbour towards the head; -1 for none.
    var previous: Int32 = -1
    /// The neighbour towards the tail; -1 for none.
    var next: Int32 = -1
    var weight = 0
    /// For the policy: a hash, or an epoch.
    var tag: UInt32 = 0
    /// The list that the node is in, or one of the constants above.
    var listID = SlotNode.absent
    /// For the policy: a reference bit, or a number of uses.
    var counter: UInt8 = 0
}

/// A doubly linked list: its ends, number and weight.
struct SlotList: Sendable {
    /// The newest node; -1 for none.
    fileprivate(set) var head: Int32 = -1
    /// The oldest node; -1 for none.
    fileprivate(set) var tail: Int32 = -1
    fileprivate(set) var weight = 0
    fileprivate(set) var count = 0
}

/// The nodes of all lists of a policy, by slot.
///
/// All nodes are in one array as long as the highest slot that was used, so moving an entry never allocates.
struct SlotNodes: Sendable {
    private var nodes: ContiguousArray<SlotNode> = []

    subscript(slot: Int32) -> SlotNode {
        _read { yield self.nodes[Int(slot)] }
        _modify { yield &self.nodes[Int(slot)] }
    }

    /// Whether a slot is in use.
    func contains(_ slot: Int32) -> Bool {
        slot >= 0 && Int(slot) < self.nodes.count && self.nodes[Int(slot)].listID != SlotNode.absent
    }

    /// Adds a pinned node with the weight of an entry.
    ///
    /// The array grows by doubling.
    mutating func open(_ entry: EvictionEntry) {
        precondition(entry.slot >= 0 && !self.contains(entry.slot), "A new entry needs a free slot")
        precondition(entry.weight >= 0, "A weight is 0 or more")
        while Int(entry.slot) >= self.nodes.count { self.nodes.append(SlotNode()) }
        self.nodes[Int(entry.slot)] = SlotNode(weight: entry.weight, listID: SlotNode.pinned)
    }

    /// Removes a node that is in no list.
    mutating func close(_ slot: Int32) { self.nodes[Int(slot)].listID = SlotNode.absent }

    /// Adds a node that is in no list to the head of one.
    mutating func prepend(_ slot: Int32, to list: inout SlotList, at listID: UInt8) {
        let old = list.head
        var nodes = self.nodes.mutableSpan
        nodes[Int(slot)].listID = listID
        nodes[Int(slot)].previous = -1
        nodes[Int(slot)].next = old
        if old >= 0 { nodes[Int(old)].previous = slot } else { list.tail = slot }
        list.head = slot
        list.weight += nodes[Int(slot)].weight
        list.count += 1
    }

    /// Removes a node from its list.
    ///
    /// The node is pinned until it is added to another list or removed.
    mutating func unlink(_ slot: Int32, from list: inout SlotList) {
        var nodes = self.nodes.mutableSpan
        let (previous, next) = (nodes[Int(slot)].previous, nodes[Int(slot)].next)
        if previous >= 0 { nodes[Int(previous)].next = next } else { list.head = next }
        if next >= 0 { nodes[Int(next)].previous = previous } else { list.tail = previous }
        nodes[Int(slot)].listID = SlotNode.pinned
        list.weight -= nodes[Int(slot)].weight
        list.count -= 1
    }

    /// Moves a node to the head of its list.
    mutating func promote(_ slot: Int32, in list: inout SlotList) {
        let head = list.head
        if head == slot { return }
        // A span checks once that the array has one owner, instead of at each write. The node is not the head, so it
        // has a previous one. The weight of the list does not change.
        var nodes = self.nodes.mutableSpan
        let (previous, next) = (nodes[Int(slot)].previous, nodes[Int(slot)].next)
        nodes[Int(previous)].next = next
        if next >= 0 { nodes[Int(next)].previous = previous } else { list.tail = previous }
        nodes[Int(slot)].previous = -1
        nodes[Int(slot)].next = head
        nodes[Int(head)].previous = slot
        list.head = slot
    }

    /// Changes the weight of a node in a list.
    mutating func reweigh(_ slot: Int32, to weight: Int, in list: inout SlotList) {
        list.weight += weight - self.nodes[Int(slot)].weight
        self.nodes[Int(slot)].weight = weight
    }

    /// Appends a list to the tail of another one, in constant time.
    ///
    /// Does not change the `listID` of its nodes.
    mutating func append(_ other: inout SlotList, to list: inout SlotList) {
        guard other.count > 0 else { return }
        if list.tail >= 0 { self.nodes[Int(list.tail)].next = other.head } else { list.head = other.head }
        self.nodes[Int(other.head)].previous = list.tail
        list.tail = other.tail
        list.weight += other.weight
        list.count += other.count
        other = SlotList()
    }

    /// The slots of a list from head to tail, for tests; `nil` if the links or sums are inconsistent.
    func slots(of list: SlotList) -> [Int32]? {
        var found: [Int32] = []
        var (previous, slot, weight) = (Int32(-1), list.head, 0)
        while slot >= 0 {
            let node = self[slot]
            guard node.previous == previous, node.listID >= SlotNode.listed, found.count < list.count else {
                return nil
            }
            found.append(slot)
            weight += node.weight
            (previous, slot) = (slot, node.next)
        }
        return previous == list.tail && weight == list.weight && found.count == list.count ? found : nil
    }
}
