// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The state of a schedule, for operators.
package struct JobStatus: Sendable, Hashable {
    /// The name of the job.
    package let name: Resource
    /// Its record.
    package let record: JobRecord
    /// Whether the process that began the last run still holds the lock.
    package let isRunning: Bool
    /// When the state was read, in seconds since 1970.
    package let now: Double

    /// What has become of the last run: `running`, or an outcome; `nil` before the first run.
    package var state: String? {
        self.record.run.map { self.isRunning ? "running" : ($0.outcome ?? .interrupted).rawValue }
    }

    /// How long the last run has taken, or has been running; `nil` if that is not known.
    package var duration: Duration? {
        guard let run = self.record.run, let start = run.started, let end = self.isRunning ? self.now : run.ended
        else { return nil }
        return .seconds(max(0, end - start))
    }

    /// For how long the job should have succeeded, in seconds.
    package var lateness: Double { max(0, self.record.due.map { self.now - Double($0) } ?? 0) }

    /// Whether the last run has failed or reached its time limit.
    package var hasFailed: Bool { self.record.run?.completion == .failed }

    /// Whether a run goes on, and the time before it has had no success.
    package var isRunningAfterFailure: Bool { self.isRunning && self.record.due ?? .max < self.record.run?.time ?? 0 }

    /// Whether a time has passed a minute ago without a success since.
    ///
    /// The run for that time may go on for an hour, as in the alert, but not until the next time is missed.
    package var isOverdue: Bool {
        let grace = Double(MissedRuns.skip.reach)
        guard self.isRunning, self.record.run?.time == self.record.due else { return self.lateness > grace }
        return self.lateness > 3600 || self.record.next.map { self.now > Double($0) + grace } == true
    }
}

extension LockService {
    /// Whether the store is of a kind that keeps records of schedules.
    package var keepsJobs: Bool { self.engine.jobs != nil }

    /// Returns the state of all schedules in the store, by name.
    package func jobs() async throws -> [JobStatus] {
        let store = try self.jobStore()
        var statuses: [JobStatus] = []
        for (name, stored) in try await store.jobs().sorted(by: { $0.key < $1.key }) {
            var (record, isRunning) = (JobRecord(stored), false)
            if let run = record.run, run.outcome == nil {
                isRunning = try await self.holders(of: name).contains { $0.owner == run.owner }
                // The run may just have ended.
                if !isRunning, let later = try await store.job(named: name) { record = JobRecord(later) }
            }
            statuses.append(JobStatus(name: name, record: record, isRunning: isRunning, now: self.engine.timeOfDay))
        }
        return statuses
    }

    /// Removes the record of a schedule that no process has any more.
    ///
    /// - Returns: Whether there was one.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout`` while the job runs.
    package func forgetJob(_ name: Resource) async throws -> Bool {
        let store = try self.jobStore()
        return try await self.withLock(name, waitingAtMost: .zero) { lease in
            guard let stored = try await store.job(named: name) else { return false }
            let empty = StoredJob("", after: stored, token: lease.fencingToken)
            guard try await store.write(empty, under: lease.core.key, keptFor: .milliseconds(1)) else {
                throw LockError(.lost, "the lock on \(name) was lost")
            }
            return true
        }
    }

    private func jobStore() throws(LockError) -> any JobStore {
        if let store = self.engine.jobs { return store }
        return try self.engine.store.keepingJobs()
    }
}
