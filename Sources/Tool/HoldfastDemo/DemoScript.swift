// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Decides which worker of the demo to kill or stop, and when.
///
/// It reads the events of the log and does no I/O.
package struct DemoScript: Sendable {
    /// An action on a worker.
    package enum Action: Sendable, Hashable {
        /// Send this signal.
        case signal(Int32, worker: Int)
    }

    private enum Phase: Sendable, Hashable {
        case beforeKill
        case afterKill(worker: Int, token: UInt64)
        case beforeStop
        case stopped(worker: Int, token: UInt64)
        case continued(worker: Int, token: UInt64)
        case done
    }

    private var phase = Phase.beforeKill
    private let killAfter: Int64
    private let stopAfter: Int64
    /// The killed worker, and the time.
    package private(set) var killed: (worker: Int, time: Int64)?

    /// Creates a script for a run between two times in nanoseconds since boot.
    package init(start: Int64, end: Int64) {
        self.killAfter = start + (end - start) / 5
        self.stopAfter = start + (end - start) * 2 / 5
    }

    /// Whether all actions are done.
    package var isDone: Bool { self.phase == .done }

    /// Handles an event.
    ///
    /// - Parameters:
    ///   - event: The event.
    ///   - now: The time in nanoseconds since boot.
    /// - Returns: The next action, if there is one.
    package mutating func action(after event: DemoEvent, now: Int64) -> Action? {
        switch (self.phase, event.kind) {
        case (.beforeKill, .begin) where event.time >= self.killAfter:
            self.phase = .afterKill(worker: event.worker, token: event.token)
            self.killed = (event.worker, now)
            return .signal(SIGKILL, worker: event.worker)
        case (.afterKill(_, let token), .wrote) where event.token > token: self.phase = .beforeStop
        case (.beforeStop, .begin) where event.time >= self.stopAfter:
            self.phase = .stopped(worker: event.worker, token: event.token)
            return .signal(SIGSTOP, worker: event.worker)
        case (.stopped(let worker, let token), .wrote) where event.token > token:
            self.phase = .continued(worker: worker, token: token)
            return .signal(SIGCONT, worker: worker)
        case (.stopped(let worker, let token), .wrote) where event.token == token:
            // The worker had finished before the signal arrived: continue it, and stop another one.
            self.phase = .beforeStop
            return .signal(SIGCONT, worker: worker)
        case (.continued(_, let token), .refused) where event.token == token: self.phase = .done
        default: break
        }
        return nil
    }
}
