// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The requests of one process that wait for a lock in one order, and which of them the store has to know.
///
/// The type is a pure value without side effects. The store decides who gets the lock. It needs two kinds of requests:
/// - The *front*: those that it could grant next. They keep the place of the others, which stay in the process.
/// - While nobody is granted, one *representative* for each set of locks that are held meanwhile, to find deadlocks.
struct WaitLane: Sendable {
    typealias Instant = LeaseInstant

    /// What the queue knows about a request.
    struct Request: Sendable {
        let id: RequestID
        var mode: LockMode
        let priority: Int
        let isBarging: Bool
        let holding: [String]
        var arrival: Instant
    }

    private enum Stage {
        case unsent
        /// Sent at once, because nothing in this process is in its way.
        case asking
        /// Sent to take its place in the store's queue.
        case joining
        case queued
    }

    private struct Position: Comparable {
        let rank: Instant
        let number: Int
        let id: RequestID

        static func < (left: Position, right: Position) -> Bool {
            (left.rank, left.number) < (right.rank, right.number)
        }
    }

    /// Requests that are part of the same deadlocks.
    private struct Group: Hashable {
        let mode: LockMode
        let holding: [String]
    }

    private struct Member {
        let request: Request
        let position: Position
        var stage = Stage.unsent
        var isInFront = false
        var isRepresentative = false

        var group: Group { Group(mode: self.request.mode, holding: self.request.holding) }
    }

    /// The numbers of some sent requests.
    private struct Tally {
        var modes = ModeCount()
        var joining = 0
        var queued = 0
        /// The shared ones among those that are joining or queued.
        var waitingReaders = 0
        /// Those whose owners hold other locks, so that they are checked for deadlocks.
        var watched = 0
        var representatives = 0

        var count: Int { self.modes.total }
        var isAnswered: Bool { self.queued == self.count }

        mutating func add(_ member: Member, count step: Int) {
            guard member.stage != .unsent else { return }
            self.modes.add(member.request.mode, count: step)
            if !member.request.holding.isEmpty { self.watched += step }
            if member.isRepresentative { self.representatives += step }
            if member.stage == .joining { self.joining += step }
            if member.stage == .queued { self.queued += step }
            if member.stage != .asking, member.request.mode == .shared { self.waitingReaders += step }
        }
    }

    /// How long a request waits for its own process before the store is told, so that short waits cost no call.
    static let quietTime: Duration = .milliseconds(100)
    /// The most requests of the front in the store's queue, and the most representatives that are sent unasked.
    static let window = 32
    /// The most readers in the queue of a store without backdating, where only being there keeps a place.
    ///
    /// They do not count against ``window``. The limit leaves room in that queue for other processes.
    static let readerWindow = Limits.maximumWaiters / 4
    /// After how long without a grant the further representatives are worth a ``KeeperSearch``.
    private static let standstill: Duration = .seconds(1)

    /// The mode of a lane of barging requests, which do not wait for other lanes; `nil` for the fair requests.
    let bargingMode: LockMode?
    /// When a request of the lane was last granted, or the lane began.
    private(set) var movedAt: Instant
    private let rules: LocalWaitQueue.Rules
    private var members: [RequestID: Member] = [:]
    private var front = SortedList<Position>()
    private var rest = SortedList<Position>()
    private var sentInFront = Tally()
    private var sentInRest = Tally()
    private var groups: [Group: SortedList<Position>] = [:]
    /// The first member of each group, unless it was sent.
    private var representatives = SortedList<Position>()
    private var arrivals = 0
    /// The numbers of the members' arrivals.
    private var numbers = SortedList<Int>()
    private var lastArrival: Instant

    init(bargingMode: LockMode?, rules: LocalWaitQueue.Rules, at now: Instant) {
        self.bargingMode = bargingMode
        self.rules = rules
        self.movedAt = now
        self.lastArrival = now
    }

