// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A fast LRU cache with one lock: the links of its list are indices into an array, so that a read allocates no memory
/// and counts no references.
///
/// Keys and values are numbers.
package final class FlatLRU: BenchedMemory {
    private struct Node {
        var key: Int
        var value: Int
        /// The neighbours that were used later and earlier.
        ///
        /// They form a ring through the node 0, which is not an entry.
        var later: Int32
        var earlier: Int32
    }

    private struct State {
        var slots: [Int: Int32] = [:]
        var nodes: ContiguousArray<Node> = [Node(key: 0, value: 0, later: 0, earlier: 0)]
        let capacity: Int

        init(capacity: Int) {
            self.capacity = capacity
            self.slots.reserveCapacity(capacity + 1)
            self.nodes.reserveCapacity(capacity + 1)
        }

        mutating func cached(_ key: Int) -> Int? {
            guard let slot = self.slots[key] else { return nil }
            self.unlink(slot)
            self.link(slot)
            return self.nodes[Int(slot)].value
        }

        mutating func put(_ value: Int, for key: Int) {
            if let slot = self.slots[key] {
                self.nodes[Int(slot)].value = value
                self.unlink(slot)
                return self.link(slot)
            }
            let node = Node(key: key, value: value, later: 0, earlier: 0)
            let slot: Int32
            if self.nodes.count <= self.capacity {
                slot = Int32(self.nodes.count)
                self.nodes.append(node)
            } else {
                slot = self.nodes[0].later
                self.unlink(slot)
                self.slots[self.nodes[Int(slot)].key] = nil
                self.nodes[Int(slot)] = node
            }
            self.slots[key] = slot
            self.link(slot)
        }

        /// Moves a node to the front.
        private mutating func link(_ slot: Int32) {
            let first = self.nodes[0].earlier
            self.nodes[Int(slot)].later = 0
            self.nodes[Int(slot)].earlier = first
            self.nodes[Int(first)].later = slot
            self.nodes[0].earlier = slot
        }

        private mutating func unlink(_ slot: Int32) {
            let (later, earlier) = (self.nodes[Int(slot)].later, self.nodes[Int(slot)].earlier)
            self.nodes[Int(later)].earlier = earlier
            self.nodes[Int(earlier)].later = later
        }
    }

    private let state: Mutex<State>

    package init(capacity: Int) { self.state = Mutex(State(capacity: capacity)) }

    package func cached(_ key: Int) -> Int? { self.state.withLock { $0.cached(key) } }

    package func put(_ value: Int, for key: Int) { self.state.withLock { $0.put(value, for: key) } }
}
