// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The holders and waiters that one lock has in this process, and what the store last said about it.
///
/// The type is a pure value without side effects. ``advance(at:into:isKept:)`` has to follow each change.
struct LocalLock: Sendable {
    typealias Instant = LeaseInstant

    /// A time in which the store has answered no request for the lock.
    struct Outage: Sendable {
        let since: Instant
        var error: LockError
        /// Whether the unsent requests were woken to look at it.
        fileprivate var isAnnounced = false
    }

    private struct Hold {
        /// The id in the store, which differs from that in this queue after a restart.
        let grant: RequestID
        var mode: LockMode
        let since: Instant
    }

    private(set) var outage: Outage?
    /// The holders that the store has last named.
    private var blockers: [Holder] = []
    /// When the lock was last known to be in use.
    private var seenAt: Instant?
    private let createdAt: Instant
    private var answeredAt: Instant?
    private let rules: LocalWaitQueue.Rules
    private var holds: [RequestID: Hold] = [:]
    private var heldModes = ModeCount()
    private var pace = HoldPace()
    private var lanes: [WaitLane] = []
    /// Those who wait for the end of ``isJoining`` before they tell the store that they have left.
    private var leavers: [RequestID] = []

    init(rules: LocalWaitQueue.Rules, at now: Instant) {
        self.rules = rules
        self.createdAt = now
    }

    var isIdle: Bool { self.holds.isEmpty && self.lanes.isEmpty }
    var hasUnsentRepresentatives: Bool { self.lanes.contains { $0.hasUnsentRepresentatives } }
    /// The value for `LockRequest.waitersInProcess`.
    var waitersInProcess: Int? {
        let count = self.lanes.reduce(0) { $0 + $1.count }
        // A store may list only a part of a long queue.
        return self.unsentCount > 0 || count > WaitLane.window ? count : nil
    }
    /// The ids of some holders in the store.
    var grants: [RequestID] { self.holds.values.prefix(Limits.maximumBlockers).map(\.grant) }

    private var isInUse: Bool { !self.holds.isEmpty || self.lanes.contains { $0.hasQueued } }
    private var unsentCount: Int { self.lanes.reduce(0) { $0 + $1.count - $1.sentCount } }
    private var isJoining: Bool { self.outage == nil && self.lanes.contains { $0.isJoining } }

    func blockers(at now: Instant) -> [Holder] {
        self.blockers.map { $0.aged(by: (self.seenAt ?? now).duration(to: now)) }
    }

    /// Returns since when requests wait only for a reply; `nil` if the lock was seen in use after an arrival.
    func unansweredSince(for arrival: Instant) -> Instant? {
        if self.isInUse || self.seenAt.map({ $0 >= arrival }) == true { return nil }
        return self.seenAt ?? self.createdAt
    }

    /// Returns when the lane of a request has last moved.
    func lastMove(before id: RequestID) -> Instant? { self.lanes.first { $0.contains(id) }?.movedAt }

    // MARK: - Requests

    /// Admits a request, or adds it to its lane.
    mutating func enter(_ request: WaitLane.Request, waits: Bool, into changes: inout LocalWaitQueue.Changes)
        -> LocalWaitQueue.Entrance
    {
        // In an outage, the requests before this one do not show that the lock is in use.
        let lane = self.insert(request, isSent: !waits && self.outage != nil)
        self.lanes[lane].advance(behind: self.heldModes, pace: self.pace, at: request.arrival, into: &changes)
        guard self.lanes[lane].isUnsent(request.id) else { return .admitted }
        if waits, self.unsentCount <= Limits.maximumWaiters { return .queued }
        self.lanes[lane].remove(request.id)
        return waits ? .full : .refused
    }

    /// - Returns: The index of the request's lane.
    @discardableResult
    mutating func insert(_ request: WaitLane.Request, isSent: Bool) -> Int {
        let mode = request.isBarging ? request.mode : nil
        let lane = self.lanes.firstIndex { $0.bargingMode == mode } ?? self.lanes.count
        if lane == self.lanes.count {
            self.lanes.append(WaitLane(bargingMode: mode, rules: self.rules, at: request.arrival))
        }
        self.lanes[lane].insert(request)
        if isSent { self.lanes[lane].noteSent(request.id) }
        return lane
    }

