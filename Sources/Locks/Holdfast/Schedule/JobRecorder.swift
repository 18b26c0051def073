// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Reads and writes the record of one schedule.
///
/// With a store that keeps no such records, there never is one, and a schedule relies on its completion records.
final class JobRecorder: Sendable {
    /// A record, and the version that the next write follows.
    struct Reading: Sendable {
        var record = JobRecord()
        var stored: StoredJob?
    }

    private let job: ScheduledJob
    private let background: BackgroundWork
    /// Whether the store has said that it keeps no records.
    private let isUnsupported = Atomic(false)

    init(of job: ScheduledJob, as background: BackgroundWork) { (self.job, self.background) = (job, background) }

    /// Whether the store keeps the record, as far as is known.
    var isKept: Bool { self.job.locks.engine.jobs != nil && !self.isUnsupported.load(ordering: .relaxed) }

    /// Reads the record.
    func read() async throws -> Reading {
        guard let stored = try await self.call({ try await $0.job(named: self.job.name) }) ?? nil else {
            return Reading()
        }
        var record = JobRecord(stored)
        // A process whose clock was far ahead must not stop the schedule.
        if record.latest ?? .min > Int64(self.job.clock()) + StartWindow.clockTolerance {
            (record.run, record.latest, record.gap) = (nil, nil, nil)
        }
        return Reading(record: record, stored: stored)
    }

    /// Writes a change of the record that was read under a lock, and sets the next time in it.
    ///
    /// - Returns: The new record, or `nil` if the lock is lost.
    func write(after reading: Reading, under lease: Lease, change: (inout JobRecord) -> Void) async throws -> Reading? {
        var (record, now) = (reading.record, self.job.clock())
        change(&record)
        record.plan(self.job.schedule, at: now)
        let stored = StoredJob(record.content, after: reading.stored, token: lease.fencingToken)
        let retention = record.retention(at: now)
        let isHeld = try await self.call { try await $0.write(stored, under: lease.core.key, keptFor: retention) }
        return isHeld == false ? nil : Reading(record: record, stored: stored)
    }

    /// Changes the record under the lock of the job, if that is free.
    ///
    /// - Returns: Whether it was.
    @discardableResult
    func changeIfFree(_ change: @escaping @Sendable (inout JobRecord) -> Void) async throws -> Bool {
        let call = AcquireCall(resource: self.job.name, contention: .fail, options: LockOptions(lease: self.job.lease))
        guard self.isKept, let lease = try await self.job.locks.requestForNewOwner(call) else { return false }
        return try await self.job.locks.holding([lease]) {
            try await self.write(after: self.read(), under: lease, change: change) != nil
        }
    }

    private func call<Reply>(_ call: (any JobStore) async throws -> Reply) async throws -> Reply? {
        guard let store = self.job.locks.engine.jobs else { return nil }
        do {
            return try await call(store)
        } catch let error as LockError where error.code == .unsupported {
            if !self.isUnsupported.exchange(true, ordering: .relaxed) {
                self.background.warn("schedule has no record, so a late process cannot restart a run", error: error)
            }
            return nil
        }
    }
}
