// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The part of an acquire that follows when the store did not grant the lock with its first reply.
///
/// It waits for a signal and sends the request again, until the lock is held or the request gives up. One deadline
/// covers all steps. If a signal arrives at the same time as the deadline, the signal takes precedence, because the
/// lock was handed over in time.
struct StoreWait {
    typealias Instant = Engine.Instant

    /// A reply of the store, and the time at which its request was sent.
    private struct Reply {
        let content: AcquireReply
        let sentAt: Instant
    }

    private let engine: Engine
    private let deadline: Instant?
    /// The id of the request in the local wait queue.
    ///
    /// The request to the store can have a newer id after a restart.
    private let localID: RequestID
    private var request: LockRequest
    /// The event that the request waits for; `nil` until it has to wait.
    private var event: OneShotEvent?
    /// Whether the store may know the request, so that it has to be withdrawn.
    private var mayBeKnown = false
    private var restarts = 0
    private var path = LockEvent.Acquisition.Path.free
    private var blockers: [Holder] = []
    private var deadlocks: DeadlockWatch

    /// The pause before the second and each further restart with a new id.
    ///
    /// The first restart has no pause.
    private static let restartPause: Duration = .milliseconds(50)

    init(for request: LockRequest, until deadline: Instant?, in engine: Engine) {
        self.engine = engine
        self.deadline = deadline
        self.localID = request.id
        self.request = request
        self.deadlocks = DeadlockWatch(holding: request.holding, in: engine)
    }

    /// Waits for the lock.
    ///
    /// - Parameter first: The first reply to the request.
    /// - Returns: The lease, or no lease when the lock is not free and the request does not wait.
    /// - Throws: The error that ended the wait. No lock is held then.
    mutating func run(after first: StoreAnswer) async throws -> AcquireResult {
        defer {
            if self.event != nil { self.engine.stopWaiting(self.request.id) }
            self.deadlocks.end()
        }
        var answer = first
        while true {
            let reply = try await self.reply(from: answer)
            var handedOver: StoreAnswer?
            switch reply.content {
            case .granted(let token):
                if let lease = try await self.accept(token, sentAt: reply.sentAt) {
                    return AcquireResult(lease: lease, path: self.path)
                }
                guard self.request.contention == .queue else { return AcquireResult(lease: nil, path: self.path) }
                try await self.restart()
            case .waiting(let place): handedOver = try await self.sleep(at: place)
            case .busy: return AcquireResult(lease: nil, path: self.path)
            case .finished: try await self.restart()
            }
            let now = self.engine.now
            self.request.limitWait(to: self.deadline, from: now)
            if let handedOver {
                answer = handedOver
            } else {
                answer = await self.engine.ask(self.request, at: now, until: self.deadline)
            }
        }
    }

    /// Returns the store's reply.
    ///
    /// If the store is unavailable, the request is repeated for the outage timeout.
    private mutating func reply(from first: StoreAnswer) async throws -> Reply {
        var answer = first
        var schedule = RetrySchedule(base: .milliseconds(20), cap: .milliseconds(500))
        while true {
            do {
                let content = try answer.reply.get()
                self.mayBeKnown = true
                self.engine.noteAnswer(at: self.engine.now)
                return Reply(content: content, sentAt: answer.sentAt)
            } catch let error as LockError where answer.isAbandoned {
                // A request that has already waited knows that the lock is held, so it reports a timeout and not an
                // outage.
                throw self.path == .waited ? self.engine.timeout(of: self.request, blockers: self.blockers) : error
            } catch let error as LockError where error.code == .storeUnavailable && self.request.contention == .queue {
                if answer.mayHold { self.mayBeKnown = true }
                self.engine.noteSilence()
                let pause = self.engine.identifiers.pause(&schedule)
                try await self.pause(for: pause, inOutageSince: first.sentAt, because: error)
            } catch {
                if self.mayBeKnown || answer.mayHold { await self.engine.giveUp(self.request) }
                throw error
            }
            answer = await self.engine.ask(self.request, at: self.engine.now, until: self.deadline)
        }
    }

    /// Pauses before the next attempt, or gives up when the outage timeout or the wait limit is exceeded.
    private mutating func pause(
        for pause: Duration,
        inOutageSince began: Instant,
        because error: LockError
    ) async throws {
        let limit = began.advanced(by: self.engine.configuration.outageTimeout)
        let end = self.deadline.map { min($0, limit) } ?? limit
        guard !Task.isCancelled, self.engine.now.advanced(by: pause) < end else {
            if self.mayBeKnown { await self.engine.giveUp(self.request, until: self.deadline) }
            if Task.isCancelled { throw CancellationError() }
            throw error
        }
        try await self.pause(for: pause)
    }

    private mutating func pause(for pause: Duration) async throws {
        let event = self.beginSleeping()
        self.engine.setTimer(.wait(self.request.id), at: self.engine.now.advanced(by: pause))
        try await self.checkEnd(await event.wait())
    }

