// SPDX-License-Identifier: Apache-2.0

import Holdfast

/// Nobody starves: the waiters of one worker get a lock that rivals in other workers take again and again.
struct StarvationCheck: ProgressCheck {
    /// Tasks that want the lock in one mode.
    struct Tasks: Sendable {
        let count: Int
        let mode: LockMode
        let workers: [Int]

        func worker(of number: Int) -> Int { self.workers[number % self.workers.count] }
    }

    static let writerBehindReaders = StarvationCheck(
        name: "a writer behind 4 readers",
        waiters: Tasks(count: 1, mode: .exclusive, workers: [1]),
        rivals: Tasks(count: 4, mode: .shared, workers: [2, 3]),
        holdTime: .milliseconds(400)
    )
    static let readerBehindWriters = StarvationCheck(
        name: "a reader behind 4 writers",
        waiters: Tasks(count: 1, mode: .shared, workers: [1]),
        rivals: Tasks(count: 4, mode: .exclusive, workers: [2, 3]),
        holdTime: .milliseconds(200)
    )
    static let writerBehindManyReaders = StarvationCheck(
        name: "a writer behind 200 readers",
        waiters: Tasks(count: 1, mode: .exclusive, workers: [1]),
        rivals: Tasks(count: 200, mode: .shared, workers: [3]),
        holdTime: .seconds(1)
    )
    static let manyReadersBehindWriters = StarvationCheck(
        name: "200 readers behind 2 writers",
        waiters: Tasks(count: 200, mode: .shared, workers: [1]),
        rivals: Tasks(count: 2, mode: .exclusive, workers: [2, 3]),
        holdTime: .milliseconds(500)
    )

    let name: String
    let waiters: Tasks
    let rivals: Tasks
    /// How long a rival holds the lock.
    let holdTime: Duration

    /// Each rival can have asked before a waiter, and once more while the waiter's request is on its way.
    private var overtakingLimit: Int { 2 * self.rivals.count }

    func run(in scenario: Scenario) async throws {
        let grants = SharedCount()
        async let _: Void = self.compete(in: scenario, counting: grants)
        try await wait(atMost: Scenario.waitLimit) { grants.value >= self.rivals.count }

        let overtaking = SharedCount()
        // The waiters arrive one after another, because a process sends a whole burst to the store at once.
        await scenario.inTasks(self.waiters.count, interval: .milliseconds(5)) { number in
            let start = ContinuousClock.now
            let grantsAtStart = grants.value
            let lock = try await scenario.acquire(
                "catalog",
                mode: self.waiters.mode,
                in: self.waiters.worker(of: number),
                waitLimit: Scenario.waitLimit
            )
            scenario.findings.measure(.now - start, for: .nobodyStarves)
            overtaking.raise(to: grants.value - grantsAtStart)
            await scenario.release(lock)
        }
        if overtaking.value > self.overtakingLimit {
            let message = "\(overtaking.value) grants went before a waiter, and the limit is \(self.overtakingLimit)"
            scenario.record(message, against: .nobodyStarves)
        }
    }

    /// Runs the rivals until the task is cancelled; they start one after another, so that the holds of readers overlap.
    private func compete(in scenario: Scenario, counting grants: SharedCount) async {
        await scenario.inTasks(self.rivals.count, interval: self.holdTime / self.rivals.count) { number in
            let worker = self.rivals.worker(of: number)
            while !Task.isCancelled {
                let lock = try await scenario.acquire("catalog", mode: self.rivals.mode, in: worker)
                grants.increment()
                try? await Task.sleep(for: self.holdTime)
                await scenario.release(lock)
            }
        }
    }
}
