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

@Suite("Scheduled jobs that wait, fail or are stopped", .timeLimit(.minutes(15)))
struct ScheduleFaultTests {
    private typealias Host = ScheduledJobTests.Host
    private struct Broken: Error {}

    /// The runs of a job that is due at the start of each test and then every hour, as seconds since that start.
    private struct Hourly: Sendable {
        let runs = Collector<Int64>()

        func start(
            on bench: Bench,
            options: ScheduleOptions = ScheduleOptions(),
            work: @escaping ScheduledJob.Work = { _ in }
        ) throws -> Task<Void, any Error> {
            var job = Host(bench: bench).job(try .interval(.seconds(3600)))
            job.options = options
            job.options.lease = .seconds(30)
            return bench.start { [job] in
                try await job.run { run in
                    self.runs.append(Int64(run.time.timeIntervalSince1970) - Host.start)
                    try await work(run)
                }
            }
        }
    }

    private func stop(_ jobs: Task<Void, any Error>...) async throws {
        for job in jobs { job.cancel() }
        for job in jobs { try await job.value }
    }

    /// Runs a test with two hosts.
    private func withHosts(_ body: @escaping @Sendable (Bench, Bench, Hourly) async throws -> Void) throws {
        try Bench.run(for: .seconds(20_000)) { bench in
            let other = try bench.distantNeighbour()
            try await other.whileRunning { try await body(bench, other, Hourly()) }
        }
    }

    // MARK: - Time

    @Test("A host that was cut off does not repeat a run", arguments: [100, 350, 700, 1000, 2000])
    func cutOff(seconds: Int) throws {
        try self.withHosts { bench, other, hourly in
            other.store.cutOff()
            let (first, second) = (try hourly.start(on: bench), try hourly.start(on: other))
            try await bench.sleep(.seconds(seconds))
            other.store.join()
            try await bench.sleep(.seconds(3700 - seconds))
            try await self.stop(first, second)
            #expect(hourly.runs.values == [0, 3600])
            #expect(other.events.outcomes.first == .succeededElsewhere)
        }
    }

    @Test("A time is missed if its lock is held for something else for too long", arguments: [30, 90, 2000])
    func lateLock(seconds: Int) throws {
        try self.withHosts { bench, other, hourly in
            let lease = try await other.locks.acquire("job")
            let job = try hourly.start(on: bench, options: .init(missed: .skip))
            try await bench.sleep(.seconds(seconds))
            await lease.release()
            try await bench.sleep(.seconds(10))
            try await self.stop(job)
            #expect(hourly.runs.values == (seconds < 60 ? [0] : []))
        }
    }

    @Test("A long run is taken over however late, and its first host does not repeat it when it is back")
    func takeOver() throws {
        try self.withHosts { bench, other, hourly in
            let first = try hourly.start(on: bench) { _ in try await bench.sleep(.seconds(3000)) }
            try await bench.sleep(.seconds(1))
            let second = try hourly.start(on: other)
            try await bench.sleep(.seconds(1500))
            bench.store.cutOff()
            try await bench.sleep(.seconds(1500))
            bench.store.join()
            try await bench.sleep(.seconds(100))
            try await self.stop(first, second)
            #expect(hourly.runs.values == [0, 0])
            #expect(bench.events.outcomes == [.interrupted, .succeededElsewhere])
            #expect(other.events.outcomes == [.succeeded])
        }
    }

    // MARK: - Outages

    @Test("An outage after the grant of the lock does not end the schedule", arguments: [2, 40])
    func outageAtGrant(seconds: Int) throws {
        try self.withHosts { bench, _, hourly in
            bench.store.script.withLock { script in
                script.afterAcquire = { _ in
                    bench.store.script.withLock { $0.afterAcquire = nil }
                    bench.store.cutOff()
                }
            }
            let job = try hourly.start(on: bench)
            try await bench.sleep(.seconds(seconds))
            bench.store.join()
            try await bench.sleep(.seconds(3600))
            try await self.stop(job)
            #expect(hourly.runs.values == [0, 3600])
        }
    }

    @Test("A run is recorded after an outage that outlasts its lock", arguments: [true, false])
    func outageAtRecord(fails: Bool) throws {
        try self.withHosts { bench, other, hourly in
            let first = try hourly.start(on: bench, options: .init(continuesAfterFailure: true)) { _ in
                bench.store.cutOff()
                if fails { throw Broken() }
            }
            try await bench.sleep(.seconds(45))
            bench.store.join()
            try await bench.sleep(.seconds(2))
            let second = try hourly.start(on: other)
            try await bench.sleep(.seconds(10))
            try await self.stop(first, second)
            #expect(hourly.runs.values == [0])
            #expect(other.events.outcomes == [fails ? .failedElsewhere : .succeededElsewhere])
        }
    }

