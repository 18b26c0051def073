// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Requests that wait in the store, and their withdrawal.
extension Engine {
    /// Registers a waiting request.
    ///
    /// A signal that arrived earlier wakes it at once.
    ///
    /// - Parameters:
    ///   - id: The request.
    ///   - call: For a client, the key of this call and its timer; a task uses the id of its request.
    /// - Returns: The event that is woken by signals, timers and the end of the service.
    func beginWaiting(_ id: RequestID, call: RequestID? = nil) -> Wakeup {
        let event = Wakeup()
        let isEarly = self.state.withLock { state in
            let early = state.earlyGrants.take(id)
            state.waiting[call ?? id] = Waiting(event: event, handOver: early.flatMap(\.self))
            if let call { state.clientCalls[id, default: []].append(call) }
            // After the end of the service, nothing else wakes a new request.
            if state.phase == .stopped { event.wake(.stopped) }
            return early != nil
        }
        if isEarly { event.wake(.signal) }
        return event
    }

    /// Changes the id of a waiting request.
    func moveWaiting(from old: RequestID, to new: RequestID, event: Wakeup) {
        self.state.withLock { state in
            state.wheel.clear(.wait(old))
            if state.waiting.removeValue(forKey: old) != nil {
                state.waiting[new] = Waiting(event: event)
            }
        }
    }

    /// Removes a request, or one call of a client, that no longer waits.
    func stopWaiting(_ id: RequestID, call: RequestID? = nil) {
        self.state.withLock { state in
            state.waiting[call ?? id] = nil
            state.wheel.clear(.wait(call ?? id))
            guard let call else { return }
            let others = state.clientCalls[id]?.filter { $0 != call } ?? []
            state.clientCalls[id] = others.isEmpty ? nil : others
        }
    }

    /// Returns the lock that was handed over to a waiting request, in the form of a reply.
    ///
    /// Each hand-over is returned once.
    func takeHandOver(of id: RequestID) -> StoreAnswer? {
        let handOver = self.state.withLock { state in
            defer { state.waiting[id]?.handOver = nil }
            return state.waiting[id]?.handOver
        }
        return handOver.map { StoreAnswer(sentAt: $0.since, reply: .success(.granted($0.token))) }
    }

    /// Returns after which time to send the request again if no signal arrives.
    ///
    /// This is the time that the store suggests, but at most one claim timeout for each position in the queue. If a signal
    /// is lost, the next waiter is therefore delayed by one claim timeout instead of a lease. Several dead waiters in a
    /// row are skipped after their claim timeouts. Each request asks three times within ``queueTimeout``.
    func checkDelay(after waiting: AcquireReply.Waiting) -> Duration {
        let claims = min(max(waiting.position, 0), Limits.maximumWaiters) + 1
        let own = min(self.configuration.claimTimeout * claims, Self.queueTimeout / 3)
        let delay = max(min(waiting.checkAfter, own), Self.shortestCheck)
        return delay + self.identifiers.jitter(upTo: delay / 16)
    }

    /// The shortest time between checks.
    ///
    /// It prevents a busy loop if the store suggests to ask again at once.
    private static let shortestCheck: Duration = .milliseconds(1)
    /// How long a request stays in the queue without asking, so that those of dead processes disappear.
    static let queueTimeout: Duration = .seconds(30)

    /// Returns how long the store keeps a request: beyond its wait, until the next one of this process has its place.
    ///
    /// A store without hand-over keeps no places, and needs the exact limit to settle split votes in time.
    func queueTime(for wait: Duration) -> Duration {
        let margin = self.capabilities.handsOver ? Self.grace : .zero
        return wait > .zero ? min(wait, Self.queueTimeout - margin) + margin : .zero
    }

    /// Makes a request independent of this process, if the store ends requests with their process.
    func detach(_ request: GrantKey) async throws {
        if let store = self.store as? any DetachableStore { try await store.detach(request) }
    }

    // MARK: - Giving up

    /// Withdraws a request at the end of its wait limit.
    ///
    /// A call that takes longer than ``grace`` continues in the background.
    func giveUp(_ request: LockRequest, until deadline: Instant?) async {
        guard deadline != nil else {
            await self.giveUp(request)
            return
        }
        _ = await self.call(for: request.id, until: self.now.advanced(by: Self.grace)) {
            await self.giveUp(request)
        } late: { _ in
        }
    }

    /// Withdraws a request, whether it is queued or granted.
    ///
    /// If the call fails, it is repeated in the background until the request can no longer hold anything.
    ///
    /// - Returns: Where the request was, or `nil` when that is unknown.
    @discardableResult
    func giveUp(_ request: LockRequest) async -> WithdrawReply? {
        do {
            return try await self.store.withdraw(request.key)
        } catch {
            self.warn(.cleanUpFailed(request.resource, error))
            // The request can stay queued until its wait limit, or a grant until its lease has expired.
            self.cleanUpLater(request.key, until: self.now.advanced(by: request.lease))
            return nil
        }
    }

    /// Withdraws a grant or a queued request later, in the background.
    func cleanUpLater(_ key: GrantKey, until: Instant) {
        var mustWake = false
        self.state.withLock { state in
            guard state.phase == .running else { return }
            state.cleanUps[key.id] = CleanUp(
                key: key,
                until: until,
                schedule: RetrySchedule(base: .milliseconds(50), cap: .seconds(1))
            )
            mustWake = Self.setTimer(.cleanUp(key.id), at: self.now.advanced(by: .milliseconds(50)), in: &state)
        }
        if mustWake { self.timerEvent.wake(.timer) }
    }

    /// The error of a request that has reached its wait limit.
    func timeout(of request: LockRequest, blockers: [Holder]) -> LockError {
        let holders = blockers.map { holder in
            holder.heldFor.map { "\(holder.name) for \($0.brief)" } ?? holder.name
        }
        let suffix = holders.isEmpty ? "" : "; held by " + holders.joined(separator: ", ")
        return LockError(
            .timeout,
            "\(request.resource) was not free within the wait limit\(suffix)",
            blockers: blockers
        )
    }
}
