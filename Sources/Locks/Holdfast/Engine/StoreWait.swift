// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The wait of a request for a lock, on behalf of a task of this process or of a client outside it.
///
/// It waits for a signal and sends the request again, until the request no longer waits. One deadline covers all steps.
/// If a signal arrives at the same time as the deadline, the signal takes precedence, because the lock was handed over
/// in time.
///
/// A task's request ends with its wait. A client's request outlives it, because the client can resume it:
///
/// | | task | client |
/// |---|---|---|
/// | the deadline passes | withdraws, and throws | asks a last time, and stays queued |
/// | cancelled, or the service stops | withdraws, and throws | throws, and stays queued |
/// | the store is unavailable | repeats for the outage timeout | throws; the client repeats |
/// | the store has ended the request | starts again with a new id | reports it |
/// | deadlock | withdraws, and throws | the same |
struct StoreWait {
    typealias Instant = Engine.Instant

    /// Whom the request belongs to.
    enum Caller {
        case task
        case client
    }

    /// A reply of the store, and the time at which its request was sent.
    struct Reply {
        let content: AcquireReply
        let sentAt: Instant
    }

    private let engine: Engine
    private let caller: Caller
    private let deadline: Instant?
    /// The id of the request in the local wait queue.
    ///
    /// The request to the store can have a newer id after a restart.
    private let localID: RequestID
    /// When the request began to wait in this process.
    private var arrival: Instant
    private var request: LockRequest
    /// The event that the request waits for; `nil` until it has to wait.
    private var event: Wakeup?
    /// The key under which a client's call waits, because two calls can wait for one request.
    private var call: RequestID?
    /// Whether the store may know the request, so that it has to be withdrawn.
    private var mayBeKnown = false
    private var restarts = 0
    /// Whether the request had to wait.
    private(set) var path = LockEvent.Acquisition.Path.free
    private var blockers: [Holder] = []
    private var deadlocks: DeadlockWatch?
    /// The time in the store's queue, with the checks during it; `nil` outside the queue and without a profile.
    private var queueSpan: TimeProfiler.Span?

    /// The pause before the second and each further restart with a new id.
    ///
    /// The first restart has no pause.
    private static let restartPause: Duration = .milliseconds(50)

    init(for request: LockRequest, of caller: Caller, until deadline: Instant?, in engine: Engine) {
        self.engine = engine
        self.caller = caller
        self.deadline = deadline
        self.localID = request.id
        self.request = request
        self.arrival = engine.now
    }

    // MARK: - The loop

    /// Waits while the request is queued; call ``end()`` afterwards.
    ///
    /// - Parameter first: The first answer to the request.
    /// - Returns: The first reply that is not `waiting`, or the last reply of a client whose deadline has passed.
    /// - Throws: The error that ended the wait.
    mutating func finalReply(after first: StoreAnswer) async throws -> Reply {
        var answer = first
        while true {
            let reply = try await self.reply(from: answer)
            if case .granted = reply.content, try await self.pauseDuringTakeover() {
                answer = await self.ask()
                continue
            }
            guard case .waiting(let waiting) = reply.content else { return reply }
            if self.caller == .client, let deadline = self.deadline, self.engine.now >= deadline { return reply }
            if let handOver = try await self.sleep(after: waiting) {
                answer = handOver
            } else {
                answer = await self.ask()
            }
        }
    }

    /// Sends the request to the store, which restarts its wait limit.
    mutating func ask() async -> StoreAnswer {
        let span = self.queueSpan == nil ? self.engine.profiler.begin(.store, of: self.request.resource) : nil
        defer { span?.end() }
        let now = self.engine.now
        guard self.caller == .task else { return await self.engine.ask(self.request, at: now, until: nil) }
        self.request.limitWait(to: self.deadline, from: now, in: self.engine)
        self.request.waitersInProcess = self.engine.waitersInProcess(for: self.request.resource)
        return await self.engine.ask(self.request, at: now, until: self.deadline)
    }

    /// Stops the signals, the timer and the deadlock checks of the request.
    mutating func end() {
        if self.event != nil { self.engine.stopWaiting(self.request.id, call: self.call) }
        self.deadlocks.take()?.end()
        self.queueSpan.take()?.end()
    }

