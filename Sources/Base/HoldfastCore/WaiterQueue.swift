// SPDX-License-Identifier: Apache-2.0

import DequeModule

/// Waiting tasks in the order of their arrival, any of which can leave in constant time.
package struct WaiterQueue<Waiter: Sendable>: Sendable {
    /// The position of a waiter, with which it can leave once.
    package struct Ticket: Sendable {
        fileprivate let number: Int
    }

    /// `nil` where a waiter has left, but never at the front.
    private var positions: Deque<Waiter?> = []
    /// The number of the ticket at the front.
    private var front = 0

    /// Creates an empty queue.
    package init() {}

    /// Whether nobody waits.
    package var isEmpty: Bool { self.positions.isEmpty }

    /// The waiter whose turn is next.
    package var first: Waiter? { self.positions.first ?? nil }

    /// Adds a waiter at the end.
    package mutating func append(_ waiter: Waiter) -> Ticket {
        self.positions.append(waiter)
        return Ticket(number: self.front + self.positions.count - 1)
    }

    /// Takes the waiter whose turn is next.
    package mutating func popFirst() -> Waiter? {
        self.remove(Ticket(number: self.front))
    }

    /// Takes the next waiters, up to a number.
    package mutating func popFirst(_ count: Int) -> [Waiter] {
        var waiters: [Waiter] = []
        while waiters.count < count, let next = self.popFirst() { waiters.append(next) }
        return waiters
    }

    /// Removes a waiter, and returns it if it was still in the queue.
    @discardableResult
    package mutating func remove(_ ticket: Ticket) -> Waiter? {
        let index = ticket.number - self.front
        guard self.positions.indices.contains(index), let waiter = self.positions[index].take() else { return nil }
        while case .some(nil) = self.positions.first {
            self.positions.removeFirst()
            self.front += 1
        }
        return waiter
    }
}
