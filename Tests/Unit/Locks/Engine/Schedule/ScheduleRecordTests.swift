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

@Suite("The record of a schedule", .timeLimit(.minutes(15)))
struct ScheduleRecordTests {
    private typealias Host = ScheduledJobTests.Host
    private struct Broken: Error {}

    private static let marker: Resource = "job/2027-01-15T08:00:00Z"
    /// The runs of a job that is due at the start of each test and then every week, as seconds since that start.
    private let runs = Collector<Int64>()

    /// Runs a process with the schedule during a closure, which gets that process, and then shuts it down.
    private func host(
        beside bench: Bench,
        missed: MissedRuns = .skip,
        work: @escaping ScheduledJob.Work = { _ in },
        during body: @escaping @Sendable (Bench) async throws -> Void
    ) async throws {
        let host = try bench.distantNeighbour()
        let job = Host(bench: host).job(try .cron("0 8 * * fri"), missed: missed)
        try await host.whileRunning {
            let task = bench.start {
                try await job.run { run in
                    self.runs.append(Int64(run.time.timeIntervalSince1970) - Host.start)
                    try await work(run)
                }
            }
            try await body(host)
            task.cancel()
            try await task.value
        }
    }

    /// Runs a process that stops or dies ten seconds into the job.
    private func interruptedHost(beside bench: Bench, dies: Bool) async throws {
        try await self.host(beside: bench) { _ in
            try await bench.sleep(.seconds(3600))
        } during: { host in
            try await bench.sleep(.seconds(10))
            if dies { host.store.cutOff() }
        }
    }

