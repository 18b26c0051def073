// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import Holdfast

private let hour = JobFleet.hour
private let day = JobFleet.day

@Suite("What the record of a schedule owes", .timeLimit(.minutes(15)))
struct ReconciliationTests {
    private let catchingUp = ScheduleOptions(missed: .runLast)

    @Test(arguments: [2, 5] as [Int64], [true, false])
    func `a moved job makes up only for a time that was missed`(newHour: Int64, wasMissed: Bool) throws {
        try JobFleet.run { fleet in
            try await fleet.sleep(until: 3 * hour - 20)
            try await fleet.replica("0 3 * * *", until: 3 * hour + (wasMissed ? -10 : 10))
            try await fleet.sleep(until: 10 * hour)
            try await fleet.replica("0 \(newHour) * * *", options: self.catchingUp, until: 10 * hour + 100)
            #expect(fleet.runs.values == [(wasMissed ? max(3, newHour) : 3) * hour])
            let status = try await fleet.status
            #expect(status.next == JobFleet.midnight + day + newHour * hour && !status.isOverdue)
        }
    }

    @Test(arguments: [MissedRuns.skip, .runLast])
    func `the record follows the schedule that stays`(missed: MissedRuns) throws {
        try JobFleet.run { fleet in
            async let old: Void = fleet.replica("* * * * *", until: 1979)
            try await fleet.sleep(until: 1815)
            try await fleet.replica("0 3 9 * *", options: ScheduleOptions(missed: missed), until: 2400)
            try await old
            #expect(fleet.runs.values == [1800, 1860, 1920])
            let status = try await fleet.status
            #expect(status.record.schedule == "0 3 9 * * UTC" && !status.isOverdue)
            #expect(status.next == JobFleet.midnight + 8 * day + 3 * hour)
        }
    }

    @Test func `two schedules side by side run each of their times once`() throws {
        try JobFleet.run { fleet in
            async let old: Void = fleet.replica("*/2 * * * *", until: 2530)
            try await fleet.replica("*/3 * * * *", until: 2530)
            try await old
            #expect(fleet.runs.values == [30, 32, 33, 34, 36, 38, 39, 40, 42].map { $0 * 60 })
        }
    }

    @Test(arguments: [2, 4] as [Int64])
    func `a missed time runs within its window, and otherwise stays overdue`(window: Int64) throws {
        try JobFleet.run { fleet in
            let options = ScheduleOptions(missedWindow: .seconds(window * day))
            try await fleet.replica("0 3 1 * *", options: options, until: 1810)
            try await fleet.sleep(until: 3 * day)
            try await fleet.replica("0 3 1 * *", options: options, until: 3 * day + 100)
            try await fleet.sleep(until: 9 * day)
            let status = try await fleet.status
            #expect(fleet.runs.values == (window == 4 ? [3 * hour] : []))
            #expect(status.isOverdue == (window == 2) && status.next == JobFleet.midnight + 31 * day + 3 * hour)
        }
    }

    @Test(arguments: [-hour, -day, -60 * 365 * day])
    func `a late clock neither erases a run nor repeats one`(error: Int64) throws {
        try JobFleet.run { fleet in
            try await fleet.replica("* * * * *", until: 1810) { _ in try await fleet.bench.sleep(.seconds(600)) }
            try await fleet.replica("* * * * *", ahead: { error }, during: { _ in try await fleet.sleep(until: 2000) })
            #expect(fleet.runs.values == [1800, 1800])
            #expect(try await fleet.status.state == "succeeded")
        }
    }

    @Test(arguments: [-day, day])
    func `a host with a wrong clock goes by that of the store`(error: Int64) throws {
        try JobFleet.run { fleet in
            fleet.giveStoreAClock()
            try await fleet.replica("* * * * *", until: 1810)
            try await fleet.replica("* * * * *", ahead: { error }, during: { _ in try await fleet.sleep(until: 1930) })
            #expect(fleet.runs.values == [1800, 1860, 1920])
        }
    }

    @Test func `a run is restarted on its second day`() throws {
        try JobFleet.run { fleet in
            let ahead: @Sendable () -> Int64 = { fleet.now < 1810 ? 0 : 25 * hour }
            try await fleet.replica(
                "30 0 1 * *",
                ahead: ahead,
                work: { _ in try await fleet.sleep(until: hour) },
                during: { host in
                    try await fleet.sleep(until: 1850)
                    host.store.cutOff()
                }
            )
            try await fleet.replica("30 0 1 * *", ahead: ahead, during: { _ in try await fleet.sleep(until: 2000) })
            #expect(fleet.runs.values == [1800, 1800])
        }
    }

    @Test func `a run that always loses its lock is given up, also in one process`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("30 0 * * *", until: 2000) { _ in
                try await fleet.bench.sleep(.seconds(1))
                _ = try await fleet.bench.locks.forceRelease("job")
                try await fleet.bench.sleep(.seconds(600))
            }
            #expect(fleet.runs.values == [1800, 1800, 1800])
            #expect(try await fleet.status.state == "failed")
        }
    }

    @Test func `a run within its own limit is not overdue`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("30 0 * * *", options: .init(atMost: .seconds(6 * hour)), until: 6100) { _ in
                try await fleet.sleep(until: 6000)
                let status = try await fleet.status
                #expect(status.isRunning && !status.isOverdue && status.lateness == 0)
            }
            #expect(try await fleet.status.state == "succeeded")
        }
    }

    @Test func `a live process writes a record that is missing, and repeats no run`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("30 0 * * *", options: self.catchingUp) { _ in
                try await fleet.control.forget()
                #expect(try await fleet.bench.locks.jobs() == [])
                try await fleet.sleep(until: 1840)
            }
            #expect(try await fleet.status.next == JobFleet.midnight + day + 1800)
            #expect(fleet.runs.values == [1800])
        }
    }

    @Test func `retries back off, survive a deployment, and end at their limit`() throws {
        try JobFleet.run { fleet in
            let starts = Collector<Int64>()
            for end: Int64 in [1850, 2000, 4000] {
                try await fleet.replica("30 0 * * *", options: .init(retries: 3, retryDelay: .seconds(100)), until: end)
                { _ in
                    starts.append(fleet.now)
                    throw JobFleet.Broken()
                }
            }
            #expect(starts.values == [1800, 1900, 2100, 2500] && Set(fleet.runs.values) == [1800])
            #expect(try await fleet.status.next == JobFleet.midnight + day + 1800)
        }
    }

    @Test func `the last time is found as by counting, also when the clocks change`() throws {
        // 28 March and 31 October 2027.
        for start: Int64 in [1_806_184_800, 1_824_933_600] {
            for line in ["*/20 * * * *", "30 2 * * *", "7,8 1-3 L,28 * *"] {
                let schedule = try Schedule.cron(line, in: "Europe/Berlin")
                #expect(Schedule.parse(schedule.text) == schedule)
                let times = Array(sequence(first: start, next: schedule.next(after:)).dropFirst().prefix(40))
                for end in stride(from: start, to: start + 6 * hour, by: 600) {
                    #expect(schedule.last(after: start, through: end) == times.last { $0 <= end })
                }
            }
        }
    }

    @Test func `the day L is the last of each month`() throws {
        let schedule = try Schedule.cron("0 0 L * *")
        let times = sequence(first: JobFleet.midnight, next: schedule.next(after:)).dropFirst().prefix(26)
        let days = times.map { ($0 - JobFleet.midnight) / day + 1 }
        #expect(days.prefix(4) == [31, 59, 90, 120] && days.last == 730 + 60)
        #expect(throws: LockError.self) { try Schedule.cron("0 L * * *") }
    }
}