    @Test("A run that a shutdown has cancelled is restarted, whether it returns or throws", arguments: [true, false])
    func shutdown(returns: Bool) throws {
        try self.withHosts { bench, other, hourly in
            let first = try hourly.start(on: bench) { _ in
                do { try await bench.sleep(.seconds(100)) } catch { if !returns { throw error } }
            }
            try await bench.sleep(.seconds(1))
            let second = try hourly.start(on: other)
            try await bench.sleep(.seconds(1))
            try await self.stop(first)
            try await bench.sleep(.seconds(10))
            try await self.stop(second)
            #expect(hourly.runs.values == [0, 0])
        }
    }

    @Test("Where records end with their process, each host that sees one holds a copy")
    func copies() throws {
        try Bench.run { bench in
            bench.store.script.withLock { $0.sessionLease = .seconds(5) }
            bench.store.script.withLock { $0.keepsJobs = false }
            let (a, b, hourly) = (try bench.neighbour(), try bench.neighbour(), Hourly())
            try await a.whileRunning {
                try await b.whileRunning {
                    let first = try hourly.start(on: a, options: .init(continuesAfterFailure: false)) { _ in
                        try await bench.sleep(.seconds(2))
                        throw Broken()
                    }
                    try await bench.sleep(.seconds(1))
                    let second = try hourly.start(on: b)
                    await #expect(throws: Broken.self) { try await first.value }
                    try await bench.sleep(.seconds(30))
                    try await self.stop(second)
                    let holders = try await bench.locks.holders(of: "job/2027-01-15T08:00:00Z")
                    #expect(Set(holders.map(\.owner?.process)) == [a.locks.identity, b.locks.identity])
                }
            }
            #expect(hourly.runs.values == [0])
        }
    }

    @Test("A lease that the store cannot keep is refused before the first time")
    func refusal() throws {
        try Bench.run { bench in
            let code = await lockErrorCode {
                try await bench.locks.runScheduled(
                    "job",
                    every: .interval(.seconds(9_000_000_000)),
                    options: ScheduleOptions(lease: .zero)
                ) {
                    _ in
                }
            }
            #expect(code == .invalidArgument)
            #expect(bench.clock.elapsed == .zero)
        }
    }

    // MARK: - Failures

    @Test("A schedule can go on after a failure, and all hosts know that the job is overdue until it succeeds")
    func goesOn() throws {
        try self.withHosts { bench, other, hourly in
            let first = try hourly.start(on: bench, options: .init(continuesAfterFailure: true)) { _ in
                if hourly.runs.values.count == 1 { throw Broken() }
            }
            try await bench.sleep(.seconds(1))
            var late = Host(bench: other, ahead: -5).job(try .interval(.seconds(3600)))
            late.options.continuesAfterFailure = true
            let second = bench.start { [late] in try await late.run { _ in } }
            try await bench.sleep(.seconds(3700))
            try await self.stop(first, second)
            #expect(bench.events.outcomes == [.failed, .succeeded])
            #expect(other.events.outcomes == [.failedElsewhere, .succeededElsewhere])
            #expect(bench.events.jobs.values[1].run?.error is Broken)
            for events in [bench.events.jobs.values, other.events.jobs.values] {
                #expect(events.map(\.due) == [0, 0, 7200].map { Date(seconds: Host.start + $0) })
                #expect(events.map { $0.lastSuccess != nil } == [false, false, true])
            }
        }
    }

    @Test("A run that reaches its time limit is not repeated, even if it never ends", arguments: [true, false])
    func timeLimit(hangs: Bool) throws {
        try self.withHosts { bench, other, hourly in
            let first = try hourly.start(on: bench, options: .init(atMost: .seconds(20), continuesAfterFailure: false))
            { _ in
                guard hangs else { return try await bench.sleep(.seconds(100)) }
                try await bench.start { try await bench.sleep(.seconds(100)) }.value
            }
            try await bench.sleep(.seconds(1))
            let second = try hourly.start(on: other)
            try await bench.sleep(.seconds(30))
            #expect(bench.events.outcomes == [.timedOut])
            #expect(other.events.outcomes == [.failedElsewhere])
            #expect(await lockErrorCode { try await first.value } == .lost)
            try await self.stop(second)
            #expect(hourly.runs.values == [0])
            #expect(bench.events.outcomes == [.timedOut])
        }
    }
}
