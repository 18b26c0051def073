// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Tells the schedules and runs of a service of what operators write into their records, with one read for all of them.
///
/// Because it reads all the time, it also knows when the store was last away.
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

    private struct Contact {
        /// When the read in flight began.
        var awaitedSince: Engine.Instant?
        var hasFailed = false
        /// When the store answered again after its last outage.
        var recoveredAt: Engine.Instant?

        func isOutage(at now: Engine.Instant) -> Bool {
            self.hasFailed || self.awaitedSince.map { $0.duration(to: now) > RequestWatch.longestRead } == true
        }
    }

    /// A read that takes longer counts as an outage.
    private static let longestRead: Duration = .seconds(2)
    /// The time between two reads, which grows with the number of schedules.
    private static let intervals: ClosedRange<Duration> = .seconds(2) ... .seconds(5)
    private static let intervalPerSchedule: Duration = .milliseconds(5)

    private let watchers = Mutex<[ObjectIdentifier: Watcher]>([:])
    private let contact = Mutex(Contact())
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
                guard let found = await self.read(watchers.map(\.name), in: engine) else { continue }
                for watcher in watchers {
                    guard let stored = found[watcher.name] else { continue }
                    if watcher.known.withLock({ exchange(&$0, with: stored) }) != stored { watcher.onChange(stored) }
                }
            }
        }
    }

    /// Returns for how long the store has answered since its last outage; `nil` if it has had none.
    func timeSinceOutage(in engine: Engine) -> Duration? {
        let now = engine.now
        return self.contact.withLock { $0.isOutage(at: now) ? .zero : $0.recoveredAt?.duration(to: now) }
    }

    /// Returns `nil` for an error, which each schedule reports at its own next look.
    private func read(_ names: [Resource], in engine: Engine) async -> [Resource: StoredJob]? {
        let begun = engine.now
        self.contact.withLock { $0.awaitedSince = begun }
        var found: [Resource: StoredJob]?
        var hasFailed = false
        do { found = try await engine.jobs?.jobs(named: names) } catch {
            hasFailed = !Task.isCancelled && (error as? LockError)?.code != .unsupported
        }
        let now = engine.now
        self.contact.withLock { contact in
            contact = Contact(hasFailed: hasFailed, recoveredAt: contact.isOutage(at: now) ? now : contact.recoveredAt)
        }
        return found
    }
}