    var count: Int { self.members.count }
    var sentCount: Int { self.sentInFront.count + self.sentInRest.count }
    var hasQueued: Bool { self.sentInFront.queued + self.sentInRest.queued > 0 }
    var hasUnsentRepresentatives: Bool { self.representatives.count > 0 }
    /// The first request that waits in the process.
    var firstUnsent: RequestID? { self.rest.first?.id }
    var unsent: [RequestID] { self.rest.all.map(\.id).filter(self.isUnsent) }

    /// Whether the store would pass a released lock to a later request, because an earlier one is still on its way.
    var isJoining: Bool {
        guard self.sentInFront.joining > 0, let first = self.member(at: self.front.first) else { return false }
        return first.stage == .joining || self.rules.backdates && !first.request.mode.isPermit
    }

    func contains(_ id: RequestID) -> Bool { self.members[id] != nil }

    func isUnsent(_ id: RequestID) -> Bool { self.members[id]?.stage == .unsent }

    // MARK: - Changes

    mutating func insert(_ request: Request) {
        // Tasks read the clock before they get here, so the times can be slightly out of order.
        self.lastArrival = max(self.lastArrival, request.arrival)
        self.arrivals += 1
        self.numbers.insert(self.arrivals)
        let rank = self.lastArrival.advanced(by: Limits.priorityHeadStart * -request.priority)
        let member = Member(request: request, position: Position(rank: rank, number: self.arrivals, id: request.id))
        while let overtaken = self.front.last, member.position < overtaken {
            self.update(overtaken.id) { $0.isInFront = false }
        }
        self.file(member, isPresent: true)
    }

    mutating func remove(_ id: RequestID, grantedAt grant: Instant? = nil) {
        guard let member = self.members[id] else { return }
        self.file(member, isPresent: false)
        // Readers can come and go past a request that is deadlocked: with a priority, or in a store that keeps no order.
        let hasPassed = LockMode.update.covers(member.request.mode) && self.numbers.first != member.position.number
        self.numbers.remove(member.position.number)
        if let grant, !hasPassed { self.movedAt = grant }
    }

    /// Records that a request is sent whatever its place.
    mutating func noteSent(_ id: RequestID) { self.update(id) { $0.stage = .asking } }

    /// Records that the store has queued a request.
    mutating func noteQueued(_ id: RequestID) { self.update(id) { $0.stage = .queued } }

    /// Admits the requests that belong to the front now.
    mutating func advance(
        behind holders: ModeCount,
        pace: HoldPace,
        at now: Instant,
        into changes: inout LocalWaitQueue.Changes
    ) {
        while let next = self.member(at: self.rest.first) {
            let due = self.due(of: next, at: pace)
            if next.stage == .unsent {
                guard self.belongsInFront(next.request.mode) else { break }
                guard now >= due || self.sentInFront.modes.adding(holders).admit(next.request.mode) else {
                    changes.wake(next.request.id, at: due)
                    break
                }
                changes.admitted.append(next.request.id)
            }
            self.update(next.request.id) { member in
                if member.stage == .unsent { member.stage = now >= due ? .joining : .asking }
                member.isInFront = true
            }
        }
    }

    /// Admits the next representative if nobody has been granted for a while.
    ///
    /// - Parameters:
    ///   - now: The current time.
    ///   - changes: Receives the request.
    ///   - hasWorkingHolder: Returns whether the lane will move, because a holder in this process waits for nothing.
    mutating func represent(at now: Instant, into changes: inout LocalWaitQueue.Changes, hasWorkingHolder: () -> Bool) {
        // One at a time, so that they keep their order and do not crowd out renewals.
        guard self.sentInFront.isAnswered, self.sentInRest.isAnswered,
            let next = self.member(at: self.representatives.first), let delay = self.rules.deadlockDelay
        else { return }
        let due = max(self.movedAt, next.request.arrival).advanced(by: delay)
        guard now >= due else { return changes.wake(next.request.id, at: due) }
        // One request is checked even then, because the holder's owner can wait in another process or store.
        if self.sentInFront.watched + self.sentInRest.watched > 0, hasWorkingHolder() {
            return changes.wake(next.request.id, at: now.advanced(by: delay))
        }
        guard self.sentInFront.representatives + self.sentInRest.representatives < Self.window else {
            if now >= self.movedAt.advanced(by: Self.standstill) { changes.lacksRepresentatives = true }
            return
        }
        self.admitRepresentative(next.request.id, into: &changes)
    }

