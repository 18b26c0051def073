// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

/// Finds violations of the promises of shared caches in a history.
///
/// - FRESH: After the call for a change has ended, its process returns no older value. No other process does either,
///   once ``delay`` has passed and it reaches the tier. The delay begins when the process of the change reaches the bus;
///   for a call that failed also the tier, and for write-behind also when the source has the change. If that process is
///   killed meanwhile or messages are lost, ``revalidationInterval`` is added.
///   A read whose ``CacheHistoryEvent/consistency`` is `confirmed` has no delay: whatever the faults, it misses no
///   change whose call returned before the read began. One at the level `source` also misses nothing that the source
///   had by then. Where `set` runs at the same time as another change, either may win; once it has ended, with or
///   without an error, it undoes no later change.
/// - KEPT: A change that was accepted reaches the source, or is reported as a dead letter. One that was refused is
///   neither stored nor read. Of the calls of `update` that replace the same value, one at most returns.
/// - TOLD: The service reports a tier or a bus that is down, reports neither at the end, and does not end by itself.
///
/// The history must end after the last fault, with enough time for the services to recover, and with the state of the
/// source.
package struct CacheHistoryChecker: Sendable {
    /// A promise.
    package enum Rule: String, Sendable, Hashable, CaseIterable {
        /// A value that was removed or replaced is not served.
        case fresh = "FRESH"
        /// An accepted change is not lost, and a refused change has no effect.
        case kept = "KEPT"
        /// A part that does not work is reported, and recovers.
        case told = "TOLD"
    }

    /// The ways in which a promise is broken.
    package enum Cause: String, Sendable, CaseIterable {
        case ownChange = "own change"
        case otherProcess = "after the delay"
        case finishedChange = "confirmed"
        case source
        case lateWrite = "late write"
        case deadWriter = "dead writer"
        case lostUpdate = "lost update"
        case lostChange = "lost change"
        case refusedChange = "refused change"
        case unreported
        case unrecovered
        case ended

        fileprivate var meaning: (rule: Rule, message: String) {
            switch self {
            case .ownChange: (.fresh, "a process has read an older value after its own change")
            case .otherProcess: (.fresh, "an older value was read")
            case .finishedChange: (.fresh, "a read has missed a finished change")
            case .source: (.fresh, "a read has missed a state of the source")
            case .lateWrite: (.fresh, "the value of a call that had failed was read after a later change")
            case .deadWriter: (.fresh, "an older value has outlived a commit of a write-through")
            case .lostUpdate: (.kept, "two updates have replaced the same value")
            case .lostChange: (.kept, "an accepted change is lost")
            case .refusedChange: (.kept, "a refused change has an effect")
            case .unreported: (.told, "an outage is not reported")
            case .unrecovered: (.told, "a part has not recovered")
            case .ended: (.told, "the service has ended")
            }
        }
    }

    /// A violation of a promise.
    package struct Violation: Sendable, Hashable, CustomStringConvertible {
        /// The promise.
        package let rule: Rule
        /// A description of the violation.
        package let message: String
        /// The events that show it.
        package let events: [CacheHistoryEvent]
        package let cause: Cause

        init(_ cause: Cause, events: [CacheHistoryEvent]) {
            (self.rule, self.message) = cause.meaning
            (self.cause, self.events) = (cause, events)
        }

        /// The level of the read that has returned an older value; `nil` for the other promises.
        package var consistency: CacheOptions.Consistency? {
            self.rule == .fresh ? self.events.last?.consistency ?? .memory : nil
        }

        /// The promise, the description and the events, on separate lines.
        package var description: String {
            (["\(self.rule.rawValue): \(self.message)"] + self.events.map(\.description)).joined(separator: "\n    ")
        }
    }

    /// A change of a key, and from when on no older value may be read.
    private struct Change {
        let call: IndexedHistory.Call
        /// The times in which that holds for its own process.
        let own: Range<Duration>
        /// The time from which that holds for all processes; `nil` for never.
        let everywhere: Duration?
    }

    /// How long a change may take to reach the other processes.
    package var delay: Duration
    /// That of the services' configuration.
    package var revalidationInterval: Duration
    /// The times whose changes the tier has lost in a failover to a replica that was behind.
    ///
    /// A change that may have reached the tier in such a time promises nothing, except to reads at the level `source`.
    package var losses: [ClosedRange<Duration>] = []
    /// The only times in which the tier has dropped entries while it worked; `nil` if it may do so at any time.
    ///
    /// Without evictions and faults, a read at the level `confirmed` must also see a change that is only queued.
    package var evictions: [ClosedRange<Duration>]?
    /// The promise for the commits of write-through, whatever becomes of their calls; `nil` if it is not checked.
    package var commits: CommitRule?

    /// Creates a checker.
    ///
    /// - Parameters:
    ///   - delay: How long a change may take to reach the other processes.
    ///   - revalidationInterval: That of the services' configuration.
    package init(delay: Duration = .seconds(2), revalidationInterval: Duration = .seconds(60)) {
        self.delay = delay
        self.revalidationInterval = revalidationInterval
    }

    /// Checks all promises.
    ///
    /// - Parameter events: The history, in any order.
    /// - Returns: The violations; empty when there are none.
    package func check(_ events: [CacheHistoryEvent]) -> [Violation] {
        let history = IndexedHistory(events)
        return history.keys.sorted { $0.key < $1.key }.flatMap { _, key in
            self.reads(of: key, in: history) + Self.writes(of: key) + self.updates(of: key)
                + self.readsAfterCommits(of: key, in: history)
        } + self.reports(in: history)
    }

    // MARK: - FRESH

    private func reads(of key: IndexedHistory.Key, in history: IndexedHistory) -> [Violation] {
        let changes = key.changes.compactMap { self.change($0, of: key, in: history) }.sorted {
            $0.call.version > $1.call.version
        }
        return key.reads.compactMap { version, read in
            let seen = version ?? key.lastRemoval(at: read.time.upperBound, isInSource: false)
            if read.consistency == .source,
                let stored = key.stored.first(where: {
                    $0.version > seen && $0.event.time.upperBound < read.time.lowerBound
                })
            {
                return Violation(.source, events: [stored.event, read])
            }
            for change in changes {
                guard change.call.version > seen else { break }
                guard change.call.event.time.upperBound < read.time.lowerBound else { continue }
                if case .invalidation(let tag)? = change.call.event.method, read.tags?.contains(tag) != true {
                    continue
                }
                let endOfSet = version.flatMap(key.endOfSet)
                if let endOfSet, endOfSet >= change.call.event.time.lowerBound { continue }
                guard let cause = self.duty(of: read, toSee: change, of: key, in: history) else { continue }
                // Only a read that has asked the tier shows that the value is there.
                guard endOfSet != nil, cause == .finishedChange,
                    let failed = key.changes.first(where: { $0.version == seen && $0.outcome == .failed })
                else { return Violation(cause, events: [change.call.event, read]) }
                return Violation(.lateWrite, events: [change.call.event, failed.event, read])
            }
            return nil
        }
    }

    /// Returns why a read has to see a change whose call ended before it; `nil` if it need not.
    private func duty(
        of read: CacheHistoryEvent,
        toSee change: Change,
        of key: IndexedHistory.Key,
        in history: IndexedHistory
    ) -> Cause? {
        let (call, start, end) = (change.call, read.time.lowerBound, read.time.upperBound)
        if read.consistency ?? .memory != .memory, call.outcome == .returned { return .finishedChange }
        if call.event.process == read.process, change.own.contains(start) { return .ownChange }
        if read.consistency == .confirmed, call.outcome == .queued, let evictions = self.evictions {
            // After a fault, the writer may still remove the key.
            let time = (call.event.time.lowerBound - self.delay)...end
            let drops = evictions + self.losses + key.rejected.map(\.event.time)
            if !drops.contains(where: time.overlaps),
                history.faults([.tierDown, .killed], of: call.event.process, in: time).isEmpty
            {
                return .finishedChange
            }
        }
        guard let everywhere = change.everywhere, everywhere < start else { return nil }
        return history.faults([.tierDown], of: read.process, in: (start - self.delay)...end).isEmpty
            ? .otherProcess : nil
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
        let sent = (call.outcome == .queued ? stored : end).map { max($0, end) }
        let quiet = sent.map { self.endOfObstacles(to: call, from: $0, in: history) }
        let inTier = call.outcome == .returned ? end : (quiet ?? end) + self.delay
        guard !self.losses.contains(where: (call.event.time.lowerBound...inTier).overlaps) else { return nil }
        let killed = history.faults([.killed], of: process, in: end...IndexedHistory.never).first?.time.lowerBound
        return Change(
            call: call,
            own: end..<max(end, killed ?? IndexedHistory.never),
            everywhere: quiet.flatMap { self.arrival(of: call, quietFrom: $0, in: history) }
        )
    }

    /// The first time after which the process of a change reaches all that it needs for a whole delay.
    private func endOfObstacles(to call: IndexedHistory.Call, from start: Duration, in history: IndexedHistory)
        -> Duration
    {
        let obstacles: Set<CacheHistoryEvent.Fault> =
            call.outcome == .returned ? [.busDown] : [.busDown, .tierDown, .killed]
        var quiet = start
        while let fault = history.faults(obstacles, of: call.event.process, in: quiet...(quiet + self.delay)).first {
            quiet = fault.time.upperBound + .nanoseconds(1)
        }
        return quiet
    }

    /// The time from which a change has reached all processes; `nil` if it is lost with its process.
    private func arrival(of call: IndexedHistory.Call, quietFrom quiet: Duration, in history: IndexedHistory)
        -> Duration?
    {
        let time = call.event.time.lowerBound...(quiet + self.delay)
        let wasKilled = !history.faults([.killed], of: call.event.process, in: time).isEmpty
        if wasKilled, call.outcome == .failed { return nil }
        let isLost = wasKilled || !history.faults([.messagesLost], of: nil, in: time).isEmpty
        let inTier = call.outcome == .returned ? call.event.time.upperBound : quiet
        let revalidated = inTier + self.delay + self.revalidationInterval
        return isLost ? revalidated : min(time.upperBound, revalidated)
    }

    // MARK: - KEPT

    private static func writes(of key: IndexedHistory.Key) -> [Violation] {
        let newest = (key.stored + key.deadLetters).map(\.version).max() ?? 0
        return key.changes.compactMap { call in
            guard call.outcome == .refused else {
                guard call.outcome != .failed, !call.event.isUpdate, call.version > newest else { return nil }
                return Violation(.lostChange, events: [call.event])
            }
            // Several attempts of `update` can make the same version.
            let refusals = key.changes.count { $0.version == call.version && $0.outcome == .refused }
            guard refusals >= key.begun.count(where: { $0.version == call.version }) else { return nil }
            let effect =
                key.stored.first { $0.version == call.version }?.event
                ?? key.reads.first { $0.version == call.version }?.event
                ?? key.begun.first { $0.event.method == .update(of: call.version) }?.event
            return effect.map { Violation(.refusedChange, events: [call.event, $0]) }
        }
    }

    private func updates(of key: IndexedHistory.Key) -> [Violation] {
        var winners: [UInt64: CacheHistoryEvent] = [:]
        return key.changes.compactMap { call in
            guard call.outcome == .returned, case .update(let old?)? = call.event.method,
                !self.losses.contains(where: call.event.time.overlaps)
            else { return nil }
            return winners.updateValue(call.event, forKey: old).map {
                Violation(.lostUpdate, events: [$0, call.event])
            }
        }
    }

    // MARK: - TOLD

    private func reports(in history: IndexedHistory) -> [Violation] {
        var violations = history.endings.map { Violation(.ended, events: [$0]) }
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
                    outage.time.lowerBound + self.delay < time, time < outage.time.upperBound,
                    // A process that has started during an outage may still be waiting for its first connection.
                    history.faults([.killed], of: process, in: outage.time.lowerBound...time).isEmpty
                else { continue }
                violations.append(Violation(.unreported, events: [outage, health.event]))
            }
        }
        // Dead letters wait for a decision.
        for health in last.values where health.failing.contains(where: { $0 != "writer" }) {
            violations.append(Violation(.unrecovered, events: [health.event]))
        }
        return violations
    }
}
