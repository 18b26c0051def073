// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

extension LockService {
    /// Ends a scheduled job for good, with its alarms.
    ///
    /// ```swift
    /// try await locks.unschedule("tenants/\(id)/settle")
    /// ```
    ///
    /// A run in this process has its ``ScheduleOptions/gracePeriod``, and `runScheduled` then returns. The job is no longer
    /// listed or overdue, and its open times are closed. Call the function in each process that has the job, because one
    /// that still has it goes on and lists it again. You can also call it for a job that no process has.
    ///
    /// The name can be scheduled again. It is then a new job that repeats no time; only an operator's pause stays.
    ///
    /// The call waits for the grace period of a run in this process, and for one lease at most while a run holds the
    /// lock. If the job itself calls the function, or the task is cancelled, the task of the job does the rest.
    ///
    /// - Parameter name: The name of the job.
    /// - Throws: ``LockError`` if the store fails, or something else holds the lock of the job; or `CancellationError`.
    ///   The job has ended in this process then, and you can call the function again.
    public func unschedule(_ name: Resource) async throws {
        let isRetired = try await self.schedules.unschedule(name, on: self.engine.clock)
        if !isRetired { try await JobControl(of: name, on: self).retire() }
    }
}

extension JobControl {
    /// Replaces the record by one that only prevents a second run of past times, unless another process runs the job.
    func retire() async throws {
        guard self.engine.jobs != nil else { return }
        let state: JobState
        do { state = try await self.engine.state(ofJob: self.name) } catch let error as LockError
            where error.code == .unsupported
        {
            // Without its table, the store has no record either.
            return
        }
        if state.notes.announcement != nil { try await self.changeNotes { $0.announcement = nil } }
        guard state.isListed else { return }

        // A holder that has died loses the lock meanwhile.
        let holder = try await self.locks.holders(of: self.name).first
        let limit = (holder?.remaining ?? self.locks.defaultLease) + Self.lockTimeout
        let retention = try self.retention(ofRemoval: .seconds(MissedRuns.runLast.reach + JobClock.tolerance))
        do {
            try await self.withRecord(self.name, waitingAtMost: min(limit, Self.longestWaitForRun)) { stored, lease in
                guard let stored, !stored.isRemoved else { return }
                try await self.write(JobRecord(stored).retired.content, after: stored, under: lease, keptFor: retention)
            }
        } catch let error as LockError where error.code == .timeout && error.blockers.first?.owner?.isOfSchedule == true
        {
            // That process still has the job.
        }
    }

    private static let longestWaitForRun: Duration = .seconds(60)
}
