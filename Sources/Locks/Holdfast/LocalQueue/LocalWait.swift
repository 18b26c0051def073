// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The wait of a request that has not been sent yet; it ends with the errors of the requests before it in the store.
struct LocalWait {
    let engine: Engine
    let request: LockRequest
    let arrival: Engine.Instant
    let deadline: Engine.Instant?

    /// Waits until the request can be sent.
    ///
    /// - Throws: The error that ended the wait. The request has left the queue then.
    func admission(by event: Wakeup) async throws {
        let span = self.engine.profiler.begin(.localQueue, of: self.request.resource)
        self.engine.countWait(keeping: self.request.holding, step: 1)
        defer {
            self.engine.countWait(keeping: self.request.holding, step: -1)
            self.engine.stopWaiting(self.request.id)
            span?.end()
        }
        do {
            var reasons: Wakeup.Reasons = []
            while true {
                let outageEnd = try self.checkOutage()
                if reasons.contains(.admitted) { return }
                if let deadline = self.deadline, self.engine.now >= deadline {
                    throw self.engine.errorAtDeadline(of: self.request, since: self.arrival)
                }
                if reasons.contains(.timer) { self.engine.changeLocalLock(self.request.resource) { _ in } }
                if let end = [self.deadline, outageEnd].compactMap(\.self).min() {
                    self.engine.wake(self.request.id, by: end)
                }
                reasons = await event.wait()
                if reasons.contains(.cancelled) { throw CancellationError() }
                if reasons.contains(.stopped) { throw self.engine.stoppedError }
            }
        } catch {
            self.engine.leaveLocalQueue(self.request.key)
            throw error
        }
    }

    /// - Returns: When the present outage will have lasted too long for this request; `nil` without an outage.
    private func checkOutage() throws -> Engine.Instant? {
        guard let outage = self.engine.state.withLock({ $0.localQueue[self.request.resource]?.outage }) else {
            return nil
        }
        let end = max(outage.since, self.arrival).advanced(by: self.engine.configuration.outageTimeout)
        guard self.engine.now < min(end, self.deadline ?? end) else { throw outage.error }
        return end
    }
}

extension Engine {
    /// Returns the error of a request that has no reply at its deadline, whether it was sent or not.
    ///
    /// It is a timeout if the lock was seen in use while the request waited, unless calls have failed since.
    func errorAtDeadline(of request: LockRequest, since arrival: Instant) -> LockError {
        if let outage = self.state.withLock({ $0.localQueue[request.resource]?.outage }) { return outage.error }
        let now = self.now
        let (unansweredSince, named, leases) = self.state.withLock { state in
            let lock = state.localQueue[request.resource]
            return (
                lock == nil ? arrival : lock?.unansweredSince(for: arrival), lock?.blockers(at: now) ?? [],
                (lock?.grants ?? []).compactMap { state.leases[$0] }
            )
        }
        if let unansweredSince, unansweredSince.duration(to: now) >= self.configuration.shortestRequest {
            return Self.silence
        }
        let own = leases.map { lease in
            Holder(
                reference: lease.key.id.reference,
                owner: lease.owner,
                mode: lease.mode,
                fencingToken: lease.token,
                heldFor: lease.acquiredAt.duration(to: now),
                remaining: now.duration(to: lease.validUntil)
            )
        }
        let references = Set(own.map(\.reference))
        return self.timeout(of: request, blockers: own + named.filter { !references.contains($0.reference) })
    }
}
