// SPDX-License-Identifier: Apache-2.0

package import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

/// Observes the leases of a worker, which the cache engine acquires and releases, and logs their ends.
package final class DemoLeases: LockObserver {
    private struct State {
        /// The ends of the held leases, in nanoseconds since boot, by their tokens.
        var ends: [UInt64: Int64] = [:]
    }

    private let worker: Int
    private let log: DemoLog
    private let state = Mutex(State())

    /// Creates an observer for the locks of a worker.
    package init(worker: Int, log: DemoLog) {
        self.worker = worker
        self.log = log
    }

    /// The end of a lease as it was granted, in nanoseconds since boot; the current time if it is not held.
    package func end(of token: UInt64) -> Int64 { self.state.withLock { $0.ends[token] } ?? BootTime.now }

    /// Records grants and their ends.
    package func observe(_ event: LockEvent) {
        switch event {
        case .acquired(let acquisition):
            let grant = acquisition.grant
            self.state.withLock { $0.ends[grant.fencingToken.rawValue] = BootTime.of(grant.validUntil) }
        case .released(let grant, _, _), .lost(let grant, _, _):
            let token = grant.fencingToken.rawValue
            // A lease that was lost before its release has already ended.
            guard self.state.withLock({ $0.ends.removeValue(forKey: token) }) != nil else { return }
            // If the log cannot be written, the worker fails at its next event.
            try? self.log.append(
                DemoEvent(
                    time: BootTime.now,
                    worker: self.worker,
                    kind: .ended,
                    token: token,
                    value: BootTime.of(grant.validUntil)
                )
            )
        default: break
        }
    }
}
