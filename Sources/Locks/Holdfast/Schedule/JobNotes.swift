// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A pause of a job that has not ended.
package struct JobPause: Sendable, Hashable {
    /// Since when, in seconds since 1970.
    package var since: Double
    /// Who did it.
    package var actor: String
    /// Why.
    package var reason: String?
}

/// What has to be written about a job while somebody else holds its lock.
///
/// It is a record of its own with its own lock, so that no run can overwrite it.
struct JobNotes: Sendable, Hashable {
    /// An operator's order to end a run.
    struct Cancellation: Sendable, Hashable {
        var time: Int64
        /// The last request before it; a later one for the same time is not cancelled.
        var request: FencingToken?
        var actor: String
    }

    /// Stands for the record of a job whose lock has never been free.
    struct Announcement: Sendable, Hashable {
        var name: Resource
        var schedule: String
        /// The first time that the job owes.
        var first: Int64
        /// Until when it counts, unless a process renews it.
        var until: Int64
    }

    /// How many pauses are kept after their end.
    private static let maximumPauses = 16

    var pause: JobPause?
    /// The times inside of earlier pauses, the oldest first; by the clock of the store if it has one.
    var endedPauses: [Range<Int64>] = []
    var cancellation: Cancellation?
    var announcement: Announcement?

    /// Returns the name of the record for a job.
    static func name(of job: Resource) -> Resource { job.appending("job-pause") }

    /// Returns the times inside of pauses, the oldest first.
    func pauses(at now: Double) -> [Range<Int64>] {
        // A resume by a clock that is wrong must not prolong the pause.
        self.endedPauses.filter { $0.upperBound <= Int64(now) + JobClock.tolerance } + self.present(until: now)
    }

    /// Ends the pause; beyond the limit, it forgets the oldest one without a time of the schedule, or else the oldest.
    mutating func resume(_ schedule: Schedule?, at now: Double) {
        self.endedPauses += self.present(until: now)
        self.pause = nil
        guard self.endedPauses.count > Self.maximumPauses else { return }
        let empty = self.endedPauses.dropLast().firstIndex {
            schedule?.last(after: $0.lowerBound - 1, through: $0.upperBound - 1) == nil
        }
        self.endedPauses.remove(at: empty ?? 0)
    }

    private func present(until now: Double) -> [Range<Int64>] {
        guard let first = self.pause.map({ Int64($0.since.rounded(.up)) }) else { return [] }
        return [min(first, Int64(now) + 1)..<Int64(now) + 1]
    }

    /// Returns the error that ends the unfinished run of a record, if an operator has cancelled that.
    func cancellation(in record: JobRecord) -> CancelledRun? {
        guard let order = self.cancellation, let run = record.unfinishedRun, run.time == order.time,
            record.request?.id == order.request
        else { return nil }
        return CancelledRun(actor: order.actor, lastError: run.completion == .failed ? run.error : nil)
    }
}

/// The end of a run that an operator has cancelled.
struct CancelledRun: Error, CustomStringConvertible {
    let actor: String
    /// The error after which the run was waiting for a retry.
    let lastError: String?

    var description: String { "cancelled by \(self.actor)" + (self.lastError.map { " after: \($0)" } ?? "") }
}
