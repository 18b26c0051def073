// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// The settings of a job that runs once for each time of a schedule among all processes.
struct ScheduledJob: Sendable {
    typealias Work = @Sendable (ScheduledRun) async throws -> Void

    let locks: LockService
    let name: Resource
    let schedule: Schedule
    var options: ScheduleOptions
    /// The time of day of this host, in seconds since 1970.
    let clock: @Sendable () -> Double

    var engine: Engine { self.locks.engine }
    /// The time by the clocks of this host and the store.
    var time: JobClock.Reading { JobClock.Reading(host: self.clock(), store: self.engine.jobTime.store) }
    /// The options of the job's lock.
    var lockOptions: LockOptions { LockOptions(lease: self.options.lease, atMost: self.options.atMost) }

    /// Checks the settings, and returns the schedule of this process.
    func prepare(_ work: @escaping Work) throws(LockError) -> BackgroundJob {
        try self.options.check()
        try self.engine.checkNotStopped()
        _ = try self.completionRecord(of: Int64(self.clock()))
        try self.locks.engine.check(self.lockOptions, for: self.name)
        let background = BackgroundWork("schedule", of: self.name, in: self.locks.engine)
        return BackgroundJob(work: background) {
            try await self.locks.schedules.run(self, as: background) {
                try await Scheduler(of: self, as: background, work: work).run()
            }
        }
    }

    /// Runs the job whenever it is time, until it is stopped or the task is cancelled.
    func run(_ work: @escaping Work) async throws {
        let job = try self.prepare(work)
        try await runService(job.run) { job.work.stop(withService: false) }
    }

    func sleep(for duration: Duration) async throws {
        let clock = self.locks.engine.clock
        try await clock.sleep(until: clock.now.advanced(by: duration), tolerance: nil)
    }

    /// The record that one time is completed, such as `nightly/2026-12-18T03:00:00Z`.
    func completionRecord(of time: Int64) throws(LockError) -> CompletionRecord {
        let window = self.options.windowWithoutRecord
        let retention = Duration.seconds(window + JobPlanner.outageAllowance + JobClock.tolerance)
        return try CompletionRecord(
            of: self.name,
            suffix: Date(seconds: time).text,
            retention: retention,
            on: self.locks
        )
    }
}

extension Date {
    /// Creates the date of a time of a schedule, which is given in seconds since 1970.
    init(seconds: Int64) { self.init(timeIntervalSince1970: Double(seconds)) }

    /// The time in names, labels and logs, such as `2026-12-18T03:00:00Z`.
    var text: String { self.formatted(.iso8601) }
}
