// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The part of the queues of all locks that is inside one process.
///
/// The type is a pure value without side effects. Requests of the same process exclude each other here, and only the
/// next ones are sent to the store, so that the work for a waiter does not grow with their number; see ``WaitLane``.
struct LocalWaitQueue: Sendable {
    /// What depends on the service and its store.
    struct Rules: Sendable {
        /// Whether a request that is sent late still gets its place in the store's queue.
        let backdates: Bool
        /// After which wait deadlocks are looked for; `nil` for never.
        let deadlockDelay: Duration?
        let outageTimeout: Duration
    }

    /// The result of entering the queue.
    enum Entrance: Sendable {
        /// The request can be sent to the store.
        case admitted
        /// The request waits until it is among ``Changes/admitted``.
        case queued
        /// The resource is in use, and the request does not wait.
        case refused
        case full
    }

    /// What a change means for waiting requests.
    struct Changes: Sendable {
        /// Those that can go on to the store.
        var admitted: [RequestID] = []
        /// Those that have to look at the queue again, and when.
        private(set) var alarms: [(id: RequestID, time: LeaseInstant)] = []
        /// See ``WaitLane/isJoining``.
        var isJoining = false
        /// Whether a lane stands still with more sets of held locks than it sends representatives for.
        var lacksRepresentatives = false

        mutating func wake(_ id: RequestID, at time: LeaseInstant) { self.alarms.append((id, time)) }
    }

    let rules: Rules
    /// The locks with one request that has not had to wait, which is the usual case.
    private var alone: [Resource: WaitLane.Request] = [:]
    /// All other locks.
    private var locks: [Resource: LocalLock] = [:]
    /// The locks with waiters that a check for deadlocks cannot see.
    private(set) var unrepresented: Set<Resource> = []

    init(rules: Rules) { self.rules = rules }

    subscript(resource: Resource) -> LocalLock? { self.locks[resource] }

    /// Returns whether a lock is past the usual case.
    func isContended(_ resource: Resource) -> Bool { !self.locks.isEmpty && self.locks.index(forKey: resource) != nil }

    /// Admits a request if the process has no other one for its resource.
    mutating func enterAlone(_ request: borrowing LockRequest, at now: LeaseInstant) -> Bool {
        guard !self.isContended(request.resource) else { return false }
        guard let other = self.alone.updateValue(.init(request, arrival: now), forKey: request.resource) else {
            return true
        }
        self.alone[request.resource] = other
        return false
    }

    /// Removes a request if it has stayed alone.
    mutating func leaveAlone(_ request: GrantKey) -> Bool {
        guard let index = self.alone.index(forKey: request.resource), self.alone.values[index].id == request.id else {
            return false
        }
        self.alone.remove(at: index)
        return true
    }

    /// Removes the state of a lock for a change; ``put(_:for:)`` has to follow.
    ///
    /// - Parameters:
    ///   - resource: The lock.
    ///   - now: The current time.
    ///   - isHeld: Returns whether a request that was alone until now has been granted.
    /// - Returns: The state.
    mutating func take(_ resource: Resource, at now: LeaseInstant, isHeld: (RequestID) -> Bool) -> LocalLock {
        if let lock = self.locks.removeValue(forKey: resource) { return lock }
        guard let first = self.alone.removeValue(forKey: resource) else { return LocalLock(rules: self.rules, at: now) }
        var lock = LocalLock(rules: self.rules, at: first.arrival)
        if isHeld(first.id) {
            lock.addHolder(first.id, as: first.mode, grant: first.id, at: first.arrival)
        } else {
            lock.insert(first, isSent: true)
        }
        return lock
    }

    mutating func put(_ lock: consuming LocalLock, for resource: Resource) {
        if lock.hasUnsentRepresentatives {
            self.unrepresented.insert(resource)
        } else if !self.unrepresented.isEmpty {
            self.unrepresented.remove(resource)
        }
        if !lock.isIdle { self.locks[resource] = lock }
    }
}
