// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Synchronization

/// A time limit for waiting until other processes unlock the file.
///
/// SQLite's own busy handler waits for at least a millisecond, but a lock command keeps the file locked for only about
/// 50 µs.
package final class BusyTimeout: Sendable {
    /// The number of attempts for which other threads get the processor, before the thread sleeps.
    private static let yields = 4

    private let limit: Duration
    private let maySleep = Atomic(true)
    private let started = Mutex<ContinuousClock.Instant?>(nil)

    /// Creates a timeout.
    ///
    /// - Parameter limit: The total time that one transaction may wait.
    package init(limit: Duration) { self.limit = limit }

    /// Runs a function on a thread that must not sleep, so that each wait ends after a few attempts.
    func withoutSleep<Result>(_ body: () throws -> Result) rethrows -> Result {
        self.maySleep.store(false, ordering: .relaxed)
        defer { self.maySleep.store(true, ordering: .relaxed) }
        return try body()
    }

    /// Waits for a short time, unless the limit has passed.
    ///
    /// - Parameter attempt: The number of earlier attempts to lock the file; 0 restarts the time.
    /// - Returns: Whether to try again.
    package func shouldRetry(after attempt: Int) -> Bool {
        let now = ContinuousClock.now
        let start = self.started.withLock { started in
            if attempt == 0 || started == nil { started = now }
            return started ?? now
        }
        guard start.duration(to: now) < self.limit else { return false }
        guard attempt >= Self.yields else {
            sched_yield()
            return true
        }
        guard self.maySleep.load(ordering: .relaxed) else { return false }
        // The pause grows from 50 µs to 1 ms.
        var pause = timespec(tv_sec: 0, tv_nsec: min(50_000 << min(attempt / 8, 5), 1_000_000))
        nanosleep(&pause, nil)
        return true
    }
}
