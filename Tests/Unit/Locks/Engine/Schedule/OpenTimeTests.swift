// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import Holdfast

private let hour = JobFleet.hour
private let day = JobFleet.day

@Suite("Each time of a job is settled by its own run", .timeLimit(.minutes(15)))
struct OpenTimeTests {
    /// Runs the job for a time and waits for the end; returns why that was refused.
    private func run(_ time: Int64, in fleet: JobFleet, isForced: Bool = false) async throws -> JobControl.Refusal
        .Reason?
    {
        do {
            let request = try await fleet.control.run(isRetry: false, for: JobFleet.midnight + time, isForced: isForced)
            _ = try await fleet.control.awaitOutcome(of: request)
            return nil
        } catch let refusal as JobControl.Refusal {
            return refusal.reason
        }
    }

    @Test func `a failed time stays open beside later failures and successes`() throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { _ in if fleet.runs.values.count <= 3 { throw JobFleet.Broken() } }
            try await fleet.replica("*/10 * * * *", options: .init(retries: 1), work: work) { _ in
                try await fleet.sleep(until: 2500)
                let status = try await fleet.status
                #expect(status.openTimes == [.init(time: JobFleet.midnight + 1800, reason: .failed, error: "Broken()")])
                #expect(status.owesTimes && !status.isOverdue && status.state == "succeeded")
                #expect(try await fleet.control.run(isRetry: true).time == JobFleet.midnight + 1800)
                #expect(try await !fleet.status.owesTimes)
            }
            #expect(fleet.runs.values == [1800, 1800, 2400, 2400, 1800])
        }
    }

    @Test func `the success of a retry does not hide the time that was missed during it`() throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { _ in
                if fleet.runs.values.count == 1 { throw JobFleet.Broken() }
                if fleet.runs.values.count == 2 { try await fleet.sleep(until: 2600) }
            }
            try await fleet.replica("*/10 * * * *", options: .init(missed: .skip), work: work) { _ in
                try await fleet.sleep(until: 2300)
                #expect(try await self.run(1800, in: fleet) == nil)
                #expect(try await fleet.status.isOverdue)
                #expect(try await fleet.open == [2400])
                #expect(try await self.run(2400, in: fleet) == nil)
                #expect(try await !fleet.status.isOverdue)
            }
            #expect(fleet.runs.values == [1800, 1800, 2400])
        }
    }

    @Test func `a request for a time is refused if that has succeeded, has not come or is not known`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("*/10 * * * *", options: .init(missed: .skip), until: 1900)
            try await fleet.sleep(until: 3500)
            #expect(try await fleet.open == [2400, 3000])
            try await fleet.replica("*/10 * * * *", options: .init(missed: .skip)) { _ in
                try await fleet.sleep(until: 3700)
                let times: [Int64] = [1800, 2401, 4200, 1200, 2400, 2400, 3600]
                var refusals: [JobControl.Refusal.Reason?] = []
                for time in times { refusals.append(try await self.run(time, in: fleet, isForced: time == 1800)) }
                #expect(
                    refusals == [
                        .succeeded, .notScheduled, .notScheduled, .outcomeUnknown, nil, .succeeded, .succeeded,
                    ]
                )
                #expect(try await self.run(1200, in: fleet, isForced: true) == nil)
                #expect(try await fleet.control.dismiss(JobFleet.midnight + 3000) == 1)
                #expect(try await fleet.open == [])
                #expect(try await self.run(3000, in: fleet) == nil)
                try await fleet.sleep(until: 4300)
                #expect(try await self.run(3000, in: fleet) == .succeeded)
                #expect(try await self.run(1200, in: fleet, isForced: true) == .succeeded)
            }
            #expect(fleet.runs.values == [1800, 3600, 2400, 1200, 3000, 4200])
        }
    }

    @Test func `beyond the listed ones missed times stay open, and a job without retries stays quiet`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("* * * * *", until: 1810) { _ in throw JobFleet.Broken() }
            try await fleet.sleep(until: 1800 + 101 * 60)
            try await fleet.replica("* * * * *") { _ in
                let status = try await fleet.status
                #expect(
                    status.openTimes.count == TimeAccount.limit
                        && status.openCount == 101
                )
                #expect(status.openTimes.first?.reason == .failed && !status.owesTimes && !status.isOverdue)
                for time: Int64 in [1920, 1860] { #expect(try await self.run(time, in: fleet) == nil) }
                #expect(try await self.run(1920, in: fleet, isForced: true) == .succeeded)
                #expect(try await fleet.control.dismiss(nil) == 99)
                await #expect(throws: JobControl.Refusal.self) { try await fleet.control.dismiss(nil) }
            }
        }
    }

    @Test func `a dismissed time is neither failed nor overdue`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("30 0 * * *", until: 2000) { _ in throw JobFleet.Broken() }
            #expect(try await fleet.control.dismiss(nil) == 1)
            try await fleet.replica("30 0 * * *", until: 2100)
            let status = try await fleet.status
            #expect(!status.hasFailed && !status.isOverdue && fleet.runs.values == [1800])
        }
    }

    @Test(arguments: [("0 3 * * 0-6", 3), ("0 4 * * *", 4)] as [(String, Int64)])
    func `a new schedule leaves open what the old one has missed, except what it makes up for`(
        line: String,
        made: Int64
    ) throws {
        try JobFleet.run { fleet in
            let options = ScheduleOptions(missedWindow: .seconds(3 * day))
            try await fleet.replica("0 3 * * *", options: options, until: 1900)
            try await fleet.sleep(until: 2 * day)
            try await fleet.replica(line, options: options, until: 2 * day + 100)
            #expect(try await fleet.open == [3 * hour] && fleet.runs.values == [day + made * hour])
            try await fleet.sleep(until: 20 * day)
            #expect(try await fleet.open.first == 3 * hour, "a record that owes times outlasts the usual week")
        }
    }

    @Test func `an operator whose clock is ahead sees no times that have not come`() throws {
        try JobFleet.run { fleet in
            fleet.bench.store.script.withLock {
                $0.timeOfDay = { [clock = fleet.bench.clock] in clock.sinceEpoch - .seconds(300) }
            }
            try await fleet.replica(
                "* * * * *",
                ahead: { -300 },
                during: { _ async throws in #expect(try await fleet.status.record.times.open == []) }
            )
        }
    }

    @Test func `a record that 0.5 has rewritten calls no open time a success`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("* * * * *", options: .init(missed: .skip), until: 1810 + 40 * 60) { _ in
                throw JobFleet.Broken()
            }
            try await fleet.sleep(until: 1800 + 100 * 60)
            let record = try await fleet.status.record
            #expect(record.times.open.map(\.count) == [41, 59])
            let fields = record.content.split(separator: "\t", omittingEmptySubsequences: false).prefix(37)
            let old = JobState(record: JobRecord(StoredJob(fields.joined(separator: "\t"), after: nil, token: .zero)))
            #expect(old.record.times.open.count == 32 && old.record.times.forgotten == 68)
            #expect((30..<130).allSatisfy { old.fate(of: JobFleet.midnight + Int64($0) * 60) != .succeeded })
        }
    }

    @Test func `a time that no process has written down stays open beyond a week`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("0 3 1 * *", options: .init(retries: 1), until: 1810)
            try await fleet.sleep(until: 9 * day)
            #expect(try await fleet.open == [3 * hour])
        }
    }

    @Test(arguments: [("0 18 * * *", "0 9 * * *"), ("0 3 28 * *", "0 9 1 * *")], [MissedRuns.skip, .runLast])
    func `a job that is moved to a time that has passed owes that time`(
        lines: (old: String, new: String),
        missed: MissedRuns
    ) throws {
        try JobFleet.run { fleet in
            try await fleet.replica(lines.old, until: 1900)
            try await fleet.sleep(until: 12 * hour)
            try await fleet.replica(lines.new, options: ScheduleOptions(missed: missed), until: 12 * hour + 100)
            #expect(try await fleet.open + fleet.runs.values == [9 * hour])
            #expect(try await fleet.status.isOverdue == (missed == .skip))
        }
    }

    // MARK: - Restores

    @Test(arguments: [false, true])
    func `after a restore no success is missed, even if a new process has written first`(hasNewcomer: Bool) throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { _ in if fleet.runs.values.count == 3 { throw JobFleet.Broken() } }
            try await fleet.replica("*/10 * * * *", work: work) { host in
                let backup = try await fleet.backup
                try await fleet.sleep(until: 3700)
                host.store.cutOff()
                try await fleet.restore(backup)
                if hasNewcomer { try await fleet.replica("*/10 * * * *", options: .init(missed: .skip), until: 7300) }
                host.store.join()
                try await fleet.sleep(until: fleet.now + 60)
                #expect(try await fleet.open == [3000])
                #expect(try await self.run(2400, in: fleet) == .outcomeUnknown)
                #expect(Set(fleet.runs.values).count == fleet.runs.values.count)
                #expect(try await self.run(2400, in: fleet, isForced: true) == nil)
            }
        }
    }

    @Test(arguments: [false, true])
    func `a run that was restarted and ended after the store lost its data is not begun again`(fails: Bool) throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { run in
                guard fleet.runs.values.last == 2400 else { return }
                try await fleet.bench.sleep(.seconds(100))
                if fleet.runs.values == [1800, 2400] {
                    try await fleet.loseData(under: run.lease)
                    try await fleet.bench.sleep(.seconds(100))
                } else if fails {
                    throw JobFleet.Broken()
                }
            }
            try await fleet.replica("*/10 * * * *", work: work) { _ in
                try await fleet.replica("*/10 * * * *", until: 3100, work: work)
            }
            #expect(fleet.runs.values == [1800, 2400, 2400, 3000])
            #expect(try await fleet.open == (fails ? [2400] : []))
        }
    }

    @Test func `the end of an earlier attempt in a restored record does not end a later one`() throws {
        try JobFleet.run { fleet in
            let backups = Collector<StoredJob?>()
            let work: ScheduledJob.Work = { run in
                if fleet.runs.values == [1800] { throw JobFleet.Broken() }
                guard fleet.runs.values == [1800, 1800] else { return }
                try await fleet.loseData(under: run.lease, restoring: backups.values[0])
                try await fleet.bench.sleep(.seconds(100))
            }
            try await fleet.replica("*/10 * * * *", work: work) { _ in
                backups.append(try await fleet.backup)
                #expect(try await self.run(1800, in: fleet) != nil, "the request is lost with the record")
                try await fleet.sleep(until: 2300)
            }
            #expect(fleet.runs.values == [1800, 1800, 1800])
            #expect(try await fleet.open == [])
        }
    }

    @Test func `a request that was checked against a restored record is not taken`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("*/10 * * * *") { _ in
                let backup = try await fleet.backup
                try await fleet.sleep(until: 3100)
                try await fleet.restore(backup)
                #expect(try await self.run(2400, in: fleet) != nil)
            }
            #expect(fleet.runs.values == [1800, 2400, 3000])
        }
    }

    // MARK: - Pauses

    @Test func `many pauses without a time do not bring back one that was paused`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("40 0 * * *", options: .init(missedWindow: .seconds(day))) { _ in
                for end in [2500] + (1...20).map({ Int64(2500 + 10 * $0) }) {
                    try await fleet.control.setPaused(true, by: "ops", reason: "test")
                    try await fleet.sleep(until: end)
                    try await fleet.control.setPaused(false, by: "ops", reason: nil)
                }
                try await fleet.sleep(until: 2800)
            }
            #expect(fleet.runs.values == [])
        }
    }

    @Test(arguments: [-200, 0, 200] as [Int64])
    func `pauses excuse the times inside them by the store's clock, and no others`(error: Int64) throws {
        try JobFleet.run { fleet in
            let options = ScheduleOptions(missedWindow: .seconds(day))
            fleet.giveStoreAClock()
            try await fleet.replica("*/10 * * * *", options: options, until: 1900)
            for pause: (from: Int64, until: Int64) in [(3300, 3700), (4100, 4210)] {
                try await fleet.sleep(until: pause.from)
                try await fleet.control.setPaused(true, by: "ops", reason: "test")
                try await fleet.sleep(until: pause.until)
                try await fleet.control.setPaused(false, by: "ops", reason: nil)
            }
            try await fleet.replica(
                "*/10 * * * *",
                options: options,
                ahead: { error },
                during: { _ in try await fleet.sleep(until: 5100) }
            )
            #expect(fleet.runs.values == [1800, 3000, 4800])
            #expect(try await fleet.open == [2400])
        }
    }

    @Test func `a pause excuses a time that has not come for a replica whose clock is behind`() throws {
        try JobFleet.run { fleet in
            fleet.giveStoreAClock()
            let body: @Sendable (Bench) async throws -> Void = { _ in
                try await fleet.sleep(until: 2500)
                try await fleet.control.setPaused(true, by: "ops", reason: "test")
                try await fleet.sleep(until: 2900)
                try await fleet.control.setPaused(false, by: "ops", reason: nil)
                try await fleet.sleep(until: 3000)
            }
            try await fleet.replica(
                "40 0 * * *",
                options: .init(missedWindow: .seconds(day)),
                ahead: { -300 },
                during: body
            )
            #expect(try await fleet.open == [] && fleet.runs.values == [])
        }
    }

    @Test func `a pause does not use up the day for a retry`() throws {
        try JobFleet.run { fleet in
            let options = ScheduleOptions(retries: 1)
            try await fleet.replica("30 0 1 * *", options: options, until: 1810) { _ in throw JobFleet.Broken() }
            try await fleet.control.setPaused(true, by: "ops", reason: "test")
            try await fleet.sleep(until: 3 * day)
            try await fleet.control.setPaused(false, by: "ops", reason: nil)
            try await fleet.replica("30 0 1 * *", options: options, until: 3 * day + 10)
            #expect(try await fleet.status.state == "succeeded")
        }
    }

    // MARK: - New jobs

    @Test(arguments: [MissedRuns.skip, .runLast])
    func `a new job owes nothing unless it asks`(missed: MissedRuns) throws {
        try JobFleet.run { fleet in
            var options = ScheduleOptions(missedWindow: .seconds(3 * day))
            options.missed = missed
            for end: Int64 in [1900, 2000] { try await fleet.replica("0 0 * * *", options: options, until: end) }
            #expect(fleet.runs.values == (missed == .skip ? [] : [0]))
            #expect(try await fleet.open == [])
        }
    }

    @Test func `a job that is blocked from its first time on is listed with the holder`() throws {
        try JobFleet.run { fleet in
            let lease = try await fleet.bench.locks.acquire("job", label: "cron")
            try await fleet.sleep(until: 2300)
            try await fleet.replica("*/10 * * * *", options: .init(missed: .skip), until: 2500)
            let status = try await fleet.status
            #expect(status.isOverdue && status.blocker != nil && status.state == nil)
            await lease.release()
            try await fleet.replica("*/10 * * * *", options: .init(missed: .skip), until: 3100)
            #expect(try await fleet.open == [2400] && fleet.runs.values == [3000])
        }
    }

    // MARK: - Runs in progress

    @Test(arguments: [true, false])
    func `a cancelled run ends without retries, and its time stays open`(isRunning: Bool) throws {
        try JobFleet.run { fleet in
            let options = ScheduleOptions(retries: 5, retryDelay: .seconds(100))
            let work: ScheduledJob.Work = { _ in
                guard fleet.runs.values.count == 1 else { return }
                if isRunning { try await fleet.sleep(until: hour) }
                throw JobFleet.Broken()
            }
            async let other: Void = fleet.replica("30 0 * * *", options: options, until: 2100, work: work)
            try await fleet.replica("30 0 * * *", options: options, work: work) { _ in
                let run = try await fleet.control.cancel(by: "ops")
                #expect(
                    run.outcome == .failed && run.error == "cancelled by ops" + (isRunning ? "" : " after: Broken()")
                )
                await #expect(throws: JobControl.Refusal.self) { try await fleet.control.cancel(by: "ops") }
                try await fleet.sleep(until: 2000)
                #expect(try await fleet.open == [1800] && fleet.runs.values == [1800])
                #expect(try await self.run(1800, in: fleet) == nil)
                #expect(try await fleet.status.state == "succeeded")
            }
            try await other
        }
    }

    @Test(arguments: [nil, Duration.seconds(20)])
    func `a run that returns after its cancellation has not succeeded`(atMost: Duration?) throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { _ in try? await fleet.sleep(until: hour) }
            try await fleet.replica("30 0 * * *", options: ScheduleOptions(atMost: atMost), work: work) { _ in
                if atMost == nil { _ = try await fleet.control.cancel(by: "ops") }
                try await fleet.sleep(until: 1900)
            }
            #expect(try await fleet.status.openTimes.map(\.reason) == [atMost == nil ? .failed : .timedOut])
        }
    }

    @Test func `a withdrawn request does not revive an earlier cancellation`() throws {
        try JobFleet.run { fleet in
            let options = ScheduleOptions(retries: 5, retryDelay: .seconds(100))
            let work: ScheduledJob.Work = { _ in throw JobFleet.Broken() }
            try await fleet.replica("30 0 * * *", options: options, work: work) { _ in
                _ = try await fleet.control.cancel(by: "ops")
                _ = try await fleet.control.run(isRetry: true)
            }
            #expect(try await self.run(1800, in: fleet) == .noProcess)
            try await fleet.replica("30 0 * * *", options: options, until: 2000)
            #expect(try await fleet.status.state == "succeeded")
        }
    }

    @Test func `a run that ignores its cancellation is not restarted when its lock is taken`() throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { _ in
                try await fleet.bench.start { try await fleet.sleep(until: 1900) }.value
            }
            try await fleet.replica("30 0 * * *", work: work) { _ in
                let refusal = await #expect(throws: JobControl.Refusal.self) {
                    try await fleet.control.cancel(by: "ops")
                }
                #expect(refusal?.reason == .stillRunning)
                _ = try await fleet.bench.locks.forceRelease("job")
                try await fleet.sleep(until: 2000)
            }
            #expect(try await fleet.open == [1800] && fleet.runs.values == [1800])
        }
    }

    @Test func `a job reads its attempt, and can refuse further ones`() throws {
        try JobFleet.run { fleet in
            let attempts = Collector<Int>()
            try await fleet.replica("30 0 * * *", options: .init(retries: 5), until: 2500) { run in
                attempts.append(run.attempt)
                throw run.attempt < 2 ? JobFleet.Broken() : NonRetryableError(JobFleet.Broken())
            }
            #expect(try await fleet.status.openTimes.map(\.error) == ["Broken()"] && attempts.values == [1, 2])
        }
    }

    @Test func `a run that waits for its retry is in progress, until nobody makes that`() throws {
        try JobFleet.run { fleet in
            let options = ScheduleOptions(atMost: .seconds(hour), retries: 1, retryDelay: .seconds(300))
            try await fleet.replica("30 0 * * *", options: options, until: 2000) { _ in throw JobFleet.Broken() }
            let waiting = try await fleet.status
            #expect(waiting.isInProgress && !waiting.isOverdue && waiting.openTimes == [])
            try await fleet.sleep(until: 2200)
            #expect(try await fleet.status.isOverdue)
        }
    }

    @Test func `a run without a time limit is overdue after an hour`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("30 0 * * *", until: 1900 + hour) { _ in
                try await fleet.sleep(until: 1810 + hour)
                #expect(try await fleet.status.isOverdue)
            }
        }
    }
}
