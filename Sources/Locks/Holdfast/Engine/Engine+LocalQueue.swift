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

    /// Admits a request to the store, or adds it to the local queue.
    func enterLocalQueue(_ request: LockRequest, at now: Instant, until deadline: Instant?) throws -> Entrance {
        var mustWake = false
        let entrance = self.state.withLock { state -> Entrance? in
            guard state.phase == .running else { return .notRunning }
            switch state.localQueue.enter(request, at: self.timestamp(now)) {
            case .admitted: return .admitted
            case .refused: return .refused
            case .full: return nil
            case .queued:
                let event = Wakeup()
                state.waiting[request.id] = Waiting(event: event, deadline: deadline)
                if let deadline { mustWake = Self.setTimer(.wait(request.id), at: deadline, in: &state) }
                return .queued(event)
            }
        }
        if mustWake { self.timerEvent.wake(.timer) }
        guard let entrance else {
            throw LockError(.limitReached, "too many tasks of this process wait for \(request.resource)")
        }
        return entrance
    }

    /// Waits for the service to run, and for earlier requests of this process.
    ///
    /// - Returns: How the request was admitted, or `nil` when the lock is in use and the request does not wait.
    @inline(never)
    func waitInProcess(
        for request: LockRequest,
        after entrance: Entrance,
        until deadline: Instant?
    ) async throws -> LockEvent.Acquisition.Path? {
        LockWait.observer?.notify(.resource(request.resource, engine: ObjectIdentifier(self)))
        var entrance = entrance
        if case .notRunning = entrance {
            try await self.ensureRunning(for: request.id, until: deadline)
            entrance = try self.enterLocalQueue(request, at: self.now, until: deadline)
        }
        switch entrance {
        case .admitted: return .free
        case .refused: return nil
        case .notRunning: throw self.stoppedError
        case .queued(let event):
            let span = self.profiler.begin(.localQueue, of: request.resource)
            defer { span?.end() }
            try await self.awaitAdmission(of: request, event: event, until: deadline)
            return .waited
        }
    }

    /// Waits until the requests before this one have left.
    ///
    /// A request that may be part of a deadlock moves to the store's queue after a while, where every process can see
    /// it.
    private func awaitAdmission(of request: LockRequest, event: Wakeup, until deadline: Instant?) async throws {
        let deadlocks = DeadlockWatch(holding: request.holding, in: self)
        if deadlocks.next != nil { self.setTimer(.wait(request.id), atFirstOf: [deadline, deadlocks.next]) }
        while true {
            let reasons = await event.wait()
            if reasons.contains(.admitted), !reasons.contains(.cancelled) {
                self.stopWaiting(request.id)
                return
            }
            let isOver = deadline.map { self.now >= $0 } ?? false
            guard isOver || !reasons.isDisjoint(with: [.cancelled, .stopped]) else {
                if deadlocks.isDue(at: self.now) {
                    self.stopWaiting(request.id)
                    self.state.withLock { $0.localQueue.admitWaiting(request.key) }
                    return
                }
                // Store signals do not concern a request that has not been sent yet; only its deadline does.
                self.setTimer(.wait(request.id), atFirstOf: [deadline, deadlocks.next])
                continue
            }
            self.stopWaiting(request.id)
            self.leaveLocalQueue(request.key)
            if reasons.contains(.cancelled) { throw CancellationError() }
            if reasons.contains(.stopped) { throw self.stoppedError }
            throw self.timeout(of: request, blockers: self.localHolders(of: request.resource))
        }
    }

    /// Removes a request from the local queue, and wakes the requests that are admitted next.
    func leaveLocalQueue(_ request: GrantKey) {
        let next = self.state.withLock { state in
            state.localQueue.leave(request).compactMap { state.waiting[$0]?.event }
        }
        for event in next { event.wake(.admitted) }
    }

    /// Records the new mode of a held lock, and wakes the requests of this process that are compatible with it.
    func changeInLocalQueue(_ request: GrantKey, to mode: LockMode) {
        let next = self.state.withLock { state in
            state.localQueue.change(request, to: mode).compactMap { state.waiting[$0]?.event }
        }
        for event in next { event.wake(.admitted) }
    }

    func changeInLocalQueue(_ core: LeaseCore) { self.changeInLocalQueue(core.localKey, to: core.mode) }

    private func localHolders(of resource: Resource) -> [Holder] {
        let now = self.now
        return self.state.withLock { state in
            state.leases.values.filter { $0.key.resource == resource }
        }.map { lease in
            Holder(
                reference: lease.key.id.reference,
                owner: lease.owner,
                mode: lease.mode,
                fencingToken: lease.token,
                heldFor: lease.acquiredAt.duration(to: now),
                remaining: now.duration(to: lease.validUntil)
            )
        }
    }
}
