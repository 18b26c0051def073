// SPDX-License-Identifier: Apache-2.0

/// A request that waits in a ``LockTable``.
struct Wait: Sendable {
    var request: LockRequest
    let since: Timestamp
    var until: Timestamp
    let sortKey: LockQueue.SortKey
}

/// The requests that wait for one resource, in the order in which they are granted.
///
/// Requests are found by id, and their positions by binary search, so that joining and leaving a long queue is fast.
/// Most locks have no waiting requests; an empty queue has no lists to copy.
struct LockQueue: Sendable {
    /// The key by which the queue is sorted: the arrival time minus the head start of the priority, then the number of
    /// the arrival.
    struct SortKey: Sendable, Comparable {
        let rank: Int64
        let number: Int
        let id: RequestID

        static func < (left: SortKey, right: SortKey) -> Bool { (left.rank, left.number) < (right.rank, right.number) }
    }

    /// The time at which a request leaves the queue.
    private struct Limit: Sendable, Comparable {
        let time: Timestamp
        let sortKey: SortKey

        init(_ wait: Wait) { (self.time, self.sortKey) = (wait.until, wait.sortKey) }

        static func < (left: Limit, right: Limit) -> Bool { (left.time, left.sortKey) < (right.time, right.sortKey) }
    }

    private struct Lists: Sendable {
        var waits: [RequestID: Wait] = [:]
        var order = SortedList<SortKey>()
        /// The sort keys of fair requests, which other requests cannot overtake.
        var fairOrder = SortedList<SortKey>()
        var limits = SortedList<Limit>()
        var arrivals = 0

        func wait(at sortKey: SortKey?) -> Wait? { sortKey.flatMap { self.waits[$0.id] } }

        mutating func insert(_ wait: Wait) {
            self.arrivals += 1
            self.waits[wait.request.id] = wait
            self.order.insert(wait.sortKey)
            self.limits.insert(Limit(wait))
            if wait.request.fairness == .fair { self.fairOrder.insert(wait.sortKey) }
        }

        mutating func remove(_ id: RequestID) -> Wait? {
            guard let wait = self.waits.removeValue(forKey: id) else { return nil }
            self.order.remove(wait.sortKey)
            self.limits.remove(Limit(wait))
            self.fairOrder.remove(wait.sortKey)
            return wait
        }
    }

    /// The lists of the queue; `nil` while no request waits.
    private var lists: Lists?

    var count: Int { self.lists?.waits.count ?? 0 }
    var isEmpty: Bool { self.lists == nil }
    /// The first request.
    var first: Wait? { self.lists?.wait(at: self.lists?.order.first) }
    /// The second request.
    var second: Wait? { self.lists?.wait(at: self.lists?.order.prefix(2).dropFirst().first) }
    /// All requests in order.
    var all: [Wait] { (self.lists?.order.all ?? []).compactMap { self.lists?.waits[$0.id] } }

    subscript(id: RequestID) -> Wait? { self.lists?.waits[id] }

    /// Returns the sort key that a new request would get: after all requests of the same rank.
    func sortKey(for request: LockRequest, at now: Timestamp) -> SortKey {
        let rank = now.nanoseconds - request.headStart.nanoseconds
        return SortKey(rank: rank, number: self.lists?.arrivals ?? 0, id: request.id)
    }

    /// Returns the number of requests before a sort key.
    func position(of sortKey: SortKey) -> Int { self.lists?.order.position(of: sortKey) ?? 0 }

    /// Returns whether a fair request waits before a sort key.
    func hasFairWait(before sortKey: SortKey) -> Bool { self.lists?.fairOrder.first.map { $0 < sortKey } ?? false }

    mutating func insert(_ wait: Wait) {
        if self.lists == nil { self.lists = Lists() }
        self.lists?.insert(wait)
    }

    @discardableResult
    mutating func remove(_ id: RequestID) -> Wait? {
        let wait = self.lists?.remove(id)
        if self.lists?.waits.isEmpty == true { self.lists = nil }
        return wait
    }

    /// Changes the time at which a request leaves the queue.
    mutating func limit(_ id: RequestID, to time: Timestamp) {
        guard var wait = self.lists?.waits[id], wait.until != time else { return }
        self.lists?.limits.remove(Limit(wait))
        wait.until = time
        self.lists?.limits.insert(Limit(wait))
        self.lists?.waits[id] = wait
    }

    /// Takes over how many requests wait in the process of a request that was sent again.
    mutating func recount(_ request: LockRequest) {
        self.lists?.waits[request.id]?.request.waitersInProcess = request.waitersInProcess
    }

    /// Removes and returns a request whose wait limit has been reached, if there is one.
    mutating func removeEnded(at now: Timestamp) -> Wait? {
        guard let limit = self.lists?.limits.first, limit.time <= now else { return nil }
        return self.remove(limit.sortKey.id)
    }
}
