// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The store's reply to an acquire request.
struct StoreAnswer {
    let sentAt: Engine.Instant
    let reply: Result<AcquireReply, any Error>
    /// Whether the call continues in the background.
    ///
    /// The request is then withdrawn when it ends.
    var isAbandoned = false
    /// Whether the request may have reached the store.
    var wasSent = true

    /// Whether the store may know the request.
    ///
    /// Of a store's errors, only `limitReached` states that it does not.
    var mayHold: Bool {
        guard self.wasSent else { return false }
        guard case .failure(let error) = self.reply else { return true }
        return (error as? LockError)?.code != .limitReached
    }
}

/// Store calls that respect the caller's wait limit.
///
/// A store call ends when the store answers or when the store's own timeout is reached, which can be seconds after the
/// caller's limit. A call that may take long is therefore made in a task of the service, and the caller returns in
/// time.
extension Engine {
    /// How long after a reply the store is expected to answer the next call without delay.
    private static let freshness: Duration = .milliseconds(100)
    /// The shortest time that each call is given.
    ///
    /// It allows the store to answer a request that was sent just before the deadline.
    static let grace: Duration = .milliseconds(250)
    /// How long before the caller leaves a missing connection is reported, so that the caller learns the reason.
    private static let reportingTime: Duration = .milliseconds(20)
    /// No store takes longer than this for a call.
    private static let longestCall: Duration = .seconds(10)

    /// The error of a request that has had no reply at its deadline.
    static let silence = LockError(.storeUnavailable, "the store did not answer within the wait limit")

    /// Sends an acquire request to the store.
    ///
    /// The call is usually made in the caller's own task, which is faster.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - now: The current time, or a slightly earlier one.
    ///   - deadline: The end of the caller's wait limit.
    /// - Returns: The reply, which can be an error.
    @inline(__always)
    func ask(_ request: LockRequest, at now: Instant, until deadline: Instant?) async -> StoreAnswer {
        if let deadline, self.mayOutlast(deadline, callAt: now) {
            return await self.askInBackground(request, at: now, until: deadline)
        }
        return await self.send(request, at: now)
    }

    @inline(__always)
    private func send(_ request: LockRequest, at now: Instant) async -> StoreAnswer {
        do {
            return StoreAnswer(sentAt: now, reply: .success(try await self.store.acquire(request)))
        } catch {
            return StoreAnswer(sentAt: now, reply: .failure(error))
        }
    }

    /// Sends an acquire request in a task of the service, so that the caller can return at its deadline.
    ///
    /// The store gets at least the configured time to answer. A lock that is granted after that is released. If the store is not
    /// connected in time, nothing is sent.
    @inline(never)
    private func askInBackground(_ request: LockRequest, at now: Instant, until deadline: Instant) async -> StoreAnswer
    {
        let limit = max(deadline, now.advanced(by: self.configuration.shortestRequest))
        let answer = await self.call(for: request.id, until: limit) {
            if let store = self.store as? any ConnectingStore {
                do {
                    try await store.awaitConnection(within: now.duration(to: limit) - Self.reportingTime)
                } catch {
                    return StoreAnswer(sentAt: now, reply: .failure(error), wasSent: false)
                }
            }
            return await self.send(request, at: now)
        } late: { answer in
            if case .success(.waiting(let waiting)) = answer.reply {
                // The next requests may get no reply in time either, and rely on this one.
                self.changeLocalLock(request.resource) {
                    $0.noteQueued(request.id, behind: waiting.blockers, at: self.now)
                }
            }
            if answer.mayHold { await self.giveUp(request) }
        }
        if let answer { return answer }
        let hasStopped = self.state.withLock { $0.phase == .stopped }
        return StoreAnswer(
            sentAt: now,
            reply: .failure(hasStopped ? self.stoppedError : Self.silence),
            isAbandoned: true
        )
    }

    /// Records that the store has answered.
    func noteAnswer(at now: Instant) {
        self.answered.store(self.origin.duration(to: now).nanoseconds, ordering: .relaxed)
    }

    /// Records that the store may not be answering.
    func noteSilence() { self.answered.store(.min, ordering: .relaxed) }

    /// Returns whether a call may last beyond a deadline.
    ///
    /// A store that has just answered is expected to answer again. A call that starts after the deadline is made
    /// directly, because a caller with a limit of zero still needs the reply.
    private func mayOutlast(_ deadline: Instant, callAt now: Instant) -> Bool {
        guard now < deadline, now.duration(to: deadline) < Self.longestCall else { return false }
        let answered = self.answered.load(ordering: .relaxed)
        return answered == .min || self.origin.duration(to: now).nanoseconds - answered >= Self.freshness.nanoseconds
    }

    /// Makes a call in a task of the service.
    ///
    /// - Parameters:
    ///   - id: The id of the request. Each request has at most one such call at a time.
    ///   - limit: When to return without a reply.
    ///   - call: The call. It continues after the limit.
    ///   - late: Handles a reply that arrives after the limit.
    /// - Returns: The reply, or `nil` when it did not arrive in time.
    func call<Reply: Sendable>(
        for id: RequestID,
        until limit: Instant,
        _ call: @escaping @Sendable () async -> Reply,
        late: @escaping @Sendable (Reply) async -> Void
    ) async -> Reply? {
        let event = Wakeup()
        let handover = CallReply<Reply>()
        let isRunning = self.state.withLock { state in
            guard state.phase == .running else { return false }
            state.callers[id] = event
            state.calls.append {
                let reply = await call()
                if handover.put(reply) { event.wake(.finished) } else { await late(reply) }
            }
            _ = Self.setTimer(.call(id), at: limit, in: &state)
            return true
        }
        guard isRunning else { return await call() }
        self.timerEvent.wake(.timer)
        // Not interrupted by cancellation, because the caller must learn whether it has to release a lock.
        _ = await event.waitUncancelled()
        self.state.withLock { state in
            state.callers[id] = nil
            state.wheel.clear(.call(id))
        }
        return handover.take()
    }

    /// Begins short steps of work in a task of the service, which cancels it when it stops; does nothing unless it runs.
    func runLater(_ work: @escaping @Sendable () async -> Void) {
        self.state.withLock { if $0.phase == .running { $0.calls.append(work) } }
        self.timerEvent.wake(.timer)
    }
}

extension LockService {
    /// Runs work in a task of the service, which the caller's cancellation does not reach, and waits for it.
    ///
    /// - Returns: Its result, or `nil` if the service has stopped meanwhile.
    package func runUncancelled<Result: Sendable>(_ work: @escaping @Sendable () async -> Result) async -> Result? {
        let limit = self.engine.now.advanced(by: Limits.maximumLease)
        return await self.engine.call(for: self.engine.identifiers.requestID(), until: limit) {
            await self.besideRenewals(work)
        } late: { _ in
        }
    }

    /// Begins work in a task of the service, which cancels it when it stops; does nothing unless the service runs.
    package func runInBackground(_ work: @escaping @Sendable () async -> Void) {
        self.engine.runLater { await self.besideRenewals(work) }
    }

    /// Runs work where it delays no renewal; a simulation has one executor for everything.
    private func besideRenewals<Result: Sendable>(_ work: @Sendable () async -> Result) async -> Result {
        guard self.engine.renewalExecutor != nil else { return await work() }
        return await withTaskExecutorPreference(globalConcurrentExecutor) { await work() }
    }
}
