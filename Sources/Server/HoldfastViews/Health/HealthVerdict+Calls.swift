// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSystem

/// The symptoms: calls that fail or hang, whatever the cause, and also of kinds that only a later version has.
///
/// They are judged by process, so that healthy ones do not hide one that is cut off.
extension HealthVerdict {
    /// Judges the calls that belong to no cache, except the requests for locks.
    mutating func judgeCalls(of processes: [ProcessReport]) {
        let kinds = Set(processes.flatMap { ($0.calls ?? [:]).keys }).subtracting([CallKind.acquisition.name])
        for kind in kinds.sorted() { self.addCalls(named: kind, of: processes) }
    }

    /// Adds one problem for each program in which calls of a kind fail or hang.
    mutating func addCalls(named kind: String, of processes: [ProcessReport]) {
        for (_, processes) in Dictionary(grouping: processes, by: \.program).sorted(by: { $0.key < $1.key }) {
            let symptoms = processes.compactMap { process in
                process.calls?[kind].map { Symptom(of: $0, named: kind, in: process.name) }
            }.filter(\.isProblem)
            guard let first = symptoms.first?.process else { continue }
            let locks = Set(processes.flatMap { ($0.calls?[kind]?.locks ?? [:]).filter(\.value.isFailing).keys })
                .sorted()
            var problem = HealthProblem(
                kind == CallKind.acquisition.name ? .requestsFail : .callsFail,
                of: locks.count == 1 ? .lock(locks[0]) : .process(first),
                saying: "\(Self.title(of: kind)) \(symptoms.summary)" + (locks.first.map { ", as for '\($0)'" } ?? ""),
                next: "read the log of \(first)"
            )
            problem.failures = symptoms.failures(of: CallKind(name: kind))
            problem.cause = symptoms.cause(of: CallKind(name: kind)) ?? problem.cause
            self.add(problem)
        }
    }

    mutating func judgeCalls(of cache: String, in users: [User]) {
        var failing: [String: [Symptom]] = [:]
        for user in users {
            for (kind, calls) in user.cache.allCalls {
                let symptom = Symptom(of: calls, named: kind, in: user.process.name)
                if symptom.isProblem { failing[kind, default: []].append(symptom) }
            }
        }
        // Failing loads explain failing reads.
        let reads = failing[CallKind.load.name] == nil ? nil : failing.removeValue(forKey: CallKind.read.name)
        for (name, symptoms) in failing.sorted(by: { $0.key < $1.key }) {
            let first = symptoms[0].process
            let kind = CallKind(name: name)
            var failures = symptoms.failures(of: kind)
            var next = "check the source behind the cache; "
            switch kind {
            case .load:
                failures = max(failures, reads?.failures(of: .read) ?? 0)
                next += "with a logger, \(first) logs the errors"
            case .write: next += "the callers in \(first) get the errors"
            case .writeBehind: next += "the changes of \(first) wait in its queue"
            default: next = "look up the error in the manual; the callers in \(first) get its message"
            }
            var problem = HealthProblem(
                kind == .load ? .loadsFail : .callsFail,
                of: .cache(cache),
                saying: "\(Self.title(of: name)) of the cache '\(cache)' \(symptoms.summary)",
                next: next
            )
            problem.failures = failures
            problem.cause = symptoms.cause(of: kind)
            self.add(problem)
        }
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
}
