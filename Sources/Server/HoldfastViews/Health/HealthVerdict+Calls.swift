// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache

/// The symptoms: calls that fail, whatever the cause, and also of kinds that only a later version has.
///
/// They are judged by process, so that healthy ones do not hide one that is cut off.
extension HealthVerdict {
    mutating func judgeCalls(of process: ProcessReport) {
        for (kind, calls) in (process.calls ?? [:]).sorted(by: { $0.key < $1.key }) where calls.isFailing {
            let lock = calls.locks?.max { ($0.value.failed, $1.key) < ($1.value.failed, $0.key) }?.key
            self.add(
                kind == CallKind.acquisition.rawValue ? .requestsFail : .callsFail,
                of: lock.map { .lock($0) } ?? .process(process.name),
                saying: "\(Self.title(of: kind)) \(Self.describe([calls], in: process.name))"
                    + (lock.map { ", as for '\($0)'" } ?? ""),
                next: calls.error == "LockError(timeout)" ? Self.adviceOnHolder : "read the log of \(process.name)"
            )
        }
    }

    mutating func judgeCalls(of cache: String, in users: [User]) {
        var failing: [String: [(process: String, calls: RecentCalls)]] = [:]
        for user in users {
            var kinds = user.cache.calls ?? [:]
            kinds[CallKind.load.rawValue] = user.cache.recent
            for (kind, calls) in kinds where calls.isFailing {
                failing[kind, default: []].append((user.process.name, calls))
            }
        }
        // The loads explain the reads.
        if failing[CallKind.load.rawValue] != nil { failing[CallKind.read.rawValue] = nil }
        for (kind, found) in failing.sorted(by: { $0.key < $1.key }) {
            let first = found[0].process
            let text = Self.describe(found.map(\.calls), in: found.count == 1 ? first : "\(found.count) processes")
            let next =
                switch CallKind(rawValue: kind) {
                case .load: "check the source behind the cache; with a logger, \(first) logs the errors"
                case .write: "check the source behind the cache; the callers in \(first) get the errors"
                default: "look up the error in the manual; the callers in \(first) get its message"
                }
            self.add(
                kind == CallKind.load.rawValue ? .loadsFail : .callsFail,
                of: .cache(cache),
                saying: "\(Self.title(of: kind)) of the cache '\(cache)' \(text)",
                next: next
            )
        }
    }

    private static func title(of kind: String) -> String {
        switch CallKind(rawValue: kind) {
        case .acquisition: "Requests for locks"
        case .background: "Calls of schedules or elections"
        case .leader: "Terms of leaders"
        case .rateLimit: "Calls of rate limiters"
        case .storage: "Calls for sessions or idempotency keys"
        case .read: "Reads"
        case .load: "Loads"
        case .write: "Writes to the source"
        case .change: "Changes and removals"
        case nil: "Calls (\(kind))"
        }
    }

    private static func describe(_ calls: [RecentCalls], in processes: String) -> String {
        let failed = calls.reduce(0) { $0 + Int($1.failed) }
        let all = calls.reduce(failed) { $0 + Int($1.succeeded) }
        return "fail\(calls[0].error.map { " with \($0)" } ?? ""): \(failed) of the last \(all) in \(processes)"
    }
}