    /// Waits in the store's queue until the request has to be sent again.
    ///
    /// - Returns: The lock that the store handed over, in the form of a reply; otherwise `nil`.
    /// - Throws: The reason why the wait ended: the deadline, a deadlock, or the end of the task or the service.
    private mutating func sleep(after waiting: AcquireReply.Waiting) async throws -> StoreAnswer? {
        let isFirst = self.event == nil
        self.path = .waited
        self.blockers = waiting.blockers
        self.queueSpan = self.queueSpan ?? self.engine.profiler.begin(self.queueStep, of: self.request.resource)
        BackgroundWork.requesting?.noteSuccess()
        let event = self.beginSleeping()
        var delay = self.engine.checkDelay(after: waiting)
        if self.caller == .client {
            // The request has to stay in the queue, also if this process ends.
            if isFirst { try await self.engine.detach(self.request.key) }
            delay = min(delay, ClientLocks.queueTimeout / 2)
        } else {
            self.noteQueued()
        }
        if self.deadlocks == nil, !self.request.holding.isEmpty {
            let suspect = Suspect(
                key: self.request.key,
                owner: self.request.owner,
                holding: self.request.holding,
                localID: self.call ?? self.localID
            )
            self.deadlocks = DeadlockWatch(of: suspect, since: self.arrival, waking: event, in: self.engine)
        }
        let asked = self.engine.now
        let key = self.call ?? self.request.id
        self.engine.setTimer(.wait(key), atFirstOf: [asked.advanced(by: delay), self.deadline])
        // A signal can have come with the wake-up for the verdict.
        if self.deadlocks?.verdict != nil { event.wake(.timer) }
        let reasons = await event.wait()
        try await self.checkEnd(reasons)
        if reasons.contains(.signal) { return self.engine.takeHandOver(of: key) }
        let now = self.engine.now
        if self.caller == .task, let deadline = self.deadline, now >= deadline {
            await self.makeWay()
            await self.engine.giveUp(self.request, until: deadline)
            let blockers = waiting.blockers.map { $0.aged(by: asked.duration(to: now)) }
            throw self.engine.timeout(of: self.request, blockers: blockers)
        }
        guard let deadlock = self.deadlocks?.verdict else { return nil }
        await self.makeWay()
        // If the lock was handed over at this moment, the deadlock is resolved, and the request has ended.
        guard await self.engine.giveUp(self.request) == .released else { throw deadlock }
        return StoreAnswer(sentAt: now, reply: .success(.finished))
    }

    private var queueStep: TimeProfile.Step {
        let isOwn = self.blockers.allSatisfy { $0.owner?.process == self.engine.identity }
        return self.caller == .task && isOwn && !self.blockers.isEmpty ? .localQueue : .otherHolders
    }

    private mutating func noteQueued() {
        // A request that loses its place, because it is too slow to claim the lock, does not get it back.
        self.request.waited = .zero
        self.engine.changeLocalLock(self.request.resource) { lock in
            lock.noteQueued(self.localID, behind: self.blockers, at: self.engine.now)
        }
    }

    /// Lets the next requests of this process take their places in the store, before this one is withdrawn.
    private func makeWay() async {
        guard self.engine.leaveLocalQueue(GrantKey(id: self.localID, resource: self.request.resource)) else { return }
        await self.engine.awaitSuccessors(on: self.request.resource)
    }

    /// Ends the wait if its task was cancelled or the service has stopped.
    private func checkEnd(_ reasons: Wakeup.Reasons) async throws {
        guard !reasons.isDisjoint(with: [.cancelled, .stopped]) else { return }
        if self.caller == .task {
            await self.makeWay()
            await self.engine.giveUp(self.request)
        }
        if reasons.contains(.cancelled) { throw CancellationError() }
        throw self.engine.stoppedError
    }

    private mutating func beginSleeping() -> Wakeup {
        if let event = self.event { return event }
        if self.caller == .client { self.call = self.engine.identifiers.requestID() }
        let event = self.engine.beginWaiting(self.request.id, call: self.call)
        self.event = event
        return event
    }

    // MARK: - Outages

    /// Returns the store's reply.
    ///
    /// If the store is unavailable, a task's request is repeated for the outage timeout.
    private mutating func reply(from first: StoreAnswer) async throws -> Reply {
        guard self.caller == .task else { return Reply(content: try first.reply.get(), sentAt: first.sentAt) }
        var answer = first
        var retry: OutageRetry?
        var outage: TimeProfiler.Span?
        defer { outage?.end() }
        while true {
            do {
                let content = try answer.reply.get()
                self.mayBeKnown = true
                self.engine.noteAnswer(at: self.engine.now)
                return Reply(content: content, sentAt: answer.sentAt)
            } catch let error as LockError where answer.isAbandoned {
                guard error.code == .storeUnavailable else { throw error }
                throw self.engine.errorAtDeadline(of: self.request, since: self.arrival)
            } catch let error as LockError where error.code == .storeUnavailable && self.request.contention == .queue {
                if answer.mayHold { self.mayBeKnown = true }
                self.engine.noteSilence()
                self.queueSpan.take()?.end()
                outage = outage ?? self.engine.profiler.begin(.store, of: self.request.resource)
                let start = self.noteOutage(error, since: first.sentAt)
                retry = retry ?? OutageRetry(since: start, until: self.deadline, in: self.engine)
                guard !Task.isCancelled, let pause = retry?.nextPause() else {
                    await self.makeWay()
                    if self.mayBeKnown { await self.engine.giveUp(self.request, until: self.deadline) }
                    try Task.checkCancellation()
                    throw error
                }
                try await self.pause(for: pause)
            } catch {
                if self.mayBeKnown || answer.mayHold { await self.engine.giveUp(self.request) }
                throw error
            }
            if self.path != .waited { self.request.waited = self.arrival.duration(to: self.engine.now) }
            answer = await self.engine.ask(self.request, at: self.engine.now, until: self.deadline)
        }
    }

