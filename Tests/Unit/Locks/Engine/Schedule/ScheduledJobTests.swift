// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import Holdfast

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

@Suite("Scheduled jobs", .timeLimit(.minutes(15)))
struct ScheduledJobTests {
    /// A host with a clock of its own.
    struct Host: Sendable {
        let bench: Bench
        /// How many seconds its clock is ahead.
        var ahead = 0.0

        /// When each test begins: a full hour.
        static let start: Int64 = 1_800_000_000

        func job(_ schedule: Schedule, missed: MissedRuns = .skip) -> ScheduledJob {
            let (clock, ahead) = (self.bench.clock, self.ahead)
            return ScheduledJob(
                locks: self.bench.locks,
                name: "job",
                schedule: schedule,
                options: ScheduleOptions(missed: missed, lease: .seconds(30)),
                clock: { Double(Self.start) + clock.elapsed.inSeconds + ahead }
            )
        }
    }

    static let minutely = Result { try Schedule.cron("* * * * *") }

    private func minutes(_ numbers: ClosedRange<Int64>) -> [Int64] { numbers.map { Host.start + $0 * 60 } }

    @Test("One run for each time among hosts whose clocks differ, though the job takes a second")
    func oneRunForEachTime() throws {
        let schedule = try Self.minutely.get()
        try Bench.run(for: .seconds(3600)) { bench in
            let room = Occupancy()
            let runs = Collector<Int64>()
            let tokens = Collector<FencingToken>()
            let (second, third) = (try bench.distantNeighbour(), try bench.distantNeighbour())
            let hosts = [Host(bench: bench), Host(bench: second, ahead: -7), Host(bench: third, ahead: 40)]
            try await second.whileRunning {
                try await third.whileRunning {
                    let jobs = hosts.map { host in
                        bench.start {
                            try await host.job(schedule).run { run in
                                room.enter()
                                defer { room.leave() }
                                runs.append(Int64(run.time.timeIntervalSince1970))
                                tokens.append(run.fencingToken)
                                try await bench.sleep(.seconds(1))
                            }
                        }
                    }
                    try await bench.sleep(.seconds(1230))
                    for job in jobs { job.cancel() }
                    for job in jobs { try await job.value }
                }
            }
            // The host that is late runs the minute before the first only if no other has begun a later one.
            #expect([self.minutes(0...21), self.minutes(-1...21)].contains(runs.values))
            #expect(room.most == 1)
            #expect(tokens.values == tokens.values.sorted())
        }
    }

    @Test("A run whose host is cut off is cancelled, and begun again by another with a greater token")
    func hostLost() throws {
        let schedule = try Schedule.cron("0 * * * *")
        try Bench.run(for: .seconds(3600)) { bench in
            let other = try bench.distantNeighbour()
            let room = Occupancy()
            let tokens = Collector<FencingToken>()
            try await other.whileRunning {
                let jobs = [bench, other].map { host in
                    bench.start {
                        try await Host(bench: host).job(schedule).run { run in
                            room.enter()
                            defer { room.leave() }
                            tokens.append(run.fencingToken)
                            try await bench.sleep(.seconds(300))
                        }
                    }
                }
                try await bench.sleep(.seconds(100))
                let holder = try #require(await bench.store.base.status(of: "job").holders.first?.owner)
                (holder.process == bench.locks.identity ? bench.store : other.store).cutOff()
                try await bench.sleep(.seconds(600))
                for store in [bench.store, other.store] { store.join() }
                try await bench.sleep(.seconds(60))
                for job in jobs { job.cancel() }
                for job in jobs { try await job.value }
            }
            #expect(tokens.values.count == 2)
            #expect(tokens.values[0] < tokens.values[1])
            #expect(room.most == 1)
        }
    }

