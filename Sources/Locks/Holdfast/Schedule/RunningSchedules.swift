// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The schedules that run on a lock service, whether a `HoldfastService` or a task of the user has started them.
package final class RunningSchedules: Sendable {
    private final class Entry: Sendable {
        let work: BackgroundWork
        let gracePeriod: Duration
        /// The events of those who wait for its end; `nil` after it.
        private let waiting = Mutex<[Wakeup]?>([])
        /// How the retirement of the record has ended, if the schedule was unscheduled and got that far.
        let retirement = Mutex<Result<Void, any Error>?>(nil)

        init(work: BackgroundWork, gracePeriod: Duration) {
            self.work = work
            self.gracePeriod = gracePeriod
        }

        func end() {
            for event in self.waiting.withLock({ $0.take() }) ?? [] { event.wake(.finished) }
        }

        func awaitEnd() async {
            let event = Wakeup()
            if self.waiting.withLock({ $0?.append(event) }) != nil { _ = await event.wait() }
        }

        /// Waits for the end, or gives up on a run that ignores the cancellation after its grace period.
        func awaitEnd(ofGracePeriodOn clock: any LeaseClock) async {
            let event = Wakeup()
            guard self.waiting.withLock({ $0?.append(event) }) != nil else { return }
            _ = await event.wait(until: clock.now + self.gracePeriod + RunningSchedules.timeToReact, on: clock)
        }
    }

    private struct State {
        /// A service can run one job several times, as several replicas would.
        var entries: [Resource: [Entry]] = [:]
        var isStopping = false
    }

    /// How long a cancelled run has to end.
    private static let timeToReact: Duration = .seconds(5)

    /// The schedule whose run the current task is a part of.
    @TaskLocal private static var current: Entry?

    private let state = Mutex(State())

    private var all: [Entry] { self.state.withLock { $0.entries }.sorted { $0.key < $1.key }.flatMap(\.value) }

    /// The longest grace period of a schedule.
    package var longestGracePeriod: Duration { self.all.map(\.gracePeriod).max() ?? .zero }

    /// Runs the loop of a schedule as one of these, and retires its record if it was unscheduled.
    func run(_ job: ScheduledJob, as work: BackgroundWork, loop: () async throws -> Void) async throws {
        let entry = Entry(work: work, gracePeriod: job.options.gracePeriod)
        let isStopping = self.state.withLock { state in
            state.entries[job.name, default: []].append(entry)
            return state.isStopping
        }
        defer { self.remove(entry, named: job.name) }
        guard !isStopping, !work.isStopping else { return }
        try await Self.$current.withValue(entry) { try await loop() }
        guard work.isUnscheduled else { return }
        do {
            try await JobControl(of: job.name, on: job.locks).retire()
            entry.retirement.withLock { $0 = .success(()) }
        } catch {
            work.warn("unscheduled job may still be listed", error: error)
            if !Task.isCancelled { entry.retirement.withLock { $0 = .failure(error) } }
        }
    }

    private func remove(_ entry: Entry, named name: Resource) {
        self.state.withLock { state in
            let others = state.entries[name, default: []].filter { $0 !== entry }
            state.entries[name] = others.isEmpty ? nil : others
        }
        entry.end()
    }

    /// Ends the schedules of a name for good, and waits for them unless the current task is a part of their run.
    ///
    /// - Returns: Whether they retire the record; otherwise the caller has to.
    /// - Throws: The error of that, or `CancellationError`.
    func unschedule(_ name: Resource, on clock: any LeaseClock) async throws -> Bool {
        let entries = self.state.withLock { $0.entries[name, default: []] }
        for entry in entries { entry.work.unschedule() }
        if entries.contains(where: { $0 === Self.current }) { return true }
        for entry in entries { await entry.awaitEnd(ofGracePeriodOn: clock) }
        try Task.checkCancellation()
        guard entries.count == 1, let retirement = entries[0].retirement.withLock({ $0 }) else { return false }
        try retirement.get()
        return true
    }

    /// Asks all schedules to end with the service, and lets no further one start.
    package func stop() {
        self.state.withLock { $0.isStopping = true }
        for entry in self.all { entry.work.stop(withService: true) }
    }

    /// Cancels the runs that are in their grace periods.
    package func endGracePeriods() {
        for entry in self.all { entry.work.endGracePeriod() }
    }

    /// Waits until all schedules that run now have ended, or the task is cancelled.
    package func awaitEnd() async {
        for entry in self.all { await entry.awaitEnd() }
    }
}
