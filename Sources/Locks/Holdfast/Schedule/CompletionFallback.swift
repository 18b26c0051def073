// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// Stands in for the record of a schedule while the store has none.
///
/// A store of a user keeps only locks. There the record is what this process has seen: a run in progress is the holder of
/// the job's lock, whose label is its time, and a run that has ended is a ``CompletionRecord``. Other stores come here
/// before their first record, which thus takes over what 0.2 has stored, and after they have lost it.
final class CompletionFallback: Sendable {
    /// A holder that has the lock for this long runs the job; others may only look.
    private static let shortestWork: Duration = .seconds(2)
    /// How often a process that stops checks whether another one has copied its completion record.
    private static let handOverInterval: Duration = .milliseconds(20)

    private let job: ScheduledJob
    private let known = Mutex(JobRecord())
    /// The last completion record of this process.
    private let written = Mutex<CompletionRecord?>(nil)

    init(of job: ScheduledJob) { self.job = job }

    /// Keeps as much of a stored record as prevents a second run, and the loss of one.
    func remember(_ state: JobState) {
        let record = state.record
        let run = record.run?.outcome == nil ? record.run : nil
        self.known.withLock { $0 = JobRecord(run: run, next: record.next, latest: record.latest, gaps: record.gaps) }
    }

    /// Reads what the locks tell, also of the time for which this process holds that of the job.
    func read(holdingFor held: Int64?) async throws -> JobRecord {
        var record = self.known.withLock { $0 }
        let now = self.job.clock()
        if held == nil, let time = try await self.timeInProgress(at: now) {
            if !record.isPast(time) { record.begin(JobRecord.Run(time: time), of: self.job.schedule) }
            if record.run?.time == time { record.run?.heartbeat = now }
        }
        let earliest = Int64(now) - self.job.options.windowWithoutRecord - JobPlanner.outageAllowance
        let last = self.job.schedule.last(after: earliest, through: Int64(now))
        for time in Set([record.run?.time, held, last].compactMap(\.self)).sorted() {
            let begun = record.run.flatMap { $0.time == time && $0.completion == nil ? $0 : nil }
            guard begun != nil || !record.isPast(time),
                let completion = try await self.job.completionRecord(of: time).read()
            else { continue }
            let ended = (begun ?? JobRecord.Run(time: time)).ending(
                as: completion == .done ? .succeeded : .failed,
                at: now
            )
            record.end(ended, of: self.job.schedule)
        }
        // A completion record expires, so that it is missing proves something only for a while.
        if let run = record.unfinishedRun, self.job.clock() > run.idleSince + Double(JobClock.tolerance) {
            record.run = nil
        }
        self.known.withLock { $0 = record }
        return record
    }

    private func timeInProgress(at now: Double) async throws -> Int64? {
        guard let holder = try await self.job.locks.holders(of: self.job.name).first,
            let date = holder.owner?.label.flatMap({ try? Date($0, strategy: .iso8601) })
        else { return nil }
        let time = Int64(date.timeIntervalSince1970)
        let isWorking = holder.heldFor ?? .zero >= Self.shortestWork || Int64(now) < time + MissedRuns.skip.reach
        return isWorking && time <= Int64(now) + JobClock.tolerance ? time : nil
    }

    /// Keeps a record, and tells the store of a run that has ended with it.
    func write(_ record: JobRecord) async throws {
        if let run = record.run, let kind = run.completion, self.known.withLock({ $0.run?.completion == nil }) {
            let completion = try self.job.completionRecord(of: run.time)
            try await completion.write(kind)
            self.written.withLock { $0 = completion }
        }
        self.known.withLock { $0 = record }
    }

    /// Waits until a process that waited for the lock has copied a completion record that ends with this process.
    func awaitCopy() async {
        guard let completion = self.written.withLock({ $0 }), completion.endsWithProcess else { return }
        let engine = self.job.engine
        let deadline = engine.now.advanced(by: engine.configuration.outageTimeout)
        while (try? await self.job.locks.status(of: self.job.name).isFree) == false,
            (try? await self.job.locks.holders(of: completion.resource).count) == 1, engine.now < deadline
        {
            guard await engine.pauseUncancelled(for: Self.handOverInterval) else { return }
        }
    }
}
