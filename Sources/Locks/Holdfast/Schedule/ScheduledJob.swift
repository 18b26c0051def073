// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// A job that runs once for each time of a schedule among all processes.
///
/// Each process waits for the time on its own clock, and then for the lock of the job. The first process to get the
/// lock runs the job and records the time as completed before it releases the lock. The others find that record and
/// wait for the next time. So the clocks decide only when a run starts; the store decides which process runs it.
struct ScheduledJob: Sendable {
    typealias Work = @Sendable (ScheduledRun) async throws -> Void

    let locks: LockService
    let name: Resource
    let schedule: Schedule
    let missed: MissedRuns
    let lease: Duration?
    var atMost: Duration?
    var continuesAfterFailure = false
    /// Seconds since 1970; another one in tests only.
    let clock: @Sendable () -> Double

    /// The time of day of this machine.
    static let systemClock: @Sendable () -> Double = { WallClock.sinceEpoch.inSeconds }

    /// The longest sleep, because the clock can be set in the meantime.
    private static let longestSleep = 30.0

    /// The options of the job's lock.
    var lockOptions: LockOptions { LockOptions(lease: self.lease, atMost: self.atMost) }

    /// Runs the job whenever it is time, until the task is cancelled.
    func run(_ work: @escaping Work) async throws {
        let now = Int64(self.clock())
        try self.check(at: now)
        var last = now - self.missed.reach
        let first = self.schedule.last(after: last, through: now) ?? self.schedule.next(after: now)
        let progress = JobProgress(of: self, due: first)
        do {
            while let time = try await self.nextTime(after: last) {
                last = time
                try await RunOperation(job: self, time: time, progress: progress, work: work).run()
            }
        } catch is CancellationError where Task.isCancelled {
            return
        }
    }

    /// Refuses settings that the store cannot keep, before the first time has come.
    private func check(at now: Int64) throws(LockError) {
        _ = try self.completionRecord(of: now)
        if let atMost = self.atMost, atMost <= .zero {
            throw LockError(.invalidArgument, "atMost must be above zero; use nil for no limit")
        }
        let engine = self.locks.engine
        let request = LockRequest(
            id: engine.identifiers.requestID(),
            resource: self.name,
            owner: OwnerID(process: engine.identity, serial: 0),
            lease: engine.effectiveLease(self.lockOptions.lease(orElse: engine.configuration.lease))
        )
        try engine.capabilities.check(request)
    }

    /// Waits for the next time; of several that have passed, gives the last.
    ///
    /// - Returns: The time, or `nil` if the schedule has ended.
    private func nextTime(after last: Int64) async throws -> Int64? {
        var last = last
        while true {
            let now = self.clock()
            // The clock was set back. The store knows which times are completed.
            if Int64(now) < last - StartWindow.clockTolerance { last = Int64(now) }
            let start = max(last, Int64(now) - self.missed.reach)
            if let due = self.schedule.last(after: start, through: Int64(now)) { return due }
            guard let next = self.schedule.next(after: Int64(now)) else { return nil }
            try await self.sleep(for: .seconds(min(Double(next) - now, Self.longestSleep)))
        }
    }

    func sleep(for duration: Duration) async throws {
        let clock = self.locks.engine.clock
        try await clock.sleep(until: clock.now.advanced(by: duration), tolerance: nil)
    }

    /// The record that one time is completed, such as `nightly/2026-12-18T03:00:00Z`.
    func completionRecord(of time: Int64) throws(LockError) -> CompletionRecord {
        let name = "\(self.name.name)/\(Date(seconds: time).formatted(.iso8601))"
        return try CompletionRecord(name, retention: StartWindow.retention(for: self.missed), on: self.locks)
    }
}

extension Date {
    /// Creates the date of a time of a schedule, which is given in seconds since 1970.
    init(seconds: Int64) { self.init(timeIntervalSince1970: Double(seconds)) }
}
