// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// What a lease and a term of a leader have in common.
protocol Held: Sendable {
    var fencingToken: FencingToken { get }
    var validUntil: ContinuousClock.Instant { get }
    /// After the release, returns its reply again.
    func release() async -> ReleaseReply
}

extension Lease: Held {}

extension LeadershipTerm: Held {
    var fencingToken: FencingToken { self.token }

    func release() async -> ReleaseReply { await self.resign() }
}

/// Records one attempt to acquire and hold a lock.
///
/// The process can be paused between any two steps. What the history says must be true nevertheless, so each time is
/// read before the deadline that is recorded with it.
final class Attempt: Sendable {
    private let journal: Journal
    private let resource: Resource
    private let mode: LockMode
    private let number: Int
    /// The lock, and its last recorded deadline.
    private let state = Mutex<(held: any Held, deadline: ContinuousClock.Instant)?>(nil)

    /// Records the request.
    init(_ resource: Resource, mode: LockMode, of worker: Worker) {
        (self.journal, self.resource, self.mode) = (worker.journal, resource, mode)
        self.number = worker.attempts.add(1, ordering: .relaxed).newValue
        self.record(.requested(mode))
    }

    /// Records the work under a scoped lock, whose cancellation is the notification of a loss.
    func holding(_ held: some Held, _ work: () async throws -> Void) async throws {
        let (now, deadline) = (ContinuousClock.now, held.validUntil)
        self.state.withLock { $0 = (held, deadline) }
        self.record(.granted(self.mode, held.fencingToken, validUntil: deadline), at: now)
        defer { self.recordWhileHeld(.releasing) }
        try await withTaskCancellationHandler(operation: work) { self.recordWhileHeld(.lost(.deadline)) }
    }

    /// Keeps the lock for some time.
    func keep(for duration: Duration) async throws {
        let end = ContinuousClock.now + duration
        while .now < end {
            try await Task.sleep(until: min(end, .now + .milliseconds(100)))
            self.recordRenewal()
        }
    }

    /// Records an event after the renewals before it.
    func recordWhileHeld(_ kind: HistoryEvent.Kind) {
        let now = ContinuousClock.now
        self.recordRenewal(before: now)
        self.record(kind, at: now)
    }

    /// Records the end of the call with its error, and returns whether the lock was granted.
    func end(throwing error: (any Error)?) async -> Bool {
        guard let held = self.state.withLock({ $0?.held }) else {
            self.record(.notGranted)
            return false
        }
        let reply = await held.release()
        // The work's own error wins over `lost`.
        if let error, (error as? LockError)?.code == .lost || reply == .alreadyLost {
            self.journal.record(.threwLost(attempt: self.number))
        }
        self.record(.released(reply))
        return true
    }

    /// Records a later deadline, which promises that the lock was held without a gap since the one before.
    private func recordRenewal(before now: ContinuousClock.Instant = .now) {
        self.state.withLock { state in
            guard let (held, last) = state, case let deadline = held.validUntil, deadline > last else { return }
            self.record(.renewed(validUntil: deadline), at: min(now, last))
            state = (held, deadline)
        }
    }

    private func record(_ kind: HistoryEvent.Kind, at time: ContinuousClock.Instant = .now) {
        self.journal.record(.lock(self.resource, attempt: self.number, kind), at: time)
    }
}
