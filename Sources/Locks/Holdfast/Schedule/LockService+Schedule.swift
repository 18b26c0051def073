// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSystem

extension LockService {
    /// Runs a job at the times of a schedule, once for each time among all processes that use the same name.
    ///
    /// ```swift
    /// try await locks.runScheduled("nightly", every: .cron("0 3 * * *")) { run in
    ///     try await report(for: run.time, fencedBy: run.fencingToken)
    /// }
    /// ```
    ///
    /// Call it on every host, in a task that you own. It returns when the task is cancelled. Runs never overlap: times
    /// that pass during a run are missed.
    ///
    /// Each time has one run, even if the clocks of the hosts differ by up to ten minutes and the job takes a second.
    /// If a process stops, dies or loses its lock during a run, any process that is there within 24 hours starts the run
    /// again; use ``ScheduledRun/fencingToken`` to reject late writes of the first one. After three attempts whose
    /// processes have died, the run counts as failed. The store keeps one record for the schedule, which
    /// `holdfast jobs` shows.
    ///
    /// Only the holder of the job's lock can write the record, and each process reads it every 30 s. It keeps the first
    /// 500 characters of an error, survives a reboot on SQLite, and expires seven days after the next time. A store of
    /// your own has no such record: there a run is restarted only by a process that has seen it in progress.
    ///
    /// A job that returns while it holds its lock is completed, even if its task was cancelled. After its first answer,
    /// no error of the store ends the schedule. A ``JobObserver`` receives the outcome of each run.
    ///
    /// - Parameters:
    ///   - name: The name of the job, the same on all hosts.
    ///   - schedule: The times, the same on all hosts.
    ///   - missed: What to do about times at which no process could run the job.
    ///   - lease: The lease of the job's lock, after which the run of a dead process starts again; `nil` for the
    ///     configured lease.
    ///   - work: The job. It is cancelled before the lock can pass to another process.
    /// - Throws: The error of the job. The run counts as completed, and this process stops running the job; see
    ///   ``ScheduleOptions/continuesAfterFailure``. ``LockError`` at once if the store cannot keep the lease or the
    ///   records, or refuses the first request; and when the service has stopped.
    public func runScheduled(
        _ name: Resource,
        every schedule: Schedule,
        missed: MissedRuns = .skip,
        lease: Duration? = nil,
        _ work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) async throws {
        try await self.runScheduled(name, every: schedule, options: ScheduleOptions(missed: missed, lease: lease), work)
    }

    /// Runs a job at the times of a schedule, once for each time among all processes that use the same name.
    ///
    /// The same as ``runScheduled(_:every:missed:lease:_:)``, with further settings.
    ///
    /// - Parameters:
    ///   - name: The name of the job, the same on all hosts.
    ///   - schedule: The times, the same on all hosts.
    ///   - options: The time limit of a run, whether to continue after a failed one, and the other settings.
    ///   - work: The job. It is cancelled before the lock can pass to another process.
    /// - Throws: Unless ``ScheduleOptions/continuesAfterFailure`` is set, the error of the job, or ``LockError`` with
    ///   code ``LockError/Code/lost`` for a run that reached its time limit. ``LockError`` if the store refuses the
    ///   first request or the service has stopped.
    public func runScheduled(
        _ name: Resource,
        every schedule: Schedule,
        options: ScheduleOptions,
        _ work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) async throws {
        try await self.job(name, every: schedule, options: options, work).run()
    }

    /// Checks the settings of a schedule, and returns it.
    package func job(
        _ name: Resource,
        every schedule: Schedule,
        options: ScheduleOptions,
        _ work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) throws(LockError) -> BackgroundJob {
        try ScheduledJob(
            locks: self,
            name: name,
            schedule: schedule,
            missed: options.missed,
            lease: options.lease,
            atMost: options.atMost,
            continuesAfterFailure: options.continuesAfterFailure,
            clock: { [engine = self.engine] in engine.timeOfDay }
        ).prepare(work)
    }
}

extension Engine {
    /// The time of day in seconds since 1970, by the clock of a test if that has one.
    var timeOfDay: Double { ((self.clock as? any TestClock)?.sinceEpoch ?? WallClock.sinceEpoch).inSeconds }
}