    /// Admits a representative for each of some grants, which other requests are known to wait for.
    mutating func admitKeepers(of grants: Set<String>, into changes: inout LocalWaitQueue.Changes) {
        var missing = grants
        for position in self.representatives.all {
            guard let holding = self.member(at: position)?.request.holding, !missing.isDisjoint(with: holding) else {
                continue
            }
            missing.subtract(holding)
            self.admitRepresentative(position.id, into: &changes)
        }
    }

    private mutating func admitRepresentative(_ id: RequestID, into changes: inout LocalWaitQueue.Changes) {
        self.update(id) { member in
            member.stage = .asking
            member.isRepresentative = true
        }
        changes.admitted.append(id)
    }

    // MARK: - Rules

    /// Returns when the store has to know the next request, although its own process is still in its way.
    private func due(of member: Member, at pace: HoldPace) -> Instant {
        guard member.request.priority <= 0 else { return member.request.arrival }
        let start = pace.isBrisk ? max(member.request.arrival, self.movedAt) : member.request.arrival
        return start.advanced(by: Self.quietTime)
    }

    private func belongsInFront(_ mode: LockMode) -> Bool {
        let front = self.sentInFront
        let readers = self.rules.backdates ? 0 : front.waitingReaders
        guard front.joining + front.queued - readers < Self.window, readers < Self.readerWindow else { return false }
        // Readers in a row hold the lock together, so their order does not matter.
        let followsReader = mode == .shared && self.member(at: self.front.last)?.request.mode == .shared
        if front.modes.admit(mode) || followsReader && !self.rules.backdates { return front.joining < Self.window }
        // A writer behind readers keeps later readers out. Without backdating, only being there keeps a place.
        return front.isAnswered && (front.modes.areReaders || !self.rules.backdates)
    }

    // MARK: - Lists

    private func member(at position: Position?) -> Member? { position.flatMap { self.members[$0.id] } }

    private mutating func update(_ id: RequestID, change: (inout Member) -> Void) {
        guard var member = self.members[id] else { return }
        self.file(member, isPresent: false)
        change(&member)
        self.file(member, isPresent: true)
    }

    /// Adds a member to all lists and tallies, or removes it from them.
    private mutating func file(_ member: Member, isPresent: Bool) {
        self.members[member.request.id] = isPresent ? member : nil
        if member.isInFront {
            self.front.set(member.position, isPresent: isPresent)
            self.sentInFront.add(member, count: isPresent ? 1 : -1)
        } else {
            self.rest.set(member.position, isPresent: isPresent)
            self.sentInRest.add(member, count: isPresent ? 1 : -1)
        }
        guard self.rules.deadlockDelay != nil, !member.request.holding.isEmpty else { return }
        var group = self.groups.removeValue(forKey: member.group) ?? SortedList()
        if let first = group.first { self.representatives.remove(first) }
        group.set(member.position, isPresent: isPresent)
        guard let first = group.first else { return }
        if self.isUnsent(first.id) { self.representatives.insert(first) }
        self.groups[member.group] = group
    }
}

extension WaitLane.Request {
    init(_ request: borrowing LockRequest, arrival: LeaseInstant) {
        self.id = request.id
        self.mode = request.mode
        self.priority = request.priority
        self.isBarging = request.fairness == .barging
        self.holding = request.holding
        self.arrival = arrival
    }
}

extension SortedList {
    fileprivate mutating func set(_ element: Element, isPresent: Bool) {
        if isPresent { self.insert(element) } else { self.remove(element) }
    }
}
