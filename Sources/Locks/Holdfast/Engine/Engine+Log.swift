// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// Which failures a lock service without a logger writes to standard error.
package enum FailureLogging: Sendable, Comparable {
    /// Nothing.
    case off
    /// Those of schedules, elections and records, which no caller learns of.
    case background
    /// Also lost locks, deadlocks and failed releases.
    case all
}

extension Engine {
    /// Returns standard error if failures of a kind go there.
    func standardErrorLog(for kind: FailureLogging) -> LockEventLog? {
        self.logSink == nil && self.state.withLock({ $0.failureLogging >= kind })
            ? LockEventLog(sink: StandardErrorLog.shared) : nil
    }

    /// The log for failures that are no events.
    var log: (any LogSink)? { self.logSink ?? self.standardErrorLog(for: .background)?.sink }

    /// Reports a rare event that needs attention, also without an observer.
    @inline(never)
    func warn(_ event: LockEvent) {
        self.observe(event)
        self.standardErrorLog(for: .all)?.observe(event)
    }
}

extension LockService {
    /// The log for failures that are no events.
    package var log: (any LogSink)? { self.engine.log }

    /// Sets which failures go to standard error.
    package func logFailures(_ logging: FailureLogging) { self.engine.state.withLock { $0.failureLogging = logging } }

    /// The schedules and elections that wait for the store, each with the reason.
    package var backgroundFailures: [(resource: Resource, error: LockError)] {
        self.engine.state.withLock { Array($0.backgroundFailures.values) }
    }
}
