// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Wakes the schedules of a service whose records have a request, with one read for all of them.
final class RequestWatch: Sendable {
    /// The time between two reads, which grows with the number of schedules.
    private static let intervals: ClosedRange<Duration> = .seconds(2) ... .seconds(5)
    private static let intervalPerSchedule: Duration = .milliseconds(5)

    private let watchers = Mutex<[ObjectIdentifier: (name: Resource, event: Wakeup)]>([:])
    /// Chooses the schedule whose task reads for all.
    private let reader = TaskLimiter(capacity: 1)

    /// Wakes an event for each request for a job, until the task is cancelled.
    func watch(_ name: Resource, waking event: Wakeup, in engine: Engine) async throws {
        self.watchers.withLock { $0[ObjectIdentifier(event)] = (name, event) }
        defer { self.watchers.withLock { $0[ObjectIdentifier(event)] = nil } }
        try await self.reader.run {
            var known: [Resource: StoredJob] = [:]
            while true {
                let share = Self.intervalPerSchedule * known.count
                let interval = min(max(share, Self.intervals.lowerBound), Self.intervals.upperBound)
                try await engine.clock.sleep(until: engine.clock.nextRoutine(after: interval), tolerance: nil)
                let watchers = self.watchers.withLock { Array($0.values) }
                // Each schedule reports an outage at its own next look.
                guard let found = try? await engine.jobs?.jobs(named: watchers.map(\.name)) else { continue }
                for (name, event) in watchers where found[name] != known[name] {
                    if found[name].map(JobRecord.init)?.request?.openUntil != nil { event.wake(.signal) }
                }
                known = found
            }
        }
    }
}
