// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
package import HoldfastSystem

extension LockService {
    /// Runs a job at the times of a schedule, once for each time among all processes that use the same name.
    ///
    /// ```swift
    /// try await locks.runScheduled("nightly", every: .cron("0 3 * * *")) { run in
    ///     try await report(for: run.time, fencedBy: run.fencingToken)
    /// }
    /// ```
    ///
    /// Call it on every host, in a task that you own. It returns when the task is cancelled, the job is unscheduled, or
    /// its `HoldfastService` or service group shuts down. Runs never overlap. Of the times that pass during a run, or while
    /// no process is up, the last one runs if it is less than an hour ago.
    ///
    /// Each time has one run, even if the clocks of the hosts differ by up to ten minutes and the job takes a second.
    /// If a process stops, dies or loses its lock during a run, any process that is there within 24 hours starts the run
    /// again, even if its writes have taken effect; ``Lease/fenceAndComplete(_:)`` prevents that. After three attempts
    /// whose processes have died or lost the lock, the run counts as failed. The store keeps one record for the
    /// schedule, which `holdfast jobs` shows. After an outage of the store, a run is restarted only after 10 s, in which
    /// its process can record that it has finished.
    ///
    /// Only the holder of the job's lock can write the record. A service reads the records of all its schedules in one
    /// call every 2 s, or up to 5 s with many, and reconciles each one every 30 s. A record keeps the first
    /// 500 characters of an error, survives a reboot on SQLite, and expires seven days after the next time. A store of
    /// your own has no such record: there a run is restarted only by a process that has seen it in progress,
    /// and retried only by the one in which it failed, and a time is missed after a minute unless you set a window.
    ///
    /// A run that was cancelled has not succeeded, unless it has committed its completion. After its first answer,
    /// no error of the store ends the schedule, and no error of the job does. A ``JobObserver`` receives the outcome of each run.
    ///
    /// **Open times.** The record lists 32 times that have failed or were missed, and counts further ones until all are
    /// dismissed. If the job has retries or a window, a record with open times expires only a year after the next time.
    ///
    /// **Overdue.** A run without `atMost` is overdue after an hour, or a minute after its next time if that is
    /// earlier.
    ///
    /// **A changed schedule.** While processes with both schedules are up, the times of both run, each once. The new
    /// schedule makes up for an earlier time only if the old one has missed a run. A time that is missed while both are
    /// up may not be listed.
    ///
    /// **Clocks.** On PostgreSQL and Redis, a run begins when its time has come by the clocks of both its host and the
    /// store. A host that is off by more than ten minutes logs a warning, and goes by the store's clock once any host has
    /// agreed with that. On ZooKeeper the clock that is ahead decides, `holdfast jobs --run` fails from a host that is
    /// further behind, and a pause goes by the operator's clock. A pause also excuses a time that had not come for any host.
    ///
    /// - Parameters:
    ///   - name: The name of the job, the same on all hosts.
    ///   - schedule: The times, the same on all hosts.
    ///   - options: The time limit of a run, whether to continue after a failed one, and the other settings.
    ///   - work: The job. It is cancelled before the lock can pass to another process.
    /// - Throws: ``LockError`` at once if the store cannot keep the lease or the records, or refuses the first request;
    ///   and when the lock service has stopped. Without
    ///   ``ScheduleOptions/continuesAfterFailure``, also the error of the job, or ``LockError`` with code
    ///   ``LockError/Code/lost`` for a run that reached its time limit.
    public func runScheduled(
        _ name: Resource,
        every schedule: Schedule,
        options: ScheduleOptions = ScheduleOptions(),
        _ work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) async throws {
        try await self.job(name, every: schedule, options: options).run(work)
    }

    /// Checks the settings of a schedule, and returns it.
    package func job(
        _ name: Resource,
        every schedule: Schedule,
        options: ScheduleOptions,
        _ work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) throws(LockError) -> BackgroundJob {
        try self.job(name, every: schedule, options: options).prepare(work)
    }

    private func job(_ name: Resource, every schedule: Schedule, options: ScheduleOptions) -> ScheduledJob {
        ScheduledJob(locks: self, name: name, schedule: schedule, options: options) { [engine] in engine.timeOfDay }
    }

    /// Runs a job under its lock, and neither reads nor writes its record.
    package func runUnrecorded(
        _ name: Resource,
        for time: Date?,
        options: ScheduleOptions,
        work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) async throws {
        let time = time ?? Date(seconds: Int64(self.engine.timeOfDay))
        try await self.withLock(name, options: LockOptions(lease: options.lease, atMost: options.atMost)) { lease in
            // A record of its own lets the store refuse a second completion, as the record of the job would.
            let suffix = "test-\(lease.fencingToken.rawValue)/done"
            let record = Result {
                try CompletionRecord(of: name, suffix: suffix, retention: Limits.maximumLease, on: self)
            }
            let commit = PendingCommit { .completion(try record.get().request(.done)) }
            try await lease.offering(commit) { try await work(ScheduledRun(time: time, attempt: 1, lease: lease)) }
            if commit.isSent, try await record.get().read() == nil { throw LockError.uncommittedRun }
        }
    }
}
