// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSupport

/// The symptoms: calls that fail or hang, whatever the cause, and also of kinds that only a later version has.
///
/// They are judged by process, so that healthy ones do not hide one that is cut off.
extension HealthVerdict {
    mutating func judgeCalls(of process: ProcessReport) {
        for (name, reported) in (process.calls ?? [:]).sorted(by: { $0.key < $1.key }) {
            let kind = CallKind(name: name)
            let calls = kind == .acquisition ? self.withoutMovingQueues(reported) : reported
            guard calls.isFailing else { continue }
            let lock = calls.worstLock
            let waitsForHolder = kind == .acquisition && (calls.error == "LockError(timeout)" || calls.isWaiting)
            self.add(
                kind == .acquisition ? .requestsFail : .callsFail,
                of: lock.flatMap { $0.isCause ? .lock($0.name) : nil } ?? .process(process.name),
                saying: "\(Self.title(of: name)) \(Self.describe([calls], in: process.name))"
                    + (lock.map { ", as for '\($0.name)'" } ?? ""),
                next: waitsForHolder ? Self.adviceOnHolder : "read the log of \(process.name)",
                failures: calls.failuresInARow
            )
        }
    }

    mutating func judgeCalls(of cache: String, in users: [User]) {
        var failing: [String: [(process: String, calls: RecentCalls)]] = [:]
        var pendingWrites = 0
        for user in users {
            var kinds = user.cache.calls ?? [:]
            kinds[CallKind.load.name] = user.cache.recent
            for (kind, calls) in kinds where calls.isFailing {
                failing[kind, default: []].append((user.process.name, calls))
                if kind == CallKind.writeBehind.name { pendingWrites += Int(user.cache.figures[.pendingWrites]) }
            }
        }
        // Failing loads explain failing reads.
        let reads = failing[CallKind.load.name] == nil ? nil : failing.removeValue(forKey: CallKind.read.name)
        for (name, found) in failing.sorted(by: { $0.key < $1.key }) {
            let first = found[0].process
            let text = Self.describe(found.map(\.calls), in: found.count == 1 ? first : "\(found.count) processes")
            var failures = found.reduce(0) { $0 + $1.calls.failuresInARow }
            var next = "check the source behind the cache; "
            switch CallKind(name: name) {
            case .load:
                failures = max(failures, (reads ?? []).reduce(0) { $0 + $1.calls.failuresInARow })
                next += "with a logger, \(first) logs the errors"
            case .write: next += "the callers in \(first) get the errors"
            case .writeBehind:
                // One call of the writer holds up all changes behind it.
                failures = max(failures, pendingWrites)
                next += "\(pendingWrites) changes wait for it"
            default: next = "look up the error in the manual; the callers in \(first) get its message"
            }
            self.add(
                name == CallKind.load.name ? .loadsFail : .callsFail,
                of: .cache(cache),
                saying: "\(Self.title(of: name)) of the cache '\(cache)' \(text)",
                next: next,
                failures: failures
            )
        }
    }

    /// Excuses the overdue requests for locks that other processes keep getting, which a process cannot know.
    private func withoutMovingQueues(_ reported: RecentCalls) -> RecentCalls {
        var calls = reported
        for (name, lock) in reported.locks ?? [:] {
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
    /// The calls that are overdue, and the failures of the series that goes on.
    fileprivate var failuresInARow: Int { Int(self.repeated ?? self.failed) + Int(self.overdue ?? 0) }

    /// Whether the trouble is that calls do not end.
    fileprivate var isWaiting: Bool { (self.overdue ?? 0) > 0 || self.error == CallOutcome.errorOfDeparture }

    /// The lock with the most trouble, and whether that is the trouble of this lock and not of the whole process.
    ///
    /// An alert needs a subject that stays the same while many locks fail in turn.
    fileprivate var worstLock: (name: String, isCause: Bool)? {
        let locks = (self.locks ?? [:]).filter { $0.value.troubled > 0 }
        guard let (name, worst) = locks.max(by: { ($0.value.troubled, $1.key) < ($1.value.troubled, $0.key) }) else {
            return nil
        }
        return (name, worst.troubled * 3 >= self.troubled * 2)
    }
}
