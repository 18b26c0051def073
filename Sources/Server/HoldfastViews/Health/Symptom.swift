// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastSystem

/// What the verdict has found in some calls of one process.
struct Symptom {
    let calls: RecentCalls
    let process: String
    let fails: Bool
    private(set) var trouble: QueueFacts.Trouble?

    init(of calls: RecentCalls, in process: String, fails: Bool) {
        self.calls = calls
        self.process = process
        self.fails = fails
    }

    /// Judges calls whose queues are inside their process; a kind of a later version has the limit of most kinds.
    init(of calls: RecentCalls, named kind: String, in process: String) {
        let kind = CallKind(name: kind) ?? .background
        // The queues of requests are judged with their locks.
        let parts = kind == .acquisition ? [] : [calls] + (calls.locks ?? [:]).sorted { $0.key < $1.key }.map(\.value)
        func trouble(of part: RecentCalls) -> QueueFacts.Trouble? {
            part.queue.flatMap { QueueFacts([$0]).trouble(for: kind) }
        }
        var shown = calls.isFailing ? calls : parts.first(where: \.failsRepeatedly) ?? calls
        shown.queue = parts.first { trouble(of: $0) != nil }?.queue
        self.init(of: shown, in: process, fails: shown.isFailing)
        self.trouble = trouble(of: shown)
    }

    var isProblem: Bool { self.fails || self.trouble != nil }

    /// Whether the problem is that calls do not end.
    var isWaiting: Bool {
        self.trouble != nil || [CallOutcome.errorOfDeparture, "LockError(timeout)"].contains(self.calls.error)
    }

    /// Returns the symptom with the trouble of a queue that several processes share, if that concerns this one.
    func inQueue(with trouble: QueueFacts.Trouble?) -> Symptom {
        var symptom = self
        if let queue = self.calls.queue, queue.late > 0 || trouble == .grows { symptom.trouble = trouble }
        return symptom
    }

    /// Counts the calls that wait in a queue that is in trouble.
    ///
    /// A call that hangs fails anew each time that its limit passes, unless it waits for a lock: one request may wait long.
    fileprivate func hanging(of kind: CallKind?) -> Int {
        guard self.trouble != nil, let queue = self.calls.queue else { return 0 }
        let count = Int(max(queue.late, queue.growth))
        guard let kind, kind != .acquisition else { return count }
        return max(count, Int(Duration.seconds(queue.longestDelay) / kind.limit))
    }
}

extension [Symptom] {
    /// Counts the failures in a row for an alert.
    ///
    /// Waiting calls do not add up over processes, because each replica may wait once for the same migration.
    func failures(of kind: CallKind?) -> Int {
        let hanging = Dictionary(self.map { ($0.process, $0.hanging(of: kind)) }, uniquingKeysWith: +)
        return self.filter(\.fails).reduce(hanging.values.max() ?? 0) { $0 + $1.calls.failuresInARow }
    }

    /// Returns the server whose outage would explain all of the symptoms; the code of a user has causes of its own.
    func cause(of kind: CallKind?) -> HealthProblem.Cause? {
        switch kind {
        case .acquisition, .background, .rateLimit: return .store
        case .storage, .change: return .tier
        case .leader, .read, .load, .write, .writeBehind, nil:
            let causes = Set(self.map { HealthProblem.Cause(ofError: $0.calls.error) })
            return causes.count == 1 ? causes.first.flatMap(\.self) : nil
        }
    }

    /// What the calls do, as the rest of a sentence.
    var summary: String {
        let names = Set(self.map(\.process))
        let processes = names.count == 1 ? self[0].process : "\(names.count) processes"
        let queues = self.filter { $0.trouble != nil }.compactMap(\.calls.queue)
        if let oldest = queues.map(\.oldest).max() {
            let verb = self.contains { $0.trouble == .grows } ? "pile up" : "hang"
            let open = queues.reduce(0) { $0 + Int($1.open) }
            return "\(verb): \(open) open in \(processes), the oldest for \(DurationText.short(.seconds(oldest)))"
        }
        let failed = self.reduce(0) { $0 + Swift.max(Int($1.calls.failed), $1.calls.unanswered) }
        let all = self.reduce(failed) { $0 + Int($1.calls.succeeded) }
        let error = self.first?.calls.error.map { " with \($0)" } ?? ""
        return "fail\(error): \(failed) of the last \(all) in \(processes)"
    }
}
