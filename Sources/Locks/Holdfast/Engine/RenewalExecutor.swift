// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import Synchronization

/// A thread of the lock service that renews leases and ends them in time.
///
/// Swift's thread pool is shared by the whole process. Code that blocks or computes for a long time can occupy all its
/// threads, and leases that are renewed there would expire. Timers run on this thread for the same reason, because
/// `Task.sleep` resumes on the shared pool. Source: SE-0417.
final class RenewalExecutor: TaskExecutor {
    /// The longest timer.
    ///
    /// Dispatch timers stop while the machine is suspended, so a longer timer could be late by the time of the
    /// suspension.
    private static let longestSleep: Duration = .seconds(60)

    private let queue = DispatchQueue(label: "holdfast.renewals", qos: .userInitiated)
    /// The number of the latest timer.
    ///
    /// Earlier timers are ignored.
    private let armed = Mutex<UInt64>(0)

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.queue.async { unsafe job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Sets a timer, which replaces the previous one.
    func wake(after pause: Duration, _ done: @escaping @Sendable () -> Void) {
        let number = self.armed.withLock { number in
            number += 1
            return number
        }
        let nanoseconds = max(0, min(pause, Self.longestSleep).nanoseconds)
        self.queue.asyncAfter(deadline: .now() + .nanoseconds(Int(nanoseconds))) { [weak self] in
            guard let self, self.armed.withLock({ $0 == number }) else { return }
            done()
        }
    }
}
