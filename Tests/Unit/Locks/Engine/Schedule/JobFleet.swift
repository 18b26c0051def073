// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import Holdfast

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Replicas with one job, which come and go. A test begins at 00:30, and all times are seconds since midnight.
struct JobFleet: Sendable {
    struct Broken: Error {}

    static let hour: Int64 = 3600
    static let day = 24 * Self.hour
    static let midnight: Int64 = 1_893_456_000

    let bench: Bench
    /// The time of each attempt.
    let runs = Collector<Int64>()

    var control: JobControl { JobControl(of: "job", on: self.bench.locks) }
    var now: Int64 { Int64(self.bench.locks.engine.timeOfDay) - Self.midnight }
    var status: JobStatus { get async throws { try #require(try await self.bench.locks.jobs().first) } }

    /// The open times that operators see.
    var open: [Int64] { get async throws { try await self.status.openTimes.map { $0.time - Self.midnight } } }

    static func run(_ test: @escaping @Sendable (JobFleet) async throws -> Void) throws {
        try Bench.run(for: .seconds(100 * Self.day)) { try await test(JobFleet(bench: $0)) }
    }

    func giveStoreAClock() {
        self.bench.store.script.withLock { $0.timeOfDay = { [clock = self.bench.clock] in clock.sinceEpoch } }
    }

    /// The stored record, as a backup would have it.
    var backup: StoredJob? { get async throws { try await self.bench.store.job(named: "job") } }

    /// Replaces the record by an older one, or by none, as soon as no run is in progress.
    func restore(_ backup: StoredJob?) async throws {
        try await self.bench.locks.withLock("job") { try await self.replaceRecord(by: backup, under: $0) }
    }

    /// Does the same during a run, which loses its lock.
    func loseData(under lease: Lease, restoring backup: StoredJob? = nil) async throws {
        try await self.replaceRecord(by: backup, under: lease)
        _ = try await self.bench.locks.forceRelease("job")
    }

    private func replaceRecord(by backup: StoredJob?, under lease: Lease) async throws {
        let removal = try await StoredJob("", after: self.backup, token: lease.fencingToken)
        _ = try await self.bench.store.write(removal, under: lease.core.key, keptFor: .zero)
        if let backup {
            _ = try await self.bench.store.write(backup, under: lease.core.key, keptFor: .seconds(Self.day))
        }
    }

    func sleep(until time: Int64) async throws { try await self.bench.sleep(.seconds(time - self.now)) }

    /// Runs a replica until a time.
    func replica(
        _ line: String,
        options: ScheduleOptions = ScheduleOptions(),
        until end: Int64,
        work: @escaping ScheduledJob.Work = { _ in }
    ) async throws {
        try await self.replica(line, options: options, work: work) { _ in try await self.sleep(until: end) }
    }

    /// Runs a replica during a closure.
    func replica(
        _ line: String,
        options: ScheduleOptions = ScheduleOptions(),
        work: @escaping ScheduledJob.Work = { _ in },
        during body: @escaping @Sendable (Bench) async throws -> Void
    ) async throws {
        try await self.replica(line, options: options, ahead: { 0 }, work: work, during: body)
    }

    /// Runs a replica during a closure, with a clock that is some seconds ahead.
    func replica(
        _ line: String,
        options: ScheduleOptions = ScheduleOptions(),
        ahead: @escaping @Sendable () -> Int64,
        work: @escaping ScheduledJob.Work = { _ in },
        during body: @escaping @Sendable (Bench) async throws -> Void
    ) async throws {
        let host = try self.bench.distantNeighbour()
        let storeClock = self.bench.store.script.withLock { $0.timeOfDay }
        host.store.script.withLock { $0.timeOfDay = storeClock }
        let job = ScheduledJob(locks: host.locks, name: "job", schedule: try .cron(line), options: options) {
            host.locks.engine.timeOfDay + Double(ahead())
        }
        try await host.whileRunning {
            let task = self.bench.start {
                try await job.run { run in
                    self.runs.append(Int64(run.time.timeIntervalSince1970) - Self.midnight)
                    try await work(run)
                }
            }
            try await self.bench.sleep(.seconds(1))
            try await body(host)
            task.cancel()
            do {
                try await task.value
            } catch is Broken {
                // The work has failed while its replica ended.
            }
        }
    }
}