    /// Creates the lease of a grant.
    ///
    /// If the caller can no longer use the grant, the grant is released.
    ///
    /// - Returns: The lease, or `nil` when the reply took longer than the lease is valid.
    private func accept(_ token: FencingToken, sentAt: Instant) async throws -> LeaseCore? {
        let now = self.engine.now
        let timeline = self.engine.timeline(self.request.lease, from: sentAt)
        let isCancelled = Task.isCancelled
        guard !isCancelled, now < timeline.stop else {
            await self.engine.giveUp(self.request)
            if isCancelled { throw CancellationError() }
            if let deadline = self.deadline, now >= deadline {
                throw self.engine.timeout(of: self.request, blockers: [])
            }
            return nil
        }
        let lease = LeaseCore(
            request: self.request,
            localID: self.localID,
            token: token,
            timeline: timeline,
            acquiredAt: now
        )
        guard self.engine.adopt(lease) else {
            _ = try? await self.engine.store.release(lease.key)
            throw self.engine.stoppedError
        }
        return lease
    }

    /// Starts again with a new id, because the store has ended the request with the present id.
    private mutating func restart() async throws {
        let old = self.request.id
        self.request = self.request.renamed(self.engine.identifiers.requestID())
        self.mayBeKnown = false
        if let event = self.event {
            self.engine.moveWaiting(from: old, to: self.request.id, event: event, until: self.deadline)
        }
        try Task.checkCancellation()
        if let deadline = self.deadline, self.engine.now >= deadline {
            throw self.engine.timeout(of: self.request, blockers: [])
        }
        self.restarts += 1
        if self.restarts > 1 { try await self.pause(for: Self.restartPause) }
    }

    /// Waits in the store's queue until the request has to be sent again.
    ///
    /// - Returns: The lock that the store handed over, in the form of a reply; otherwise `nil`.
    /// - Throws: The reason why the wait ended: the deadline, a deadlock, or the end of the task or the service.
    private mutating func sleep(at place: AcquireReply.Waiting) async throws -> StoreAnswer? {
        (self.path, self.blockers) = (.waited, place.blockers)
        let event = self.beginSleeping()
        let asked = self.engine.now
        let check = asked.advanced(by: self.engine.checkDelay(at: place))
        while true {
            self.engine.setTimer(.wait(self.request.id), atFirstOf: [check, self.deadline, self.deadlocks.next])
            let reasons = await event.wait()
            try await self.checkEnd(reasons)
            if reasons.contains(.signal) { return self.engine.takeHandOver(of: self.request.id) }
            let now = self.engine.now
            if let deadline = self.deadline, now >= deadline {
                await self.engine.giveUp(self.request, until: deadline)
                let blockers = place.blockers.map { $0.aged(by: asked.duration(to: now)) }
                throw self.engine.timeout(of: self.request, blockers: blockers)
            }
            guard now < check, self.deadlocks.isDue(at: now) else { return nil }
            guard let deadlock = await self.engine.findDeadlock(of: Suspect(self.request), watch: &self.deadlocks)
            else { continue }
            // If the lock was handed over at this moment, the deadlock is resolved, and the request starts again.
            if await self.engine.giveUp(self.request) == .released { return nil }
            throw self.engine.error(for: deadlock, waitingFor: self.request.resource)
        }
    }

    /// Withdraws the request if its task was cancelled or the service has stopped.
    private func checkEnd(_ reasons: OneShotEvent.Reasons) async throws {
        guard !reasons.isDisjoint(with: [.cancelled, .stopped]) else { return }
        await self.engine.giveUp(self.request)
        if reasons.contains(.cancelled) { throw CancellationError() }
        throw self.engine.stoppedError
    }

    private mutating func beginSleeping() -> OneShotEvent {
        if let event = self.event { return event }
        let event = self.engine.beginWaiting(self.request.id, until: self.deadline)
        self.event = event
        return event
    }
}

extension Holder {
    /// Returns the holder as it is now, if the store described it some time ago and has not reported a release since.
    fileprivate func aged(by pause: Duration) -> Holder {
        var holder = self
        holder.heldFor = self.heldFor.map { $0 + pause }
        // The lease known at that time has ended, so the lock was renewed for an unknown time.
        holder.remaining = self.remaining.flatMap { $0 > pause ? $0 - pause : nil }
        return holder
    }
}

extension LockRequest {
    /// Returns the same request with another id.
    fileprivate func renamed(_ id: RequestID) -> LockRequest {
        LockRequest(
            id: id,
            resource: self.resource,
            mode: self.mode,
            owner: self.owner,
            lease: self.lease,
            contention: self.contention,
            waitLimit: self.waitLimit,
            claimTimeout: self.claimTimeout,
            lockDelay: self.lockDelay,
            priority: self.priority,
            fairness: self.fairness,
            holding: self.holding,
            acceptsUnasked: self.acceptsUnasked
        )
    }
}
