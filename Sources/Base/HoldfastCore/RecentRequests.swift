// SPDX-License-Identifier: Apache-2.0

/// The most recent requests that have ended.
package typealias RecentRequests = Recent<RequestID>

/// The most recent values of a sequence, in a ring buffer of fixed size.
package struct Recent<Element: Hashable & Sendable>: Sendable {
    private var ring: [Element] = []
    private var members: Set<Element> = []
    private var next = 0
    private let capacity: Int

    /// Creates an empty ring buffer.
    package init(capacity: Int) { self.capacity = capacity }

    /// Returns whether a value is among the most recent ones.
    package func contains(_ value: Element) -> Bool { self.members.contains(value) }

    /// Adds a value and removes the oldest one if the buffer is full.
    package mutating func insert(_ value: Element) {
        guard self.members.insert(value).inserted else { return }
        if self.ring.count < self.capacity {
            self.ring.append(value)
        } else {
            self.members.remove(self.ring[self.next])
            self.ring[self.next] = value
            self.next = (self.next + 1) % self.capacity
        }
    }
}
