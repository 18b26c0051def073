// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The wait queue of this process, which requests pass before they are sent to the store.
extension Engine {
    /// The state of a request in the local wait queue.
    enum Entrance {
        case admitted
        /// The lock is in use in this process, and the request does not wait.
        case refused
        case queued(Wakeup)
        /// The service is not running.
        case notRunning

        var isAdmitted: Bool {
            if case .admitted = self { true } else { false }
        }
    }

    /// What is left to do after a change of the local queue, when the mutex is unlocked.
    struct LocalEffects {
        var woken: [Wakeup] = []
        /// Whether whoever has left has to call ``Engine/awaitSuccessors(on:)``.
        var isJoining = false

        func perform() { for event in self.woken { event.wake(.admitted) } }
    }

    /// Changes a lock in the local queue, and wakes the requests that can go on.
    @discardableResult
    func changeLocalLock<Result: Sendable>(_ resource: Resource, change: (inout LocalLock) -> Result) -> Result {
        var effects = LocalEffects()
        defer { effects.perform() }
        return self.state.withLock { state in
            self.changeLocalLock(resource, in: &state, effects: &effects) { lock, _ in change(&lock) }
        }
    }

    /// Does the same for a caller that has locked the mutex.
    @inline(never)
    func changeLocalLock<Result>(
        _ resource: Resource,
        in state: inout State,
        effects: inout LocalEffects,
        change: (inout LocalLock, inout LocalWaitQueue.Changes) -> Result
    ) -> Result {
        let now = self.now
        var changes = LocalWaitQueue.Changes()
        var lock = state.localQueue.take(resource, at: now) { [leases = state.leases] in leases[$0] != nil }
        let result = change(&lock, &changes)
        lock.advance(at: now, into: &changes) { state.keptGrants[$0.reference] != nil }
        state.localQueue.put(lock, for: resource)
        for alarm in changes.alarms {
            state.wheel.pull(.wait(alarm.id), to: alarm.time)
            if Self.armed(for: alarm.time, in: &state) { effects.woken.append(self.timerEvent) }
        }
        effects.woken += changes.admitted.compactMap { state.waiting[$0]?.event }
        if changes.lacksRepresentatives { effects.woken.append(self.keeperEvent) }
        effects.isJoining = changes.isJoining
        return result
    }

    // MARK: - Entering

    /// Admits a request to the store, or adds it to the local queue.
    func enterLocalQueue(_ request: LockRequest, at now: Instant) throws -> Entrance {
        let isAlone = self.state.withLock { $0.phase == .running && $0.localQueue.enterAlone(request, at: now) }
        return isAlone ? .admitted : try self.enterBehindOthers(request, at: now)
    }

    @inline(never)
    private func enterBehindOthers(_ request: LockRequest, at now: Instant) throws -> Entrance {
        var effects = LocalEffects()
        defer { effects.perform() }
        return try self.state.withLock { state in
            guard state.phase == .running else { return .notRunning }
            let event = Wakeup()
            state.waiting[request.id] = Waiting(event: event)
            let entrance = self.changeLocalLock(request.resource, in: &state, effects: &effects) { lock, changes in
                lock.enter(.init(request, arrival: now), waits: request.contention == .queue, into: &changes)
            }
            if entrance != .queued {
                state.waiting[request.id] = nil
                state.wheel.clear(.wait(request.id))
            }
            switch entrance {
            case .admitted: return .admitted
            case .refused: return .refused
            case .queued: return .queued(event)
            case .full: throw LockError(.limitReached, "too many tasks of this process wait for \(request.resource)")
            }
        }
    }

    /// Waits for the service to run, and for earlier requests of this process.
    ///
    /// - Returns: How the request was admitted, or `nil` when the lock is in use and the request does not wait.
    @inline(never)
    func waitInProcess(
        for request: LockRequest,
        after entrance: Entrance,
        since arrival: Instant,
        until deadline: Instant?
    ) async throws -> LockEvent.Acquisition.Path? {
        LockWait.observer?.notify(.resource(request.resource, engine: ObjectIdentifier(self)))
        var entrance = entrance
        if case .notRunning = entrance {
            try await self.ensureRunning(for: request.id, until: deadline)
            entrance = try self.enterLocalQueue(request, at: self.now)
        }
        switch entrance {
        case .admitted: return .free
        case .refused: return nil
        case .notRunning: throw self.stoppedError
        case .queued(let event):
            try await LocalWait(engine: self, request: request, arrival: arrival, deadline: deadline).admission(
                by: event
            )
            return .waited
        }
    }

    /// Sends requests to the store that wait inside this process, and keep grants for which others wait.
    func admitKeepers(of grants: Set<String>) {
        var effects = LocalEffects()
        self.state.withLock { state in
            guard grants.contains(where: { state.keptGrants[$0] != nil }) else { return }
            for resource in state.localQueue.unrepresented.sorted() {
                self.changeLocalLock(resource, in: &state, effects: &effects) { lock, changes in
                    lock.admitKeepers(of: grants, into: &changes)
                }
            }
        }
        effects.perform()
    }

    /// Counts a wait that begins (1) or ends (-1) for each of the grants that are held meanwhile.
    func countWait(keeping grants: [String], step: Int) {
        guard !grants.isEmpty else { return }
        self.state.withLock { state in
            for grant in grants {
                let count = state.keptGrants[grant, default: 0] + step
                state.keptGrants[grant] = count > 0 ? count : nil
            }
        }
    }

    /// Returns the value for `LockRequest.waitersInProcess`.
    func waitersInProcess(for resource: Resource) -> Int? {
        self.state.withLock { $0.localQueue[resource]?.waitersInProcess }
    }

    /// Records the present mode of a held lock.
    func changeInLocalQueue(_ core: LeaseCore) {
        self.changeLocalLock(core.key.resource) { $0.change(core.localKey.id, to: core.mode) }
    }

    // MARK: - Leaving

    /// Removes a request from the local queue, and wakes the requests that are admitted next.
    ///
    /// - Returns: ``LocalEffects/isJoining``.
    @discardableResult
    func leaveLocalQueue(_ request: GrantKey) -> Bool {
        let effects = self.state.withLock { self.leaveLocalQueue(request, in: &$0) }
        effects.perform()
        return effects.isJoining
    }

    /// Does the same for a caller that has locked the mutex.
    func leaveLocalQueue(_ request: GrantKey, in state: inout State) -> LocalEffects {
        var effects = LocalEffects()
        guard !state.localQueue.leaveAlone(request), state.localQueue.isContended(request.resource) else {
            return effects
        }
        self.changeLocalLock(request.resource, in: &state, effects: &effects) { lock, _ in
            lock.leave(request.id, at: self.now)
        }
        return effects
    }

    /// Waits until the next requests of this process have their places in the store, before the lock is passed on.
    ///
    /// It takes at most ``grace``, and is not interrupted by cancellation.
    @inline(never)
    func awaitSuccessors(on resource: Resource) async {
        let id = self.identifiers.requestID()
        let event = self.beginWaiting(id)
        defer { self.stopWaiting(id) }
        self.setTimer(.wait(id), at: self.now.advanced(by: Self.grace))
        self.changeLocalLock(resource) { $0.addLeaver(id) }
        _ = await event.waitUncancelled()
    }
}