    @Test("A job that throws can end the schedule of its process; no other repeats that run")
    func failure() throws {
        struct Broken: Error {}
        let schedule = try Self.minutely.get()
        try Bench.run { bench in
            let other = try bench.distantNeighbour()
            let runs = Collector<Int64>()
            try await other.whileRunning {
                let first = bench.start {
                    var job = Host(bench: bench, ahead: 1).job(schedule)
                    job.options.continuesAfterFailure = false
                    try await job.run { run in
                        runs.append(Int64(run.time.timeIntervalSince1970))
                        throw Broken()
                    }
                }
                await #expect(throws: Broken.self) { try await first.value }
                let second = bench.start {
                    try await Host(bench: other).job(schedule).run { run in
                        runs.append(Int64(run.time.timeIntervalSince1970))
                    }
                }
                try await bench.sleep(.seconds(150))
                second.cancel()
                try await second.value
            }
            #expect(runs.values == self.minutes(0...2))
        }
    }

    @Test("Missed times are left out, or the last one is made up for")
    func missed() throws {
        let schedule = try Schedule.cron("0 * * * *")
        try Bench.run(for: .seconds(20_000)) { bench in
            let skipped = Collector<Int64>()
            let made = Collector<Int64>()
            // Ten minutes after the hour.
            try await bench.sleep(.seconds(600))
            let skip = bench.start {
                try await Host(bench: bench).job(schedule).run { skipped.append(Int64($0.time.timeIntervalSince1970)) }
            }
            try await bench.sleep(.seconds(60))
            #expect(skipped.values.isEmpty)
            skip.cancel()
            try await skip.value
            // No process is there at the next hour.
            try await bench.sleep(.seconds(3600))
            let runLast = bench.start {
                try await Host(bench: bench).job(schedule, missed: .runLast).run {
                    made.append(Int64($0.time.timeIntervalSince1970))
                }
            }
            try await bench.sleep(.seconds(3600))
            runLast.cancel()
            try await runLast.value
            #expect(made.values == [Host.start + 3600, Host.start + 7200])
        }
    }

    @Test("Runs never overlap: times that pass during a long run are missed ones")
    func longRuns() throws {
        let schedule = try Self.minutely.get()
        try Bench.run(for: .seconds(3600)) { bench in
            let runs = Collector<Int64>()
            let job = bench.start {
                try await Host(bench: bench).job(schedule).run { run in
                    runs.append(Int64(run.time.timeIntervalSince1970))
                    try await bench.sleep(.seconds(150))
                }
            }
            try await bench.sleep(.seconds(400))
            job.cancel()
            try await job.value
            // After 150 and 300 seconds the times at 120 and 300 were less than a minute ago.
            #expect(runs.values == [0, 2, 5].map { Host.start + $0 * 60 })
        }
    }

    @Test("A store that does not answer at the time delays the run")
    func outage() throws {
        let schedule = try Schedule.cron("5 * * * *")
        try Bench.run(for: .seconds(3600)) { bench in
            let runs = Collector<Int64>()
            let job = bench.start {
                try await Host(bench: bench).job(schedule).run { runs.append(Int64($0.time.timeIntervalSince1970)) }
            }
            try await bench.sleep(.seconds(250))
            bench.store.cutOff()
            try await bench.sleep(.seconds(200))
            #expect(runs.values.isEmpty)
            bench.store.join()
            try await bench.sleep(.seconds(60))
            #expect(runs.values == self.minutes(5...5))
            job.cancel()
            try await job.value
        }
    }

    @Test("A clock that was set years ahead, and back again, does not stop the schedule")
    func clockSetBack() throws {
        let schedule = try Self.minutely.get()
        try Bench.run { bench in
            let runs = Collector<Int64>()
            let clock = bench.clock
            let job = ScheduledJob(
                locks: bench.locks,
                name: "job",
                schedule: schedule,
                options: ScheduleOptions(),
                // Ten years ahead for ten seconds.
                clock: { Double(Host.start) + clock.elapsed.inSeconds + (clock.elapsed < .seconds(10) ? 3e8 : 0) }
            )
            let task = bench.start { try await job.run { runs.append(Int64($0.time.timeIntervalSince1970)) } }
            try await bench.sleep(.seconds(200))
            task.cancel()
            try await task.value
            #expect(runs.values.filter { $0 < Host.start + 1_000_000 } == self.minutes(1...3))
        }
    }
}