    /// Makes a request that the store has granted a holder.
    ///
    /// - Returns: Whether its mode is compatible with the holders. It is not if the store has lost one of them.
    mutating func hold(_ id: RequestID, as mode: LockMode, grant: RequestID, at now: Instant) -> Bool {
        self.noteAnswer(at: now)
        guard self.heldModes.admit(mode) else { return false }
        // The holds of other processes are not brief.
        if let move = self.lastMove(before: id), move.duration(to: now) > WaitLane.quietTime { self.pace = HoldPace() }
        for lane in self.lanes.indices { self.lanes[lane].remove(id, grantedAt: now) }
        self.addHolder(id, as: mode, grant: grant, at: now)
        return true
    }

    mutating func addHolder(_ id: RequestID, as mode: LockMode, grant: RequestID, at now: Instant) {
        self.holds[id] = Hold(grant: grant, mode: mode, since: now)
        self.heldModes.add(mode)
        self.blockers = []
    }

    mutating func change(_ id: RequestID, to mode: LockMode) {
        guard let hold = self.holds[id] else { return }
        self.heldModes.add(hold.mode, count: -1)
        self.addHolder(id, as: mode, grant: hold.grant, at: hold.since)
    }

    /// Removes a request, whether it holds or waits.
    mutating func leave(_ id: RequestID, at now: Instant) {
        if self.isInUse {
            self.blockers = self.blockers(at: now)
            self.seenAt = now
        }
        if let hold = self.holds.removeValue(forKey: id) {
            self.heldModes.add(hold.mode, count: -1)
            self.pace.record(hold: hold.since.duration(to: now))
        }
        for lane in self.lanes.indices { self.lanes[lane].remove(id) }
    }

    /// Has a caller woken when the next requests have their places in the store.
    mutating func addLeaver(_ id: RequestID) { self.leavers.append(id) }

    // MARK: - The store

    /// Records that the store has queued a request, whose caller may have left meanwhile.
    mutating func noteQueued(_ id: RequestID, behind blockers: [Holder], at now: Instant) {
        self.noteAnswer(at: now)
        self.blockers = blockers
        self.seenAt = now
        for lane in self.lanes.indices { self.lanes[lane].noteQueued(id) }
    }

    private mutating func noteAnswer(at now: Instant) {
        self.outage = nil
        self.answeredAt = now
    }

    /// - Returns: When the outage began.
    mutating func noteOutage(_ error: LockError, since start: Instant) -> Instant {
        var outage = self.outage ?? Outage(since: max(start, self.answeredAt ?? start), error: error)
        outage.error = error
        self.outage = outage
        return outage.since
    }

    mutating func admitKeepers(of grants: Set<String>, into changes: inout LocalWaitQueue.Changes) {
        for lane in self.lanes.indices { self.lanes[lane].admitKeepers(of: grants, into: &changes) }
    }

    /// Finds the requests that have to act now, or later unless something changes before.
    ///
    /// `isKept` returns whether a request of this process waits while it keeps a grant.
    mutating func advance(at now: Instant, into changes: inout LocalWaitQueue.Changes, isKept: (RequestID) -> Bool) {
        self.lanes.removeAll { $0.count == 0 }
        // A reader is not the only one that has to leave.
        let decisive = self.heldModes.areReaders ? [:] : self.holds
        for lane in self.lanes.indices {
            self.lanes[lane].advance(behind: self.heldModes, pace: self.pace, at: now, into: &changes)
            self.lanes[lane].represent(at: now, into: &changes) { decisive.values.contains { !isKept($0.grant) } }
        }
        // Nobody would notice the end of the outage.
        if self.lanes.allSatisfy({ $0.sentCount == 0 }) { self.outage = nil }
        self.announceOutage(at: now, into: &changes)
        changes.isJoining = self.isJoining
        guard !changes.isJoining else { return }
        changes.admitted += self.leavers
        self.leavers = []
    }

    private mutating func announceOutage(at now: Instant, into changes: inout LocalWaitQueue.Changes) {
        guard let outage = self.outage, !outage.isAnnounced else { return }
        let end = outage.since.advanced(by: self.rules.outageTimeout)
        self.outage?.isAnnounced = now >= end
        let woken = now >= end ? self.lanes.flatMap(\.unsent) : self.lanes.compactMap(\.firstUnsent)
        for id in woken { changes.wake(id, at: end) }
    }
}
