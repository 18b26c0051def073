// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache

/// Finds violations of the promises of shared caches in a history.
///
/// - FRESH: After the call for a change has ended, its process returns no older value. No other process does either,
///   once ``delay`` has passed and it reaches the tier. The delay begins when the process of the change reaches the bus;
///   for a call that failed also the tier, and for write-behind also when the source has the change. If that process is
///   killed meanwhile or messages are lost, ``revalidationInterval`` is added.
///   A read whose ``CacheHistoryEvent/consistency`` is `confirmed` has no delay: whatever the faults, it misses no
///   change whose call returned before the read began. One at the level `source` also misses nothing that the source
///   had by then.
/// - KEPT: A change that was accepted reaches the source, or is reported as a dead letter. One that was refused is
///   neither stored nor read.
/// - TOLD: The service reports a tier or a bus that is down, reports neither at the end, and does not end by itself.
///
/// The history must end after the last fault, with enough time for the services to recover, and with the state of the
/// source.
public struct CacheHistoryChecker: Sendable {
    /// A promise.
    public enum Rule: String, Sendable, Hashable, CaseIterable {
        /// A value that was removed or replaced is not served.
        case fresh = "FRESH"
        /// An accepted change is not lost, and a refused change has no effect.
        case kept = "KEPT"
        /// A part that does not work is reported, and recovers.
        case told = "TOLD"
    }

    /// A violation of a promise.
    public struct Violation: Sendable, Hashable, CustomStringConvertible {
        /// The promise.
        public let rule: Rule
        /// A description of the violation.
        public let message: String
        /// The events that show it.
        public let events: [CacheHistoryEvent]

        /// The level of the read that has returned an older value; `nil` for the other promises.
        public var consistency: CacheOptions.Consistency? {
            self.rule == .fresh ? self.events.last?.consistency ?? .memory : nil
        }

        /// The promise, the description and the events, on separate lines.
        public var description: String {
            (["\(self.rule.rawValue): \(self.message)"] + self.events.map(\.description)).joined(separator: "\n    ")
        }
    }

    /// A change of a key, and from when on no older value may be read.
    private struct Change {
        let version: UInt64
        let event: CacheHistoryEvent
        /// The times in which that holds for its own process.
        let own: Range<Duration>
        /// The time from which that holds for all processes; `nil` for never.
        let everywhere: Duration?
    }

    /// How long a change may take to reach the other processes.
    public var delay: Duration
    /// That of the services' configuration.
    public var revalidationInterval: Duration

    /// Creates a checker.
    ///
    /// - Parameters:
    ///   - delay: How long a change may take to reach the other processes.
    ///   - revalidationInterval: That of the services' configuration.
    public init(delay: Duration = .seconds(2), revalidationInterval: Duration = .seconds(60)) {
        self.delay = delay
        self.revalidationInterval = revalidationInterval
    }

    /// Checks all promises.
    ///
    /// - Parameter events: The history, in any order.
    /// - Returns: The violations; empty when there are none.
    public func check(_ events: [CacheHistoryEvent]) -> [Violation] {
        let history = IndexedHistory(events)
        return history.keys.sorted { $0.key < $1.key }.flatMap { self.reads(of: $1, in: history) + Self.writes(of: $1) }
            + self.reports(in: history)
    }

    // MARK: - FRESH

    private func reads(of key: IndexedHistory.Key, in history: IndexedHistory) -> [Violation] {
        let changes = key.changes.compactMap { self.change($0, of: key, in: history) }.sorted {
            $0.version > $1.version
        }
        return key.reads.compactMap { read in
            let (start, end) = (read.event.time.lowerBound, read.event.time.upperBound)
            let seen = read.version ?? key.lastRemoval(at: end, isInSource: false)
            if let violation = Self.violationOfLevel(by: read.event, seen: seen, of: key) { return violation }
            let reachesTier = history.faults([.tierDown], of: read.event.process, in: (start - self.delay)...end)
                .isEmpty
            let missed = changes.prefix { $0.version > seen }.first { change in
                change.event.process == read.event.process && change.own.contains(start)
                    || reachesTier && change.everywhere.map { $0 < start } ?? false
            }
            return missed.map {
                Violation(rule: .fresh, message: "an older value was read", events: [$0.event, read.event])
            }
        }
    }

