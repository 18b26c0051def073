// SPDX-License-Identifier: Apache-2.0

/// A request that waits in a ``LockTable``.
struct Wait: Sendable {
    let request: LockRequest
    let since: Timestamp
    var until: Timestamp
    let place: LockQueue.Place
}

/// The requests that wait for one resource, in the order in which they are granted.
///
/// Requests are found by id, and places by binary search, so that joining and leaving a long queue is fast. Most locks
/// have no waiting requests; an empty queue has no lists to copy.
struct LockQueue: Sendable {
    /// A place in the queue: the arrival time minus the head start of the priority, then the number of the arrival.
    struct Place: Sendable, Comparable {
        let rank: Int64
        let number: Int
        let id: RequestID

        static func < (left: Place, right: Place) -> Bool { (left.rank, left.number) < (right.rank, right.number) }
    }

    /// The time at which a request leaves the queue.
    private struct Limit: Sendable, Comparable {
        let time: Timestamp
        let place: Place

        init(_ wait: Wait) { (self.time, self.place) = (wait.until, wait.place) }

        static func < (left: Limit, right: Limit) -> Bool { (left.time, left.place) < (right.time, right.place) }
    }

    private struct Lists: Sendable {
        var waits: [RequestID: Wait] = [:]
        var places = SortedList<Place>()
        /// The places of fair requests, which other requests cannot overtake.
        var fairPlaces = SortedList<Place>()
        var limits = SortedList<Limit>()
        var arrivals = 0

        func wait(at place: Place?) -> Wait? { place.flatMap { self.waits[$0.id] } }

        mutating func insert(_ wait: Wait) {
            self.arrivals += 1
            self.waits[wait.request.id] = wait
            self.places.insert(wait.place)
            self.limits.insert(Limit(wait))
            if wait.request.fairness == .fair { self.fairPlaces.insert(wait.place) }
        }

        mutating func remove(_ id: RequestID) -> Wait? {
            guard let wait = self.waits.removeValue(forKey: id) else { return nil }
            self.places.remove(wait.place)
            self.limits.remove(Limit(wait))
            self.fairPlaces.remove(wait.place)
            return wait
        }
    }

    /// The lists of the queue; `nil` while no request waits.
    private var lists: Lists?

    var count: Int { self.lists?.waits.count ?? 0 }
    var isEmpty: Bool { self.lists == nil }
    /// The first request.
    var first: Wait? { self.lists?.wait(at: self.lists?.places.first) }
    /// The second request.
    var second: Wait? { self.lists?.wait(at: self.lists?.places.prefix(2).dropFirst().first) }
    /// All requests in order.
    var all: [Wait] { (self.lists?.places.all ?? []).compactMap { self.lists?.waits[$0.id] } }

    subscript(id: RequestID) -> Wait? { self.lists?.waits[id] }

    /// Returns the place that a new request would get: after all requests of the same rank.
    func place(for request: LockRequest, at now: Timestamp) -> Place {
        let rank = now.nanoseconds - Limits.priorityHeadStart.nanoseconds * Int64(request.priority)
        return Place(rank: rank, number: self.lists?.arrivals ?? 0, id: request.id)
    }

    /// Returns the number of requests before a place.
    func position(of place: Place) -> Int { self.lists?.places.position(of: place) ?? 0 }

    /// Returns whether a fair request waits before a place.
    func hasFairWait(before place: Place) -> Bool { self.lists?.fairPlaces.first.map { $0 < place } ?? false }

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

    /// Removes and returns a request whose wait limit has been reached, if there is one.
    mutating func removeEnded(at now: Timestamp) -> Wait? {
        guard let limit = self.lists?.limits.first, limit.time <= now else { return nil }
        return self.remove(limit.place.id)
    }
}
