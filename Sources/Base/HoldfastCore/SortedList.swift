// SPDX-License-Identifier: Apache-2.0

import DequeModule

/// A list of values in ascending order with binary search.
///
/// Most values of a lock table are added at the end and removed at one of the ends, where no other elements have to
/// move.
package struct SortedList<Element: Comparable & Sendable>: Sendable {
    private var elements: Deque<Element> = []

    /// Creates an empty list.
    package init() {}

    /// The number of values.
    package var count: Int { self.elements.count }

    /// The smallest value.
    package var first: Element? { self.elements.first }

    /// The largest value.
    package var last: Element? { self.elements.last }

    /// Returns the smallest values in ascending order.
    package func prefix(_ count: Int) -> [Element] { Array(self.elements.prefix(count)) }

    /// All values in ascending order.
    package var all: [Element] { Array(self.elements) }

    /// Returns the number of values that are smaller than the given one, which need not be in the list.
    package func position(of element: Element) -> Int {
        // Most new values are greater than all others.
        if let last = self.elements.last, last < element { return self.elements.count }
        var (low, high) = (0, self.elements.count)
        while low < high {
            let middle = (low + high) / 2
            if self.elements[middle] < element { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Inserts a value at its position.
    package mutating func insert(_ element: Element) { self.elements.insert(element, at: self.position(of: element)) }

    /// Removes a value if it is in the list.
    package mutating func remove(_ element: Element) {
        let position = self.position(of: element)
        if position < self.elements.count, self.elements[position] == element { self.elements.remove(at: position) }
    }
}
