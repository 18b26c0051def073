// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A buffer for signals that arrive before their request or lease is registered.
///
/// The type is a pure value without side effects. A request is registered as waiting only after the store has queued
/// it, and a lease only after the reply has arrived. This keeps the registration out of the path for free locks, but a
/// signal on another thread can arrive first. If the buffer overflows, the request asks the store once more; no lock is
/// lost.
struct EarlySignals<News: Sendable>: Sendable {
    /// The largest number of buffered signals.
    private let capacity: Int
    private var ring: [(id: RequestID, news: News)] = []
    private var next = 0

    init(capacity: Int) { self.capacity = capacity }

    /// Adds a signal and removes the oldest one if the buffer is full.
    mutating func insert(_ news: News, for id: RequestID) {
        if self.ring.count < self.capacity {
            self.ring.append((id, news))
        } else {
            self.ring[self.next] = (id, news)
            self.next = (self.next + 1) % self.capacity
        }
    }

    /// Removes and returns the newest signal for a request.
    ///
    /// - Parameter id: The id of the request.
    /// - Returns: The content of the signal, or `nil` when there is none.
    mutating func take(_ id: RequestID) -> News? {
        guard !self.ring.isEmpty, let index = self.ring.lastIndex(where: { $0.id == id }) else { return nil }
        self.ring.swapAt(index, self.ring.count - 1)
        let news = self.ring.removeLast().news
        if self.next >= self.ring.count { self.next = 0 }
        return news
    }
}