    /// Checks what the levels `confirmed` and `source` promise beyond `memory`.
    private static func violationOfLevel(
        by read: CacheHistoryEvent,
        seen: UInt64,
        of key: IndexedHistory.Key
    ) -> Violation? {
        guard let level = read.consistency, level != .memory else { return nil }
        func isMissed(_ version: UInt64, of event: CacheHistoryEvent) -> Bool {
            version > seen && event.time.upperBound < read.time.lowerBound
        }
        if level == .source, let stored = key.stored.first(where: { isMissed($0.version, of: $0.event) }) {
            return Violation(
                rule: .fresh,
                message: "a read has missed a state of the source",
                events: [stored.event, read]
            )
        }
        return key.changes.first { $0.outcome == .returned && isMissed($0.version, of: $0.event) }.map {
            Violation(rule: .fresh, message: "a read has missed a finished change", events: [$0.event, read])
        }
    }

    /// Returns what a change promises; `nil` if it promises nothing.
    private func change(_ call: IndexedHistory.Call, of key: IndexedHistory.Key, in history: IndexedHistory) -> Change?
    {
        let (process, end) = (call.event.process, call.event.time.upperBound)
        let stored = key.stored.first { $0.version >= call.version }?.event.time.upperBound
        switch call.outcome {
        case .refused: return nil
        case .failed: guard let stored, stored <= end else { return nil }
        // The cache forgets a change that the source rejects, with those that it has replaced.
        case .queued: guard !key.rejected.contains(where: { $0.version >= call.version }) else { return nil }
        case .returned: break
        }
        let never = Duration.seconds(Int32.max)
        let killed = history.faults([.killed], of: process, in: end...never).first?.time.lowerBound ?? never
        let everywhere = (call.outcome == .queued ? stored : end).flatMap {
            self.arrival(of: call, from: max($0, end), in: history)
        }
        // Reads at the same instant may have begun before the end of the call.
        let start = end + .nanoseconds(1)
        return Change(version: call.version, event: call.event, own: start..<max(start, killed), everywhere: everywhere)
    }

    /// The time from which a change has reached all processes; `nil` if it is lost with its process.
    private func arrival(of call: IndexedHistory.Call, from start: Duration, in history: IndexedHistory) -> Duration? {
        let process = call.event.process
        let obstacles: Set<CacheHistoryEvent.Fault> =
            call.outcome == .returned ? [.busDown] : [.busDown, .tierDown, .killed]
        var quiet = start
        while let fault = history.faults(obstacles, of: process, in: quiet...(quiet + self.delay)).first {
            quiet = fault.time.upperBound + .nanoseconds(1)
        }
        let time = call.event.time.lowerBound...(quiet + self.delay)
        let wasKilled = !history.faults([.killed], of: process, in: time).isEmpty
        if wasKilled, call.outcome == .failed { return nil }
        let isLost = wasKilled || !history.faults([.messagesLost], of: nil, in: time).isEmpty
        let revalidated = (call.outcome == .returned ? start : quiet) + self.delay + self.revalidationInterval
        return isLost ? revalidated : min(time.upperBound, revalidated)
    }

    // MARK: - KEPT

    private static func writes(of key: IndexedHistory.Key) -> [Violation] {
        let newest = (key.stored + key.deadLetters).map(\.version).max() ?? 0
        return key.changes.compactMap { call in
            guard call.outcome == .refused else {
                guard call.outcome != .failed, call.version > newest else { return nil }
                return Violation(rule: .kept, message: "an accepted change is lost", events: [call.event])
            }
            let effect =
                key.stored.first { $0.version == call.version }?.event
                ?? key.reads.first { $0.version == call.version }?.event
            return effect.map {
                Violation(rule: .kept, message: "a refused change has an effect", events: [call.event, $0])
            }
        }
    }

    // MARK: - TOLD

    private func reports(in history: IndexedHistory) -> [Violation] {
        var violations = history.endings.map { Violation(rule: .told, message: "the service has ended", events: [$0]) }
        var last: [Int?: IndexedHistory.Health] = [:]
        for health in history.health {
            let (process, time) = (health.event.process, health.event.time.upperBound)
            last[process] = health
            // A tier that is down is noticed by a call, which a failed change is sure to have made.
            let hasCalled = history.failedCalls.contains {
                $0.process == process && ((time - self.delay)...time).contains($0.time.upperBound)
            }
            for (fault, parts) in [(CacheHistoryEvent.Fault.busDown, ["bus"]), (.tierDown, ["tier", "invalidation"])] {
                guard !parts.contains(where: health.failing.contains), fault == .busDown || hasCalled,
                    let outage = history.faults([fault], of: process, in: time...time).first,
                    outage.time.lowerBound + self.delay < time, time < outage.time.upperBound
                else { continue }
                violations.append(
                    Violation(rule: .told, message: "an outage is not reported", events: [outage, health.event])
                )
            }
        }
        // Dead letters wait for a decision.
        for health in last.values where health.failing.contains(where: { $0 != "writer" }) {
            violations.append(Violation(rule: .told, message: "a part has not recovered", events: [health.event]))
        }
        return violations
    }
}
