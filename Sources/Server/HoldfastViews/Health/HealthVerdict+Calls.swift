// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSupport

/// The symptoms: calls that fail or hang, whatever the cause, and also of kinds that only a later version has.
///
/// They are judged by process, so that healthy ones do not hide one that is cut off.
extension HealthVerdict {
    /// The most locks of a process that are problems of their own; more of them have a common cause.
    private static let mostLocks = 3

    mutating func judgeCalls(of process: ProcessReport) {
        for (name, reported) in (process.calls ?? [:]).sorted(by: { $0.key < $1.key }) {
            let kind = CallKind(name: name)
            let calls = kind == .acquisition ? self.withoutMovingQueues(reported) : reported
            guard calls.isFailing else { continue }
            // An alert needs a subject that stays the same, also while many locks fail in turn.
            let stuck = (calls.locks ?? [:]).filter { $0.value.failsRepeatedly && $0.value.troubled >= 3 }
            var rest = calls
            for (lock, own) in stuck.sorted(by: { $0.key < $1.key }) where stuck.count <= Self.mostLocks {
                self.add(own, named: name, of: .lock(lock), in: process, asFor: lock)
                rest.subtract(own, of: lock)
            }
            guard rest.isFailing else { continue }
            let worst = rest.locks?.max { ($0.value.troubled, $1.key) < ($1.value.troubled, $0.key) }
            let only = worst.flatMap { $0.value.troubled == rest.troubled ? HealthProblem.Subject.lock($0.key) : nil }
            self.add(rest, named: name, of: only ?? .process(process.name), in: process, asFor: worst?.key)
        }
    }

    private mutating func add(
        _ calls: RecentCalls,
        named kind: String,
        of subject: HealthProblem.Subject,
        in process: ProcessReport,
        asFor lock: String?
    ) {
        let isRequest = kind == CallKind.acquisition.name
        var problem = HealthProblem(
            isRequest ? .requestsFail : .callsFail,
            of: subject,
            saying: "\(Self.title(of: kind)) \(Self.describe([calls], in: process.name))"
                + (lock.map { ", as for '\($0)'" } ?? ""),
            next: isRequest && calls.isWaiting ? Self.adviceOnHolder : "read the log of \(process.name)"
        )
        problem.failures = calls.failuresInARow(of: kind)
        problem.witness = process.name
        self.add(problem)
    }

    mutating func judgeCalls(of cache: String, in users: [User]) {
        var failing: [String: [(process: String, calls: RecentCalls)]] = [:]
        for user in users {
            var kinds = user.cache.calls ?? [:]
            kinds[CallKind.load.name] = user.cache.recent
            for (kind, calls) in kinds where calls.isFailing {
                failing[kind, default: []].append((user.process.name, calls))
            }
        }
        // Failing loads explain failing reads.
        let reads = failing[CallKind.load.name] == nil ? nil : failing.removeValue(forKey: CallKind.read.name)
        for (name, found) in failing.sorted(by: { $0.key < $1.key }) {
            let first = found[0].process
            let text = Self.describe(found.map(\.calls), in: found.count == 1 ? first : "\(found.count) processes")
            var failures = found.reduce(0) { $0 + $1.calls.failuresInARow(of: name) }
            var next = "check the source behind the cache; "
            switch CallKind(name: name) {
            case .load:
                failures = max(
                    failures,
                    (reads ?? []).reduce(0) { $0 + $1.calls.failuresInARow(of: CallKind.read.name) }
                )
                next += "with a logger, \(first) logs the errors"
            case .write: next += "the callers in \(first) get the errors"
            case .writeBehind: next += "the changes of \(first) wait in its queue"
            default: next = "look up the error in the manual; the callers in \(first) get its message"
            }
            var problem = HealthProblem(
                name == CallKind.load.name ? .loadsFail : .callsFail,
                of: .cache(cache),
                saying: "\(Self.title(of: name)) of the cache '\(cache)' \(text)",
                next: next
            )
            problem.failures = failures
            problem.witness = first
            self.add(problem)
        }
    }

    /// Excuses the overdue requests for locks that other processes keep getting, which a process cannot know.
    private func withoutMovingQueues(_ reported: RecentCalls) -> RecentCalls {
        var calls = reported
        for (name, lock) in reported.locks ?? [:] where lock.growing != true {
            guard let overdue = lock.overdue, let resource = try? Resource(name), self.queueMoves(for: resource) else {
                continue
            }
            calls.overdue = calls.overdue.map { $0 - min($0, overdue) }
            calls.locks?[name]?.overdue = nil
        }
        return calls
    }

    private static func title(of kind: String) -> String {
        switch CallKind(name: kind) {
        case .acquisition: "Requests for locks"
        case .background: "Calls of schedules or elections"
        case .leader: "Terms of leaders"
        case .rateLimit: "Calls of rate limiters"
        case .storage: "Calls for sessions or idempotency keys"
        case .read: "Reads"
        case .load: "Loads"
        case .write: "Writes to the source"
        case .writeBehind: "Queued writes"
        case .change: "Changes and removals"
        case nil: "Calls (\(kind))"
        }
    }

    private static func describe(_ calls: [RecentCalls], in processes: String) -> String {
        func sum(_ figure: (RecentCalls) -> UInt32?) -> Int { calls.reduce(0) { $0 + Int(figure($1) ?? 0) } }
        let failed = sum(\.failed)
        guard sum(\.overdue) == 0 else {
            let oldest = DurationText.short(.seconds(calls.compactMap(\.oldest).max() ?? 0))
            return "hang: \(sum(\.overdue)) of \(sum(\.open)) open calls in \(processes), the oldest for \(oldest)"
        }
        let error = calls[0].error.map { " with \($0)" } ?? ""
        return "fail\(error): \(failed) of the last \(failed + sum(\.succeeded)) in \(processes)"
    }
}

extension RecentCalls {
    /// Whether the trouble is that calls do not end.
    fileprivate var isWaiting: Bool {
        (self.overdue ?? 0) > 0 || self.error == CallOutcome.errorOfDeparture || self.error == "LockError(timeout)"
    }

    /// Returns the failures of the series that goes on, with the calls that are overdue.
    ///
    /// A call that hangs fails anew each time that its limit passes, unless it waits for a lock: one request may wait long.
    fileprivate func failuresInARow(of name: String) -> Int {
        var overdue = Int(self.overdue ?? 0)
        if overdue > 0, let kind = CallKind(name: name), kind != .acquisition {
            overdue = max(overdue, Int(Duration.seconds(self.oldest ?? 0) / kind.limit))
        }
        return Int(self.repeated ?? self.failed) + overdue
    }

    /// Leaves out the trouble of one lock.
    fileprivate mutating func subtract(_ own: RecentCalls, of lock: String) {
        self.failed -= min(self.failed, own.failed)
        self.repeated = self.repeated.map { $0 - min($0, own.repeated ?? 0) }
        self.overdue = self.overdue.map { $0 - min($0, own.overdue ?? 0) }
        self.locks?[lock] = nil
    }
}
