// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Finds violations in the history of real processes, which can be killed, on a store that can lose data.
///
/// ``HistoryChecker`` judges the locks. Two holders are allowed only if the store has lost grants at that time, and
/// one of the two callers got `lost` or was killed; tokens must increase even then. The further rules are:
///
/// - FENCE: No transaction keeps a grant once a later one was returned, unless the store was allowed to lose that.
/// - COUNT: No update of the fenced counter is lost.
/// - ONCE: A completed job does not start again, unless the store was allowed to lose its record. A job that is due,
///   or is reported as completed, has run.
/// - JOB: Each time of a schedule has a finished run or a reported reason. A run that began is restarted.
/// - PAUSE: A paused schedule begins only the run that was requested.
/// - ERROR: No process has failed.
package struct ProcessHistoryChecker: Sendable {
    /// A violation of a rule.
    package struct Violation: Sendable, Hashable {
        /// The name of the rule.
        package let rule: String
        /// A description of the violation.
        package let message: String
        /// The positions of the events that show it.
        package let events: [Int]

        /// Creates a violation.
        package init(rule: String, message: String, events: [Int] = []) {
            (self.rule, self.message, self.events) = (rule, message, events)
        }
    }

    /// How long the record of an interrupted run must last until the run is restarted.
    private static let restartTime = Duration.seconds(10)

    private let locks: HistoryChecker

    /// Creates a checker from the one that judges the locks.
    package init(locks: HistoryChecker) { self.locks = locks }

    /// Checks all rules.
    ///
    /// - Parameters:
    ///   - events: The history, the oldest event first.
    ///   - leftovers: The resources that are not free in the store at the end.
    /// - Returns: The violations; empty when there are none.
    package func check(_ events: [ProcessEvent], leftovers: [ResourceStatus] = []) -> [Violation] {
        let losses = events.filter { if case .lostData(_, true) = $0.kind { true } else { false } }
        let history = Self.lockHistory(of: events)
        let unexplained = self.locks.check(history.events, leftovers: leftovers).filter { !$0.isExplained(by: losses) }
        let successes = history.events.filter { !history.failed.contains($0.attempt) }
        let unreported = self.locks.check(successes).filter { $0.isExplained(by: losses) }
        return unexplained.map { Violation($0) }
            + unreported.map { Violation($0, adding: ", and no caller got `lost`") }
            + Self.fences(in: events, despite: losses) + Self.counts(in: events) + Self.jobs(in: events)
            + Self.failures(in: events)
    }

    /// Returns the longest time for which a lock had two holders, whether that was allowed or not.
    package func longestOverlap(in events: [ProcessEvent]) -> Duration? {
        self.locks.check(Self.lockHistory(of: events).events).compactMap(\.overlap).max()
    }

    /// Returns the events for ``HistoryChecker``, and the attempts whose callers got `lost` or were killed in the call.
    ///
    /// The attempts of a process end when it is killed.
    private static func lockHistory(of events: [ProcessEvent]) -> (events: [HistoryEvent], failed: Set<Int>) {
        var history: [HistoryEvent] = []
        var failed: Set<Int> = []
        var returned: Set<Int> = []
        var attempts: [String: [Int: (id: Int, resource: Resource, end: HistoryEvent.Kind?)]] = [:]
        for (index, event) in events.enumerated() {
            func add(_ kind: HistoryEvent.Kind, id: Int = 0, resource: Resource? = nil) {
                let (time, client) = (event.time, event.process)
                history.append(
                    HistoryEvent(index: index, time: time, client: client, attempt: id, resource: resource, kind: kind)
                )
            }
            switch event.kind {
            case .lock(let resource, let number, let kind):
                var attempt = attempts[event.process]?[number] ?? (index + 1, resource, .notGranted)
                if case .granted = kind { attempt.end = .lost(.stopped) }
                if kind == .notGranted || kind == .releasing { attempt.end = nil }
                attempts[event.process, default: [:]][number] = attempt
                if case .released = kind { returned.insert(attempt.id) }
                add(kind, id: attempt.id, resource: resource)
            case .threwLost(let number):
                if let attempt = attempts[event.process]?[number] { failed.insert(attempt.id) }
            case .killed:
                for attempt in attempts[event.process, default: [:]].values {
                    if let end = attempt.end { add(end, id: attempt.id, resource: attempt.resource) }
                    if !returned.contains(attempt.id) { failed.insert(attempt.id) }
                }
            case .paused: add(.paused)
            case .resumed: add(.resumed)
            case .healed: add(.healed)
            default: break
            }
        }
        return (history, failed)
    }

    private static func fences(in events: [ProcessEvent], despite losses: [ProcessEvent]) -> [Violation] {
        var latest: [Resource: (token: FencingToken, index: Int)] = [:]
        return events.enumerated().compactMap { index, event in
            if case .lock(let resource, _, .granted(_, let token, _)) = event.kind,
                token > latest[resource]?.token ?? .zero
            {
                latest[resource] = (token, index)
            }
            guard case .kept(let resource, let token) = event.kind, let grant = latest[resource], grant.token > token,
                !losses.contains(where: { $0.losesData(from: events[grant.index].time, to: event.time) })
            else { return nil }
            return Violation(
                rule: "FENCE",
                message: "a check has passed beside a later grant",
                events: [grant.index, index]
            )
        }
    }

    private static func counts(in events: [ProcessEvent]) -> [Violation] {
        var last: (value: Int, index: Int)?
        return events.indices.compactMap { index in
            guard case .counted(let value) = events[index].kind else { return nil }
            defer { last = (value, index) }
            guard let last, value <= last.value else { return nil }
            return Violation(rule: "COUNT", message: "an update is lost", events: [last.index, index])
        }
    }

    private static func jobs(in events: [ProcessEvent]) -> [Violation] {
        var starts: [String: [Int]] = [:]
        var finishes: [String: Int] = [:]
        var losses: [ProcessEvent] = []
        var (missed, givenUp): (Set<String>, Set<String>) = ([], [])
        for (index, event) in events.enumerated() {
            switch event.kind {
            case .started(let job): starts[job, default: []].append(index)
            case .finished(let job): finishes[job] = finishes[job] ?? index
            case .lostData: losses.append(event)
            case .missed(let job): missed.insert(job)
            case .givenUp(let job): givenUp.insert(job)
            default: break
            }
        }
        return events.enumerated().compactMap { index, event in
            switch event.kind {
            case .due(let job) where finishes[job] == nil:
                return Violation(rule: "ONCE", message: "no process has run \(job)", events: [index])
            case .scheduled(let job) where finishes[job] == nil && !givenUp.contains(job):
                guard let start = starts[job]?.last else {
                    let message = "\(job) has not run, and nobody has said so"
                    return missed.contains(job) ? nil : Violation(rule: "JOB", message: message, events: [index])
                }
                let end = events[start].time + Self.restartTime
                guard !losses.contains(where: { $0.losesData(from: events[start].time, to: end) }) else { return nil }
                return Violation(rule: "JOB", message: "\(job) was begun and not restarted", events: [start])
            case .skipped(let job) where finishes[job] ?? .max > index:
                return Violation(rule: "ONCE", message: "\(job) counts as completed and has not run", events: [index])
            case .heldBack(let schedule, let since, let requested):
                let others = starts.filter { $0.key.hasPrefix(schedule + "/") && $0.key != requested }.values.joined()
                guard let start = others.first(where: { (since...event.time).contains(events[$0].time) }),
                    !losses.contains(where: { $0.losesData(from: since - Self.restartTime, to: event.time) })
                else { return nil }
                return Violation(rule: "PAUSE", message: "\(schedule) runs during its pause", events: [start, index])
            case .completed(let job, let end):
                guard let again = starts[job]?.first(where: { events[$0].time > end }) else { return nil }
                let isAllowed = losses.contains { $0.losesData(from: end, to: events[again].time) }
                return isAllowed ? nil : Violation(rule: "ONCE", message: "\(job) runs again", events: [index, again])
            default: return nil
            }
        }
    }

    private static func failures(in events: [ProcessEvent]) -> [Violation] {
        events.indices.compactMap { index in
            guard case .failed(let message) = events[index].kind else { return nil }
            return Violation(rule: "ERROR", message: message, events: [index])
        }
    }
}

extension ProcessEvent {
    /// Whether the event allows the store to lose data at some time between two instants.
    fileprivate func losesData(from start: ContinuousClock.Instant, to end: ContinuousClock.Instant) -> Bool {
        guard case .lostData(let since, _) = self.kind else { return false }
        return since <= end && start <= self.time
    }
}

extension HistoryChecker.Violation {
    /// Whether the violation is about two holders, between whose events the store may have lost grants.
    fileprivate func isExplained(by losses: [ProcessEvent]) -> Bool {
        guard let first = self.first, let second = self.second,
            self.rule == .exclusion || second.kind == .releasing && first.attempt != second.attempt
        else { return false }
        return losses.contains { $0.losesData(from: first.time, to: second.time) }
    }
}

extension ProcessHistoryChecker.Violation {
    fileprivate init(_ violation: HistoryChecker.Violation, adding remark: String = "") {
        self.init(
            rule: violation.rule.rawValue,
            message: violation.message + remark,
            events: [violation.first, violation.second].compactMap { $0?.index }
        )
    }
}
