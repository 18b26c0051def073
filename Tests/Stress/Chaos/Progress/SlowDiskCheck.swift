// SPDX-License-Identifier: Apache-2.0

import Holdfast

/// Slow is not silent: while each flush of all servers is slow, most calls succeed. The last worker stays idle.
struct SlowDiskCheck {
    /// Longer than a session waits for a silent server at first.
    private static let flushTime = Duration.milliseconds(1700)
    /// Longer than the default session.
    private static let duration = Duration.seconds(35)
    private static let busyWorkers = WorkerPool.size - 1

    let disks: PreloadedLibrary

    func run(in scenario: Scenario) async throws {
        let calls = SharedCount()
        let failures = SharedCount()
        let end = ContinuousClock.now + Self.duration
        // As in a service that has run for a while, the nodes above those of the locks exist.
        let neighbour = try await scenario.acquire("neighbour", in: Self.busyWorkers)
        try self.disks.setFlushTime(Self.flushTime)
        await scenario.inTasks(2 * Self.busyWorkers) { number in
            while .now < end {
                calls.increment()
                do {
                    await scenario.release(try await scenario.acquire("order-\(number)", in: number % Self.busyWorkers))
                } catch let error as CallError where error.hasCode(.storeUnavailable) {
                    failures.increment()
                }
            }
        }
        try self.disks.setFlushTime(.zero)
        await scenario.release(neighbour)
        note("with slow disks, \(failures.value) of \(calls.value) calls have failed")
        if failures.value > calls.value / 4 { scenario.record("more than a quarter have failed", against: .trueErrors) }
    }
}