    /// Tells the requests behind this one about an outage.
    ///
    /// - Returns: Since when this request has waited in it, also behind others.
    private mutating func noteOutage(_ error: LockError, since sentAt: Instant) -> Instant {
        self.deadlocks.take()?.end()
        let start = self.engine.changeLocalLock(self.request.resource) { $0.noteOutage(error, since: sentAt) }
        return min(max(start, self.arrival), sentAt)
    }

    private mutating func pause(for pause: Duration) async throws {
        let event = self.beginSleeping()
        self.engine.setTimer(.wait(self.call ?? self.request.id), at: self.engine.now.advanced(by: pause))
        try await self.checkEnd(await event.wait())
    }

    /// Keeps a grant from its caller, whatever the wait limit, while a holder on the former server may still work.
    ///
    /// - Returns: Whether it has paused, so that the request has to renew its grant.
    private mutating func pauseDuringTakeover() async throws -> Bool {
        guard !self.request.isExpendable, let end = self.engine.endOfTakeover(for: self.request.resource) else {
            return false
        }
        self.deadlocks.take()?.end()
        // The requests behind this one wait for a holder now, and no longer for a store that is down.
        if self.caller == .task { self.noteQueued() }
        try await self.pause(for: min(self.engine.now.duration(to: end), self.request.lease / 3))
        return true
    }

    // MARK: - The lease of a task

    /// Waits for the lock on behalf of a task.
    ///
    /// - Parameter first: The first answer to the request.
    /// - Returns: The lease, or no lease when the lock is not free and the request does not wait.
    /// - Throws: The error that ended the wait. No lock is held then.
    mutating func lease(after first: StoreAnswer) async throws -> AcquireResult {
        defer { self.end() }
        self.arrival = first.sentAt.advanced(by: .zero - self.request.waited)
        var answer = first
        while true {
            let reply = try await self.finalReply(after: answer)
            if case .busy = reply.content { return AcquireResult(lease: nil, path: self.path) }
            if case .granted(let token) = reply.content {
                switch try await self.accept(token, sentAt: reply.sentAt) {
                case .lease(let lease): return AcquireResult(lease: lease, path: self.path)
                case .blocked:
                    let waiting = AcquireReply.Waiting(position: 0, checkAfter: Self.restartPause, blockers: [])
                    answer = StoreAnswer(sentAt: reply.sentAt, reply: .success(.waiting(waiting)))
                    continue
                case .released where self.request.contention == .fail: return AcquireResult(lease: nil, path: self.path)
                case .released: break
                }
            }
            // The store has ended the request, or the grant arrived too late.
            try await self.restart()
            answer = await self.ask()
        }
    }

    /// What has become of a grant.
    private enum Acceptance {
        case lease(LeaseCore)
        /// The request keeps the grant, and waits until a holder in this process has left or noticed its loss.
        case blocked
        /// The caller cannot use the grant, for example because the reply took longer than the lease is valid.
        case released
    }

    /// Creates the lease of a grant.
    private func accept(_ token: FencingToken, sentAt: Instant) async throws -> Acceptance {
        let now = self.engine.now
        let timeline = self.engine.timeline(self.request.lease, from: sentAt)
        let isCancelled = Task.isCancelled
        guard !isCancelled, now < timeline.stop else {
            await self.engine.giveUp(self.request)
            if isCancelled { throw CancellationError() }
            if let deadline = self.deadline, now >= deadline {
                throw self.engine.timeout(of: self.request, blockers: [])
            }
            return .released
        }
        let lease = LeaseCore(
            request: self.request,
            localID: self.localID,
            token: token,
            timeline: timeline,
            acquiredAt: now
        )
        let adoption = self.engine.adopt(lease)
        if adoption == .adopted { return .lease(lease) }
        if adoption == .blocked, self.request.contention == .queue { return .blocked }
        await self.engine.giveUp(self.request)
        if adoption == .stopped { throw self.engine.stoppedError }
        return .released
    }

    /// Starts again with a new id, because the store has ended the request with the present id.
    private mutating func restart() async throws {
        let old = self.request.id
        self.request = self.request.renamed(self.engine.identifiers.requestID())
        self.mayBeKnown = false
        self.deadlocks.take()?.end()
        if let event = self.event {
            self.engine.moveWaiting(from: old, to: self.request.id, event: event)
        }
        try Task.checkCancellation()
        if let deadline = self.deadline, self.engine.now >= deadline {
            throw self.engine.timeout(of: self.request, blockers: [])
        }
        self.restarts += 1
        if self.restarts > 1 { try await self.pause(for: Self.restartPause) }
    }
}

extension Holder {
    /// Returns the holder as it is now, if the store described it some time ago and has not reported a release since.
    func aged(by pause: Duration) -> Holder {
        var holder = self
        holder.heldFor = self.heldFor.map { $0 + pause }
        // The lease known at that time has ended, so the lock was renewed for an unknown time.
        holder.remaining = self.remaining.flatMap { $0 > pause ? $0 - pause : nil }
        return holder
    }
}
