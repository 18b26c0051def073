// SPDX-License-Identifier: Apache-2.0

/// A grant in a ``LockTable``.
struct Hold: Sendable {
    /// An upgrade that waits for other holders.
    struct Upgrade: Sendable {
        let since: Timestamp
        let holding: [String]
    }

    var request: LockRequest
    var mode: LockMode
    var token: FencingToken
    let since: Timestamp
    var expires: Timestamp
    var isAccepted: Bool
    var revokeRequested = false
    var upgrade: Upgrade?
}

/// The holders of one resource.
///
/// Most locks have one holder, so up to ``maximumUnindexed`` holders are kept in an array and searched linearly. A
/// larger number of holders is indexed, so that the time of a command does not depend on their number.
struct LockHolders: Sendable {
    /// The largest number of holders that are searched linearly.
    private static let maximumUnindexed = 8

    /// The holders while there are few of them; empty while there is an index.
    private var unindexed: [Hold] = []
    /// The index, which exists from the time at which there were many holders until the last of them leaves.
    private var indexed: HolderIndex?
    private var modes = ModeCount()
    /// The holder that waits for an upgrade.
    ///
    /// There is at most one, because only one holder can be in update mode.
    private(set) var upgrading: RequestID?

    var count: Int { self.modes.total }
    var isEmpty: Bool { self.modes.total == 0 }
    /// The end of the first lease to expire.
    var firstEnd: Timestamp? { self.indexed?.firstEnd ?? self.unindexed.lazy.map(\.expires).min() }
    /// All holds in the order of their fencing tokens.
    var all: [Hold] { (self.indexed?.all ?? self.unindexed).sorted { $0.token < $1.token } }

    subscript(id: RequestID) -> Hold? {
        if let indexed = self.indexed { return indexed[id] }
        return self.unindexed.first { $0.request.id == id }
    }

    /// Returns whether a mode is compatible with those of all holders.
    func admit(_ mode: LockMode) -> Bool { self.modes.admit(mode) }

    /// Returns the holds whose leases end first, in the order of their fencing tokens.
    func soonestToEnd(limit: Int) -> [Hold] {
        (self.indexed?.soonestToEnd(limit: limit) ?? self.unindexed).sorted { $0.token < $1.token }
    }

    mutating func insert(_ hold: consuming Hold) {
        self.count(hold, by: 1)
        if self.indexed == nil, self.unindexed.count < Self.maximumUnindexed {
            self.unindexed.append(hold)
            return
        }
        if self.indexed == nil {
            self.indexed = HolderIndex(self.unindexed)
            self.unindexed = []
        }
        self.indexed?.insert(hold)
    }

    /// Removes and returns a hold, for example to change it.
    mutating func take(_ id: RequestID) -> Hold? {
        guard let hold = self[id] else { return nil }
        self.remove(id)
        return hold
    }

    /// Removes a hold.
    ///
    /// The hold is not returned, because it is large and most callers only release a lock.
    ///
    /// - Returns: Whether the hold existed.
    @discardableResult
    mutating func remove(_ id: RequestID) -> Bool {
        if self.indexed != nil {
            guard let hold = self.indexed?.remove(id) else { return false }
            self.count(hold, by: -1)
            if self.isEmpty { self.indexed = nil }
            return true
        }
        guard let index = self.unindexed.firstIndex(where: { $0.request.id == id }) else { return false }
        self.count(self.unindexed[index], by: -1)
        self.unindexed.remove(at: index)
        return true
    }

    /// The parts of a hold that the reply to a renewal needs.
    struct Renewed {
        let token: FencingToken
        let revokeRequested: Bool
    }

    /// Sets the end of a hold's lease, and marks the hold as claimed.
    ///
    /// - Returns: The state of the hold, or `nil` when it does not exist.
    mutating func renew(_ id: RequestID, until end: Timestamp) -> Renewed? {
        if self.indexed != nil {
            guard var hold = self.indexed?.remove(id) else { return nil }
            (hold.isAccepted, hold.expires) = (true, end)
            self.indexed?.insert(hold)
            return Renewed(token: hold.token, revokeRequested: hold.revokeRequested)
        }
        guard let index = self.unindexed.firstIndex(where: { $0.request.id == id }) else { return nil }
        self.unindexed[index].isAccepted = true
        self.unindexed[index].expires = end
        return Renewed(token: self.unindexed[index].token, revokeRequested: self.unindexed[index].revokeRequested)
    }

    /// Removes and returns a hold whose lease has expired, if there is one.
    mutating func takeEnded(at now: Timestamp) -> Hold? {
        let ended =
            if let indexed = self.indexed { indexed.firstToEnd(at: now) } else {
                self.unindexed.firstIndex { $0.expires <= now }.map { self.unindexed[$0].request.id }
            }
        return ended.flatMap { self.take($0) }
    }

    private mutating func count(_ hold: borrowing Hold, by step: Int) {
        self.modes.add(hold.mode, count: step)
        if hold.upgrade != nil { self.upgrading = step > 0 ? hold.request.id : nil }
    }
}

/// An index of holds by id and by the end of their leases.
private struct HolderIndex: Sendable {
    /// The end of a hold's lease.
    ///
    /// Equal times are ordered by fencing token.
    private struct End: Sendable, Comparable {
        let time: Timestamp
        let token: FencingToken
        let id: RequestID

        init(_ hold: Hold) { (self.time, self.token, self.id) = (hold.expires, hold.token, hold.request.id) }

        static func < (left: End, right: End) -> Bool { (left.time, left.token) < (right.time, right.token) }
    }

    private var holds: [RequestID: Hold] = [:]
    private var ends = SortedList<End>()

    init(_ holds: [Hold]) {
        for hold in holds { self.insert(hold) }
    }

    var all: [Hold] { Array(self.holds.values) }
    var firstEnd: Timestamp? { self.ends.first?.time }

    subscript(id: RequestID) -> Hold? { self.holds[id] }

    func soonestToEnd(limit: Int) -> [Hold] { self.ends.prefix(limit).compactMap { self.holds[$0.id] } }

    func firstToEnd(at now: Timestamp) -> RequestID? {
        self.ends.first.flatMap { $0.time <= now ? $0.id : nil }
    }

    mutating func insert(_ hold: Hold) {
        self.holds[hold.request.id] = hold
        self.ends.insert(End(hold))
    }

    mutating func remove(_ id: RequestID) -> Hold? {
        guard let hold = self.holds.removeValue(forKey: id) else { return nil }
        self.ends.remove(End(hold))
        return hold
    }
}
