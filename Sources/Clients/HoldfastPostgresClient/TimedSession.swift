// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import Synchronization

/// A session that is closed at a deadline, or when the last reference to it is gone.
///
/// The server cannot keep the deadline: a commit waits for a missing standby whatever `statement_timeout` is, and
/// reports success if it is cancelled.
final class TimedSession: Sendable {
    /// Opens the sessions of a pool.
    struct Source {
        let connect: PoolConnections.Connect
        /// A permit for each connection that the server may have, which comes back when it no longer has it.
        let slots: TimedSemaphore
        let timeout: Duration
    }

    private struct State {
        var deadline: ContinuousClock.Instant?
        /// When the next timer fires.
        ///
        /// A deadline that moves later needs no new timer.
        var timer: ContinuousClock.Instant?
        var hasTimedOut = false
        var isClosed = false
    }

    private let session: any PostgresSession
    private let slots: TimedSemaphore
    private let state = Mutex(State())

    init(from source: Source) async throws(PostgresFailure) {
        guard await source.slots.wait(atMost: source.timeout) else {
            throw PostgresFailure("there is no answer on the earlier connections, which still fill the pool")
        }
        do { self.session = try await source.connect() } catch {
            source.slots.signal()
            throw error as? PostgresFailure ?? PostgresFailure("\(error)")
        }
        self.slots = source.slots
    }

    deinit { self.close() }

    var isClosed: Bool { self.state.withLock { $0.hasTimedOut } || self.session.isClosed }

    /// Makes a call, and closes the session if that takes longer than a limit.
    func call<Reply>(within limit: Duration, _ call: (any PostgresSession) async throws -> Reply)
        async throws(PostgresFailure) -> Reply
    {
        self.close(after: limit)
        defer { self.close(after: nil) }
        do {
            return try await call(self.session)
        } catch {
            if self.state.withLock({ $0.hasTimedOut }) {
                throw PostgresFailure("there is no answer after \(limit.brief)")
            }
            throw error as? PostgresFailure ?? PostgresFailure("\(error)")
        }
    }

    func close() {
        let wasClosed = self.state.withLock { exchange(&$0.isClosed, with: true) }
        guard !wasClosed else { return }
        self.session.close { [slots = self.slots] in slots.signal() }
    }

    /// Replaces the deadline.
    func close(after limit: Duration?) {
        self.state.withLock { state in
            state.deadline = limit.map { .now + $0 }
            self.setTimer(in: &state)
        }
    }

    private func setTimer(in state: inout State) {
        guard let deadline = state.deadline, state.timer.map({ deadline < $0 }) ?? true else { return }
        state.timer = deadline
        let milliseconds = Int(ContinuousClock.now.duration(to: deadline).millisecondsRoundedUp)
        DispatchQueue.global().asyncAfter(deadline: .now() + .milliseconds(milliseconds)) { [weak self] in
            self?.timerFired(for: deadline)
        }
    }

    private func timerFired(for instant: ContinuousClock.Instant) {
        let isDue = self.state.withLock { state in
            if state.timer == instant { state.timer = nil }
            if let deadline = state.deadline, deadline <= .now {
                state.hasTimedOut = true
            } else {
                self.setTimer(in: &state)
            }
            return state.hasTimedOut
        }
        if isDue { self.close() }
    }
}
