// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The wait of a client outside this process for a lock.
///
/// The request is sent to the store again at each signal and at regular times. Each time restarts its wait limit, so it
/// leaves the queue soon after its client does.
struct ClientWait {
    private let engine: Engine
    private let deadline: Engine.Instant
    private let request: LockRequest
    private let started: Engine.Instant
    /// The event that the request waits for; `nil` until it has to wait.
    private var event: OneShotEvent?
    private var deadlocks: DeadlockWatch

    init(for request: LockRequest, until deadline: Engine.Instant, after waited: Duration, in engine: Engine) {
        self.engine = engine
        self.deadline = deadline
        let now = engine.now
        self.started = now.advanced(by: .zero - waited)
        self.request = LockRequest(
            id: request.id,
            resource: request.resource,
            mode: request.mode,
            owner: request.owner,
            lease: engine.effectiveLease(request.lease),
            contention: deadline > now ? .queue : .fail,
            waitLimit: ClientLocks.placeTimeout,
            claimTimeout: ClientLocks.claimTimeout,
            lockDelay: request.lockDelay,
            priority: request.priority,
            fairness: request.fairness,
            holding: request.holding
        )
        self.deadlocks = DeadlockWatch(holding: request.holding, in: engine)
    }

    /// Waits until the lock is held, the request has ended, or the time is over.
    mutating func run() async throws -> ClientLocks.Answer {
        try self.engine.capabilities.check(self.request)
        defer {
            if self.event != nil { self.engine.stopWaiting(self.request.id) }
            self.deadlocks.end()
        }
        while true {
            let sentAt = self.engine.now
            switch try await self.engine.store.acquire(self.request) {
            case .granted(let token): return .held(try await self.accept(token, sentAt: sentAt))
            case .busy(let blockers):
                self.observeFailure(.busy)
                return .busy(blockers: blockers)
            case .finished: return .ended
            case .waiting(let place):
                guard self.engine.now < self.deadline else { return .waiting(place) }
                try await self.sleep(at: place)
            }
        }
    }

    /// Makes a granted lock independent of this process, and describes it.
    private func accept(_ token: FencingToken, sentAt: Engine.Instant) async throws -> Grant {
        try await self.detach()
        let grant = Grant(
            id: self.request.id,
            resource: self.request.resource,
            mode: self.request.mode,
            owner: self.request.owner,
            fencingToken: token,
            lease: self.request.lease,
            validUntil: self.engine.timeline(self.request.lease, from: sentAt).validUntil
        )
        let waited = self.started.duration(to: self.engine.now)
        self.engine.observe(
            .acquired(.init(grant: grant, path: self.event == nil ? .free : .waited, waited: waited))
        )
        return grant
    }

    /// Makes the request independent of the life of this process, if the store ties them together.
    private func detach() async throws {
        if let store = self.engine.store as? any DetachableStore { try await store.detach(self.request.key) }
    }

    /// Waits until the request has to be sent again.
    private mutating func sleep(at place: AcquireReply.Waiting) async throws {
        let event: OneShotEvent
        if let known = self.event {
            event = known
        } else {
            event = self.engine.beginWaiting(self.request.id, until: self.deadline)
            self.event = event
            try await self.detach()
        }
        // The place in the queue must not end meanwhile.
        let check = self.engine.now.advanced(by: min(self.engine.checkDelay(at: place), ClientLocks.placeTimeout / 2))
        while true {
            self.engine.setTimer(.wait(self.request.id), atFirstOf: [check, self.deadline, self.deadlocks.next])
            let reasons = await event.wait()
            if reasons.contains(.cancelled) { throw CancellationError() }
            if reasons.contains(.stopped) { throw self.engine.stoppedError }
            let now = self.engine.now
            if reasons.contains(.signal) || now >= min(check, self.deadline) { return }
            guard self.deadlocks.isDue(at: now),
                let deadlock = await self.engine.findDeadlock(of: Suspect(self.request), watch: &self.deadlocks)
            else { continue }
            // If the lock was handed over at this moment, the deadlock is resolved, and the request has ended.
            if await self.engine.giveUp(self.request) == .released { return }
            self.observeFailure(.deadlock)
            throw self.engine.error(for: deadlock, waitingFor: self.request.resource)
        }
    }

    private func observeFailure(_ outcome: LockEvent.Failure.Outcome) {
        self.engine.observe(
            .notAcquired(
                .init(
                    resource: self.request.resource,
                    mode: self.request.mode,
                    outcome: outcome,
                    waited: self.started.duration(to: self.engine.now),
                    error: nil
                )
            )
        )
    }
}
