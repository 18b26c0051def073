// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Tells the schedules and runs of a service of what operators write into their records, with one read for all of them.
final class RequestWatch: Sendable {
    private final class Watcher: Sendable {
        let name: Resource
        let onChange: @Sendable (StoredJob) -> Void
        let known = Mutex<StoredJob?>(nil)

        init(of name: Resource, onChange: @escaping @Sendable (StoredJob) -> Void) {
            self.name = name
            self.onChange = onChange
        }
    }

    /// The time between two reads, which grows with the number of schedules.
    private static let intervals: ClosedRange<Duration> = .seconds(2) ... .seconds(5)
    private static let intervalPerSchedule: Duration = .milliseconds(5)

    private let watchers = Mutex<[ObjectIdentifier: Watcher]>([:])
    /// Chooses the watcher whose task reads for all.
    private let reader = TaskLimiter(capacity: 1)

    /// Calls a closure with a record and with each change of it, until the task is cancelled.
    func watch(_ name: Resource, in engine: Engine, onChange: @escaping @Sendable (StoredJob) -> Void) async throws {
        let own = Watcher(of: name, onChange: onChange)
        self.watchers.withLock { $0[ObjectIdentifier(own)] = own }
        defer { self.watchers.withLock { $0[ObjectIdentifier(own)] = nil } }
        try await self.reader.run {
            while true {
                let share = Self.intervalPerSchedule * self.watchers.withLock { $0.count }
                let interval = min(max(share, Self.intervals.lowerBound), Self.intervals.upperBound)
                try await engine.clock.sleep(until: engine.clock.nextRoutine(after: interval), tolerance: nil)
                let watchers = self.watchers.withLock { Array($0.values) }
                // Each schedule reports an outage at its own next look.
                guard let found = try? await engine.jobs?.jobs(named: watchers.map(\.name)) else { continue }
                for watcher in watchers {
                    guard let stored = found[watcher.name] else { continue }
                    if watcher.known.withLock({ exchange(&$0, with: stored) }) != stored { watcher.onChange(stored) }
                }
            }
        }
    }
}