    private func record(in bench: Bench) async throws -> JobRecord {
        JobRecord(try #require(await bench.store.base.job(named: "job")))
    }

    @Test("A process that starts hours later restarts a run, within a day", arguments: [true, false], [1, 23, 25])
    func lateProcess(dies: Bool, hours: Int) throws {
        try Bench.run(for: .seconds(200_000)) { bench in
            try await self.interruptedHost(beside: bench, dies: dies)
            try await bench.sleep(.seconds(hours * 3600))
            try await self.host(beside: bench) { _ in try await bench.sleep(.seconds(100)) }
            #expect(self.runs.values == (hours < 24 ? [0, 0] : [0]))
            #expect(try await self.record(in: bench).run?.outcome == (hours < 24 ? .succeeded : .failed))
        }
    }

    @Test("A run that kills its process is begun three times; deployments do not count", arguments: [true, false])
    func attempts(dies: Bool) throws {
        try Bench.run(for: .seconds(3600)) { bench in
            for _ in 0..<5 {
                try await self.interruptedHost(beside: bench, dies: dies)
                try await bench.sleep(.seconds(100))
            }
            let run = try #require(try await self.record(in: bench).run)
            #expect(self.runs.values.count == (dies ? 3 : 5))
            #expect(run.outcome == (dies ? .failed : .interrupted))
            #expect(run.error?.contains("3 times") == dies)
        }
    }

    @Test("A run that has ended is not repeated although it leaves no lock behind")
    func reboot() throws {
        try Bench.run(for: .seconds(3600)) { bench in
            for _ in 0..<2 {
                try await self.host(beside: bench, missed: .runLast) { _ in try await bench.sleep(.seconds(10)) }
                #expect(await bench.store.base.status(of: Self.marker).isFree)
            }
            #expect(self.runs.values == [0])
        }
    }

    @Test("The lock is kept while the store refuses the end of a run")
    func refusedRecord() throws {
        try Bench.run(for: .seconds(3600)) { bench in
            try await self.host(beside: bench) { _ in
                try await bench.sleep(.seconds(5))
            } during: { first in
                try await bench.sleep(.seconds(1))
                first.store.script.withLock { $0.beforeJobWrite = { throw LockError(.storeRefused, "full") } }
                try await self.host(beside: bench) { second in
                    try await bench.sleep(.seconds(200))
                    #expect(second.events.outcomes == [])
                    #expect(first.locks.backgroundFailures.map(\.resource) == ["job"])
                    first.store.script.withLock { $0.beforeJobWrite = nil }
                    try await bench.sleep(.seconds(5))
                    #expect(second.events.outcomes == [.succeededElsewhere])
                    #expect(first.locks.backgroundFailures.isEmpty)
                }
            }
            #expect(self.runs.values == [0])
        }
    }

    @Test(
        "Before the first record, a run that only locks tell of is taken over, or adopted when it ends",
        arguments: [true, false]
    )
    func earlierVersion(completes: Bool) throws {
        try Bench.run(for: .seconds(10_000)) { bench in
            let lease = try await bench.locks.acquire("job", label: "2027-01-15T08:00:00Z")
            try await bench.sleep(.seconds(3000))
            try await self.host(beside: bench) { _ in
                try await bench.sleep(.seconds(1500))
                if completes { try await bench.locks.acquire(Self.marker, label: "done").release(after: .seconds(960)) }
                await lease.release()
                try await bench.sleep(.seconds(5))
            }
            #expect(self.runs.values == (completes ? [] : [0]))
            #expect(try await self.record(in: bench).run?.outcome == .succeeded)
        }
    }

    @Test("A store that keeps no records of schedules still has one run for each time")
    func withoutRecords() throws {
        try Bench.run(for: .seconds(3600)) { bench in
            bench.store.script.withLock { $0.keepsJobs = false }
            let job = Host(bench: bench).job(try .interval(.seconds(60)))
            let tasks = (0..<2).map { _ in bench.start { try await job.run { _ in self.runs.append(0) } } }
            try await bench.sleep(.seconds(150))
            for task in tasks { task.cancel() }
            for task in tasks { try await task.value }
            #expect(self.runs.values.count == 3)
        }
    }

    @Test("A host that joins with a clock that is ahead makes no time disappear")
    func clockAhead() throws {
        try Bench.run { bench in
            let (other, often) = (try bench.distantNeighbour(), try Schedule.interval(.seconds(5)))
            let work: ScheduledJob.Work = { self.runs.append(Int64($0.time.timeIntervalSince1970) - Host.start) }
            try await other.whileRunning {
                let first = bench.start { try await Host(bench: bench).job(often).run(work) }
                try await bench.sleep(.seconds(12))
                let second = bench.start { try await Host(bench: other, ahead: 31).job(often).run(work) }
                try await bench.sleep(.seconds(60))
                for task in [first, second] { task.cancel() }
                for task in [first, second] { try await task.value }
            }
            #expect(self.runs.values.sorted() == Array(stride(from: 0, through: 100, by: 5)))
        }
    }

    @Test("A job that waits for a holder that is no run is a blocked request, and says whom it waits for")
    func blocked() throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("job", label: "cron")
            try await self.host(beside: bench) { host in
                try await bench.sleep(.seconds(30))
                #expect(try await bench.locks.survey().reduce(0) { $0 + $1.waiters.count } == 1)
                try await bench.sleep(.seconds(40))
                #expect(host.events.outcomes == [.missed])
                #expect(
                    (host.events.jobs.values.last?.run?.error as? LockError)?.blockers.first?.owner?.label == "cron"
                )
            }
            await lease.release()
        }
    }

    @Test("A process reports the times that have passed while none was there", arguments: [6, 8])
    func nobodyThere(days: Int) throws {
        try Bench.run(for: .seconds(3600)) { bench in
            try await self.host(beside: bench) { _ in try await bench.sleep(.seconds(10)) }
            let job = Host(bench: bench, ahead: .init(days * 86_400)).job(try .cron("0 8 * * fri"))
            let task = bench.start { try await job.run { _ in } }
            try await bench.sleep(.seconds(100))
            #expect(bench.events.outcomes == (days < 7 ? [] : [.missed]))
            task.cancel()
            try await task.value
        }
    }

    @Test("Times that pass during a run are reported as missed")
    func passedTimes() throws {
        try Bench.run { bench in
            let job = Host(bench: bench).job(try .interval(.seconds(60)))
            let task = bench.start { try await job.run { _ in try await bench.sleep(.seconds(190)) } }
            try await bench.sleep(.seconds(200))
            #expect(bench.events.outcomes == [.succeeded, .missed])
            task.cancel()
            try await task.value
        }
    }

    @Test("Records and standbys are not listed")
    func lists() throws {
        try Bench.run { bench in
            try await bench.locks.once("message", keptFor: .seconds(300)) { _ in }
            let lease = try await bench.locks.acquire("orders/done")
            try await self.host(beside: bench) { _ in
                try await bench.sleep(.seconds(100))
                throw Broken()
            } during: { _ in
                // The first process has to get the job.
                try await bench.sleep(.seconds(1))
                try await self.host(beside: bench) { other in
                    let leaders = [bench, other].map { host in
                        bench.start {
                            try await LeaderElection("leader", on: host.locks).campaign { _ in
                                try await bench.sleep(.seconds(500))
                            }
                        }
                    }
                    for names in [["job", "leader", "orders/done"], ["leader", "orders/done"]] {
                        try await bench.sleep(.seconds(60))
                        let listed = try await bench.locks.survey().reduce(into: []) { $0.append($1) }
                        #expect(listed.map(\.resource.name) == names)
                        #expect(listed.allSatisfy { $0.waiters.isEmpty })
                    }
                    #expect(try await bench.locks.status(of: "leader").waiters.count == 1)
                    for leader in leaders { leader.cancel() }
                    for leader in leaders { try await leader.value }
                }
            }
            await lease.release()
        }
    }

    @Test("Operators see a run, its error, and that a job is overdue when no process is left")
    func status() throws {
        try Bench.run(for: .seconds(20 * 86_400)) { bench in
            @Sendable func status() async throws -> JobStatus { try #require(try await bench.locks.jobs().first) }
            let nightly = bench.start {
                let options = ScheduleOptions(continuesAfterFailure: false)
                try await bench.locks.runScheduled("job", every: .cron("0 1 * * *"), options: options) { _ in
                    try await bench.sleep(.seconds(600))
                    throw LockError(.fenced, "line one\nline two" + String(repeating: "x", count: 5000))
                }
            }
            try await bench.sleep(.seconds(10))
            let planned = try await status()
            #expect(planned.state == nil && planned.record.next == 1_893_459_600)
            try await bench.sleep(.seconds(2000))
            let running = try await status()
            #expect(running.state == "running" && !running.isOverdue && running.duration?.components.seconds == 210)
            await #expect(throws: LockError.self) { try await nightly.value }
            let failed = try await status()
            #expect(failed.state == "failed" && failed.isOverdue && failed.record.next == 1_893_459_600 + 86_400)
            #expect(failed.record.run?.error?.hasPrefix("fenced: line one line two") == true)
            #expect(failed.record.run?.error?.count == 500)
            try await bench.sleep(.seconds(7 * 86_400))
            #expect(try await status().isOverdue)
            try await bench.sleep(.seconds(86_400))
            #expect(try await bench.locks.jobs() == [])
        }
    }

    @Test("A record is read as it was written, also with fields of a later version, and garbage is no run")
    func storedForm() throws {
        let process = ProcessIdentity(instance: 7, host: "web-1", pid: 41, started: 3, program: "shop")
        var record = JobRecord(lastSuccess: 1.5, due: 2, next: 3, latest: 8, gaps: [1..<2, 3..<4, 5..<8])
        record.run = .init(
            time: 4,
            earlierAttempts: 1,
            owner: OwnerID(process: process, serial: 9),
            token: .zero,
            started: 5
        )
        record.run = record.run?.ending(as: .timedOut, error: LockError(.lost, "a\tb"), at: 6.25)
        record.run?.heartbeat = 5.5
        record.run?.retryAt = 36.25
        record.schedule = "0 3 * * * UTC"
        record.atMost = 0.5
        record.trustsStoreClock = true
        record.window = 600
        record.makesUp = true
        record.times = TimeAccount(
            open: [
                OpenRange(times: 1...2, count: 2, reason: .missed, isSkipped: true, schedule: "every 1s"),
                OpenRange(times: 4...4, reason: .timedOut, error: "a b; 3"),
            ],
            forgotten: 7,
            accounted: 1..<9,
            excused: [3..<4, 5..<7],
            madeUp: [0..<1]
        )
        record.request = .init(id: FencingToken(rawValue: 11), openUntil: 12, time: 13, outcome: .failed, error: "e")
        for rest in ["", "\tmore"] {
            let read = JobRecord(StoredJob(record.content + rest, after: nil, token: .zero))
            #expect(read == record && read.run?.owner?.process.host == "web-1" && read.run?.owner?.label == nil)
        }
        // Holdfast 0.4 writes the first 31 fields.
        let old = record.content.split(separator: "\t", omittingEmptySubsequences: false).prefix(31).joined(
            separator: "\t"
        )
        #expect(JobRecord(StoredJob(old, after: nil, token: .zero)).times.open.map(\.times) == [4...4])
        #expect(JobRecord(StoredJob("x\t\t-9223372036854775808\ty", after: nil, token: .zero)) == JobRecord())
    }
}
