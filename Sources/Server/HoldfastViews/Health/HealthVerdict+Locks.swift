// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSystem

/// The problems of locks: one for each lock, whatever the store and the processes say of it.
extension HealthVerdict {
    /// A lock blocks if a request has waited for the first of these times, or waits for a hold of the second one.
    private static let longWait: Duration = .seconds(600)
    private static let longHold: Duration = .seconds(900)

    /// What the store shows of a lock for which requests wait.
    private struct Contention {
        let summary: String
        let wait: Duration
        let hold: Duration
        let newestHold: Duration?
    }

    mutating func judgeLocks(_ observed: Observed<LockOverview>?, requestedBy processes: [ProcessReport]) {
        var deadlocked: Set<String> = []
        for deadlock in observed?.value?.deadlocks ?? [] {
            let names = deadlock.cycle.map(\.from.resource.name)
            deadlocked.formUnion(names)
            let subject = names.first.map(HealthProblem.Subject.lock) ?? .store
            self.add(.deadlock, of: subject, saying: "A deadlock: \(deadlock)", next: "holdfast graph")
        }
        var requests: [String: [Symptom]] = [:]
        for process in processes {
            guard let all = process.calls?[CallKind.acquisition.name] else { continue }
            for (lock, calls) in all.locks ?? [:] {
                let fails = calls.failsRepeatedly || calls.isFailing && all.isFailing
                requests[lock, default: []].append(Symptom(of: calls, in: process.name, fails: fails))
            }
        }
        let contended = observed?.value.map(Self.contention(in:)) ?? [:]
        var ageOfList = Duration.zero
        if case .seen(_, let coverage)? = observed { ageOfList = coverage.age }

        var troubled: [String: [Symptom]] = [:]
        for lock in Set(requests.keys).union(contended.keys).subtracting(deadlocked).sorted() {
            let reported = requests[lock] ?? []
            let trouble = Self.queue(reported, in: contended[lock], listedAgo: ageOfList).trouble(for: .acquisition)
            let symptoms = reported.map { $0.inQueue(with: trouble) }.filter(\.isProblem)
            if !symptoms.isEmpty {
                troubled[lock] = symptoms
            } else if let seen = contended[lock],
                trouble != nil || seen.wait > Self.longWait || seen.hold > Self.longHold
            {
                self.add(.holderBlocks, of: .lock(lock), saying: seen.summary, next: self.advice(onLock: lock))
            }
        }
        self.addRequests(troubled, beside: contended)
        let explained = Set(troubled.values.joined().filter(\.fails).map(\.process))
        self.addCalls(named: CallKind.acquisition.name, of: processes.filter { !explained.contains($0.name) })
    }

    /// Adds a problem for each lock, or one for each program if more than several locks point to a common cause.
    private mutating func addRequests(_ troubled: [String: [Symptom]], beside contended: [String: Contention]) {
        var rest = troubled.sorted { $0.key < $1.key }
        // An alert needs a subject that stays the same, also while other locks fail in turn.
        let lasting = rest.filter { $0.value.failures(of: .acquisition) >= CallRules.several }
        let named = rest.count == 1 ? rest : lasting.count <= CallRules.several ? lasting : []
        for (lock, symptoms) in named {
            self.addRequests(symptoms, of: .lock(lock), asFor: lock, seen: contended[lock])
            rest.removeAll { $0.key == lock }
        }
        let byProgram = Dictionary(grouping: rest) { ProcessReport.program(of: $0.value[0].process) }
        for (_, locks) in byProgram.sorted(by: { $0.key < $1.key }) {
            let first = locks[0]
            let subject: HealthProblem.Subject = locks.count == 1 ? .lock(first.key) : .process(first.value[0].process)
            self.addRequests(locks.flatMap(\.value), of: subject, asFor: first.key, seen: contended[first.key])
        }
    }

    private mutating func addRequests(
        _ symptoms: [Symptom],
        of subject: HealthProblem.Subject,
        asFor lock: String,
        seen: Contention?
    ) {
        self.add(
            .requestsFail,
            of: subject,
            saying: "Requests for locks \(symptoms.summary), as for '\(lock)'" + (seen.map { ". \($0.summary)" } ?? ""),
            next: symptoms.contains(where: \.isWaiting)
                ? self.advice(onLock: lock) : "read the log of \(symptoms[0].process)",
            failures: symptoms.failures(of: .acquisition)
        )
    }

    /// Returns the next step for a lock whose holder may hang.
    func advice(onLock lock: String) -> String {
        let name = ShellText.quoted(lock)
        return self.runningJobs.contains(lock)
            ? "if its run hangs, end it with `holdfast jobs --cancel \(name)`, and give the job an atMost"
            : "`holdfast why \(name)` names the holder; restart that process if its work hangs"
    }

    private static func queue(_ reported: [Symptom], in store: Contention?, listedAgo age: Duration) -> QueueFacts {
        var queue = QueueFacts(reported.compactMap(\.calls.queue))
        guard let store else { return queue }
        // An old list cannot tell a process that waits now that its lock still passes on.
        let newestHold = store.newestHold.map { $0 + (queue.longestDelay >= CallKind.acquisition.limit ? age : .zero) }
        queue.sinceTurn = [queue.sinceTurn, newestHold].compactMap(\.self).min()
        queue.oldest = max(queue.oldest, store.wait)
        queue.longestDelay = max(queue.longestDelay, store.wait)
        return queue
    }

    private static func contention(in locks: LockOverview) -> [String: Contention] {
        let entries = locks.blockers.filter { !$0.isDeadlocked }.map { blocker in
            let name = blocker.resource.name
            let wait = blocker.longestWait ?? blocker.holder.heldFor ?? .zero
            let holder = blocker.holder.owner?.description ?? blocker.holder.name
            let waiters = blocker.blocked == 1 ? "1 request has" : "\(blocker.blocked) requests have"
            let contention = Contention(
                summary: "\(holder) holds '\(name)', and \(waiters) waited for up to \(DurationText.short(wait))",
                wait: wait,
                hold: blocker.holder.heldFor ?? .zero,
                newestHold: locks.statuses[blocker.resource]?.holders.compactMap(\.heldFor).min()
            )
            return (name, contention)
        }
        return Dictionary(entries) { $0.hold >= $1.hold ? $0 : $1 }
    }
}
