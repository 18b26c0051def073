// SPDX-License-Identifier: Apache-2.0

import DequeModule

/// Waiting tasks in the order of their arrival, any of which can leave in constant time.
package struct WaiterQueue: Sendable {
    /// The place of a waiter, with which it can leave once.
    package struct Ticket: Sendable {
        fileprivate let number: Int
    }

    /// `nil` where a waiter has left, but never at the front.
    private var places: Deque<Wakeup?> = []
    /// The number of the ticket at the front.
    private var front = 0

    /// Creates an empty queue.
    package init() {}

    /// Whether nobody waits.
    package var isEmpty: Bool { self.places.isEmpty }

    /// The waiter whose turn is next.
    package var first: Wakeup? { self.places.first ?? nil }

    /// Adds a waiter at the end.
    package mutating func append(_ waiter: Wakeup) -> Ticket {
        self.places.append(waiter)
        return Ticket(number: self.front + self.places.count - 1)
    }

    /// Takes the waiter whose turn is next.
    package mutating func popFirst() -> Wakeup? {
        defer { self.remove(Ticket(number: self.front)) }
        return self.first
    }

    /// Takes the next waiters, up to a number.
    package mutating func popFirst(_ count: Int) -> [Wakeup] {
        var waiters: [Wakeup] = []
        while waiters.count < count, let next = self.popFirst() { waiters.append(next) }
        return waiters
    }

    /// Removes a waiter.
    ///
    /// - Returns: Whether it was still in the queue.
    @discardableResult
    package mutating func remove(_ ticket: Ticket) -> Bool {
        let index = ticket.number - self.front
        guard self.places.indices.contains(index), self.places[index].take() != nil else { return false }
        while case .some(nil) = self.places.first {
            self.places.removeFirst()
            self.front += 1
        }
        return true
    }
}
