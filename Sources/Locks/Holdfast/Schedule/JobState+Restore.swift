// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A store that was restored, or has failed over, can return an older record than a process has seen.
///
/// Such a record proves nothing: a time that it lacks may have succeeded. Neither does the memory of the process, because
/// the restore can have undone the job's effects too. So those times become unknown, and only an operator can force them.
extension JobState {
    /// Returns whether this state lacks something that an earlier one had; others may have written to it since.
    func hasGoneBack(from seen: JobState, of schedule: Schedule) -> Bool {
        guard let stored = self.stored, stored != seen.stored else { return false }
        guard stored.replaces(seen.stored), self.record.latest ?? .min >= seen.record.latest ?? .min else {
            return true
        }
        guard seen.record.schedule == schedule.text, self.record.times.open != seen.record.times.open else {
            return false
        }
        return seen.record.successes.contains { successes in
            guard let open = self.record.times.firstOpen(from: successes.lowerBound) else { return false }
            return successes.contains(open) && schedule.contains(open)
        }
    }

    /// Puts back what prevents a second run, and the open times that the process has seen.
    mutating func recover(from seen: JobState, of schedule: Schedule, at now: Double) {
        let restored = self.record
        var seen = seen
        if let attempt = restored.run { seen.record.end(restart: attempt, of: schedule) }
        let hasLaterRun = restored.latest ?? .min > seen.record.latest ?? .min
        if !hasLaterRun { self.record = seen.record }
        if !hasLaterRun, self.record.run?.completion == .done { self.record.run = nil }
        // A request may have been taken, or checked against the older record.
        self.record.request = nil
        self.record.gaps = []

        let laterFailures = restored.times.open.filter { $0.reason != .missed }
            .compactMap { $0.part(from: (seen.record.latest ?? 0) + 1) }
        let successes = restored.schedule == seen.record.schedule ? restored.successes : []
        let settled = successes + laterFailures.map { Range($0.times) }
        self.record.times = seen.record.times
        self.record.times.open = settled.reduce(seen.record.times.open) { $0.removing($1) } + laterFailures
        self.record.times.madeUp = restored.times.madeUp
        self.record.forgetOutcomes(until: now)
        // The next write has to replace both records.
        if let stored = self.stored, !stored.replaces(seen.stored) {
            self.stored = StoredJob(stored.content, after: seen.stored, token: .zero, steps: 0)
        }
    }
}

extension JobRecord {
    /// Makes all times so far unknown, except those that are open or excused.
    mutating func forgetOutcomes(until now: Double) {
        self.times.restart(after: max(self.latest ?? .min, (self.times.accounted?.upperBound ?? 0) - 1, Int64(now)))
    }

    /// Ends the unfinished run if another process has restarted and ended it since the store lost its writes.
    fileprivate mutating func end(restart attempt: Run, of schedule: Schedule) {
        guard let run = self.unfinishedRun, attempt.time == run.time, attempt.completion != nil,
            attempt.token ?? .zero > run.token ?? .zero
        else { return }
        self.run?.token = attempt.token
        self.end(attempt, of: schedule)
    }

    fileprivate var successes: [Range<Int64>] {
        self.unfinishedRun.map { self.times.successes.removing($0.time..<$0.time + 1) } ?? self.times.successes
    }
}
