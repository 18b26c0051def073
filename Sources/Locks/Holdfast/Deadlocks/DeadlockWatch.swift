// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// A request that waits in the store while its owner holds other locks.
struct Suspect: Sendable {
    let key: GrantKey
    let owner: OwnerID
    /// The references of those locks.
    let holding: [String]
    /// The id of the request in the local wait queue, or that of a client's call.
    let localID: RequestID
}

/// The deadlock checks of one waiting request: when the next one is due, and what they have found.
final class DeadlockWatch: Sendable {
    typealias Instant = Engine.Instant

    private struct State {
        var pause: Duration
        /// The deadlock that was reported last, so that each is reported once.
        var reported: Deadlock?
        /// The cycle that the last check found, and from when the ages of its requests are ignored.
        var lastCycle: (cycle: Deadlock, overdueAt: Instant)?
        var ticket: WaitRegistry.Ticket?
        var verdict: LockError?
        var hasEnded = false
    }

    /// How long a slow process may take for the check that makes it give up.
    private static let checkAllowance: Duration = .seconds(2)

    let suspect: Suspect
    private let engine: Engine
    private let event: Wakeup
    private let delay: Duration
    private let state: Mutex<State>
    private let begunChecks = Atomic(0)

    /// Begins the checks of a request, which ``end()`` ends; `nil` if the service makes none.
    init?(of suspect: Suspect, since arrival: Instant, waking event: Wakeup, in engine: Engine) {
        guard let delay = engine.state.withLock({ $0.localQueue.rules.deadlockDelay }) else { return nil }
        self.suspect = suspect
        self.engine = engine
        self.event = event
        self.delay = delay
        self.state = Mutex(State(pause: delay))
        engine.state.withLock { $0.watches[suspect.localID] = self }
        engine.countWait(keeping: suspect.holding, step: 1)
        self.schedule(at: max(arrival, self.lastMove ?? arrival).advanced(by: delay))
    }

    var reference: String { self.suspect.key.id.reference }
    var hasEnded: Bool { self.state.withLock { $0.hasEnded } }
    /// How many checks have begun; the engine reads it while its own mutex is locked.
    var checks: Int { self.begunChecks.load(ordering: .relaxed) }
    /// Whether the store has to record the wait: at first, and later now and then, because it can lose the record.
    var needsRecord: Bool { self.checks == 1 || self.state.withLock { $0.pause >= DeadlockPolicy.maximumPause } }
    /// The error with which the request has to give up, if any.
    var verdict: LockError? { self.state.withLock { $0.verdict } }

    private var lastMove: Instant? {
        self.engine.state.withLock { $0.localQueue[self.suspect.key.resource]?.lastMove(before: self.suspect.localID) }
    }

    private func schedule(at instant: Instant) { self.engine.setTimer(.deadlocks(self.suspect.localID), at: instant) }

    /// Registers the request for the other services of this process, and schedules the next check.
    ///
    /// - Returns: Whether to check now; a queue that moves is not deadlocked.
    func beginCheck() -> Bool {
        let now = self.engine.now
        if let due = self.lastMove?.advanced(by: self.delay), now < due {
            self.schedule(at: due)
            return false
        }
        let pause = self.state.withLock { state -> Duration? in
            guard !state.hasEnded, state.verdict == nil else { return nil }
            state.ticket = state.ticket ?? WaitRegistry.shared.enter(self.suspect, of: self.engine)
            state.pause = min(state.pause * 2, max(state.pause, DeadlockPolicy.maximumPause))
            self.begunChecks.add(1, ordering: .relaxed)
            return state.pause
        }
        if let pause { self.schedule(at: now.advanced(by: pause)) }
        return pause != nil
    }

    /// Records the cycle that a check found without regard to ages.
    ///
    /// - Returns: Whether the request that should give up because of its age has had enough time and did not. This
    ///   happens when two stores disagree about which request is the youngest.
    func sees(_ cycle: Deadlock?) -> Bool {
        let now = self.engine.now
        return self.state.withLock { state in
            guard let cycle else {
                state.lastCycle = nil
                return false
            }
            if let last = state.lastCycle, cycle.isConfirmed(by: last.cycle) { return now >= last.overdueAt }
            // A store may show a wait only from its first check on, so the youngest request may not have seen the cycle
            // yet. Pauses double, so its next check is no further away than its age and the first delay.
            let candidates = cycle.cycle.map(\.from.waiter).filter { $0.priority == cycle.victim.waiter.priority }
            let age = candidates.compactMap(\.waitingFor).min() ?? .zero
            let pause = min(age, DeadlockPolicy.maximumPause) + self.delay
            state.lastCycle = (cycle, now.advanced(by: pause + Self.checkAllowance))
            return false
        }
    }

    /// Reports a proven deadlock whose victim is this request, and makes it give up if the policy says so.
    func convict(in deadlock: Deadlock) {
        let isNew = self.state.withLock { state in
            guard let ticket = state.ticket else { return false }
            guard case .detect = self.engine.configuration.deadlocks else {
                defer { state.reported = deadlock }
                return !deadlock.isConfirmed(by: state.reported)
            }
            return WaitRegistry.shared.claim(deadlock, in: self.engine, with: ticket)
        }
        guard isNew else { return }
        self.engine.warn(.deadlock(deadlock))
        guard case .detect = self.engine.configuration.deadlocks else { return }
        let error = LockError(
            .deadlock,
            "waiting for '\(self.suspect.key.resource)' would never end: \(deadlock)",
            blockers: deadlock.cycle[0].grant.map { [$0] } ?? [],
            deadlock: deadlock
        )
        self.state.withLock { $0.verdict = error }
        self.event.wake(.timer)
    }

    /// Ends the checks, because the request no longer waits.
    func end() {
        let ticket = self.state.withLock { state in
            state.hasEnded = true
            return state.ticket.take()
        }
        if let ticket { WaitRegistry.shared.leave(ticket) }
        self.engine.countWait(keeping: self.suspect.holding, step: -1)
        self.engine.state.withLock { state in
            state.watches[self.suspect.localID] = nil
            state.wheel.clear(.deadlocks(self.suspect.localID))
        }
    }
}
