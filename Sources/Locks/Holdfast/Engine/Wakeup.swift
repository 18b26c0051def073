// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// Wakes one waiting task, any number of times: for a signal, a timer, an admission or the end of a service.
///
/// Each wait returns all reasons that have occurred since the previous one. A reason that occurs while no task waits is
/// kept for the next wait, so no wake-up is lost. Only one task can wait at a time.
package final class Wakeup: Sendable {
    /// The reasons for a wake-up.
    ///
    /// Other modules define their own from bit 8 on.
    package struct Reasons: OptionSet, Sendable {
        package let rawValue: UInt16

        /// Creates a set of reasons.
        package init(rawValue: UInt16) { self.rawValue = rawValue }

        /// The local wait queue has admitted the request.
        package static let admitted = Reasons(rawValue: 1)
        /// The store has sent a signal for the request.
        package static let signal = Reasons(rawValue: 2)
        /// A timer is due.
        package static let timer = Reasons(rawValue: 4)
        /// The service has stopped.
        package static let stopped = Reasons(rawValue: 8)
        /// The waiting task was cancelled.
        ///
        /// This reason is not kept for the next wait.
        package static let cancelled = Reasons(rawValue: 16)
        /// The lease was lost.
        package static let lost = Reasons(rawValue: 32)
        /// The work that the task waits for has ended.
        package static let finished = Reasons(rawValue: 64)
    }

    private struct State {
        var pending: Reasons = []
        var sleeper: CheckedContinuation<Reasons, Never>?
    }

    private let state = Mutex(State())

    /// Creates an event without reasons.
    package init() {}

    /// Wakes the waiting task, or the next one to wait.
    ///
    /// Not inlined: an asynchronous caller would allocate room for the continuation at its start.
    @inline(never)
    package func wake(_ reasons: Reasons) {
        let woken = self.state.withLock { state -> (CheckedContinuation<Reasons, Never>, Reasons)? in
            guard let sleeper = state.sleeper else {
                state.pending.formUnion(reasons.subtracting(.cancelled))
                return nil
            }
            let all = state.pending.union(reasons)
            state.sleeper = nil
            state.pending = []
            return (sleeper, all)
        }
        if let (sleeper, all) = woken { sleeper.resume(returning: all) }
    }

    /// Waits until there is a reason, and returns all reasons.
    ///
    /// The function is `@concurrent`, so that the continuation never belongs to the caller's actor. Release builds of
    /// Swift 6.3 can lose an inherited isolation when a continuation is resumed from another thread.
    @concurrent
    package func wait() async -> Reasons {
        await withTaskCancellationHandler {
            await withCheckedContinuation { self.sleep($0, heedsCancellation: true) }
        } onCancel: {
            self.wake(.cancelled)
        }
    }

    /// Waits until there is a reason, or until a time, which is the reason `timer`.
    package func wait(until deadline: ContinuousClock.Instant, on clock: any LeaseClock) async -> Reasons {
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                try? await clock.sleep(until: deadline, tolerance: nil)
                if !Task.isCancelled { self.wake(.timer) }
            }
            defer { group.cancelAll() }
            return await self.wait()
        }
    }

    /// Waits until there is a reason, even if the task is cancelled.
    @concurrent
    package func waitUncancelled() async -> Reasons {
        await withCheckedContinuation { self.sleep($0, heedsCancellation: false) }
    }

    private func sleep(_ continuation: CheckedContinuation<Reasons, Never>, heedsCancellation: Bool) {
        let reasons = self.state.withLock { state -> Reasons? in
            // Checked while the mutex is locked: either this code sees the cancellation, or the cancellation handler
            // sees the waiting task.
            let isCancelled = heedsCancellation && Task.isCancelled
            let pending = state.pending.union(isCancelled ? .cancelled : [])
            guard pending.isEmpty else {
                state.pending = []
                return pending
            }
            precondition(state.sleeper == nil, "two tasks wait for one event")
            state.sleeper = continuation
            return nil
        }
        if let reasons { continuation.resume(returning: reasons) }
    }
}

extension Wakeup: LeaseWatcher {
    func leaseWasLost() { self.wake(.lost) }
}
