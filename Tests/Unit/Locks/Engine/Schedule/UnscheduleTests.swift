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

@Suite("Unscheduling a job", .timeLimit(.minutes(15)))
struct UnscheduleTests {
    private static let hour = JobFleet.hour
    private static let hourly = "0 * * * *"

    @Test func `it ends the job and its alarms, and the name begins anew`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly) { _ in
                throw JobFleet.Broken()
            } during: { host in
                try await fleet.sleep(until: Self.hour + 10)
                #expect(try await fleet.status.hasFailed)
                try await host.locks.unschedule("job")
                #expect(host.events.jobs.values.last.map { $0.due == nil } == true)
                try await fleet.sleep(until: 3 * Self.hour + 70)
            }
            #expect(try await fleet.bench.locks.jobs().isEmpty)
            await #expect(throws: JobControl.Refusal.self) { try await fleet.control.dismiss(nil) }

            try await fleet.replica(Self.hourly, until: 4 * Self.hour + 100)
            #expect(fleet.runs.values == [Self.hour, 4 * Self.hour])
            #expect(try await fleet.open == [])
            #expect(try await !fleet.status.isOverdue)
        }
    }

    @Test(arguments: [MissedRuns.runRecent, .runLast])
    func `a name that is scheduled again at once repeats no time`(missed: MissedRuns) throws {
        try JobFleet.run { fleet in
            try await fleet.sleep(until: Self.hour)
            for _ in 0..<2 {
                try await fleet.replica(Self.hourly, options: ScheduleOptions(missed: missed)) { _ in
                } during: {
                    try await $0.locks.unschedule("job")
                }
            }
            #expect(fleet.runs.values == [Self.hour])
            try await fleet.sleep(until: 2 * JobFleet.day)
            #expect(try await fleet.backup == nil)
        }
    }

    @Test(arguments: [true, false])
    func `a replica that still has the job keeps it, and is overdue when it only stops`(isRunning: Bool) throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly) { _ in
                try await fleet.bench.sleep(.seconds(600))
            } during: { _ in
                try await fleet.sleep(until: Self.hour + (isRunning ? 1 : 700))
                try await fleet.bench.locks.unschedule("job")
                try await fleet.bench.sleep(.seconds(31))
                #expect(try await fleet.status.next == JobFleet.midnight + 2 * Self.hour)
                try await fleet.sleep(until: 2 * Self.hour + 700)
            }
            #expect(fleet.runs.values == [Self.hour, 2 * Self.hour])
            #expect(try await fleet.open == [])
            try await fleet.sleep(until: 3 * Self.hour + 100)
            #expect(try await fleet.status.isOverdue)
        }
    }

    @Test func `a replica that still has the job makes its retries`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly, options: ScheduleOptions(retries: 1, retryDelay: .seconds(300))) { _ in
                throw JobFleet.Broken()
            } during: { _ in
                try await fleet.sleep(until: Self.hour + 10)
                try await fleet.bench.locks.unschedule("job")
                try await fleet.bench.sleep(.seconds(6))
                #expect(try await fleet.bench.locks.jobs().count == 1)
                try await fleet.sleep(until: Self.hour + 1000)
            }
            #expect(fleet.runs.values == [Self.hour, Self.hour])
        }
    }

    @Test func `a run that ignores its cancellation does not keep the caller`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly, options: ScheduleOptions(atMost: .seconds(20))) { _ in
                try await fleet.bench.start { try await fleet.bench.sleep(.seconds(600)) }.value
            } during: { host in
                try await fleet.sleep(until: Self.hour + 1)
                try await host.locks.unschedule("job")
                #expect(fleet.now < Self.hour + 60)
                #expect(try await fleet.bench.locks.jobs().isEmpty)
                try await fleet.sleep(until: Self.hour + 700)
            }
        }
    }

    @Test func `an overdue time can be dismissed while it may still run`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly, until: Self.hour + 10)
            try await fleet.sleep(until: 2 * Self.hour + 1500)
            #expect(try await fleet.control.dismiss(nil) == 1)
            try await fleet.replica(Self.hourly, until: 2 * Self.hour + 1600)
            #expect(fleet.runs.values == [Self.hour])
        }
    }

    @Test func `a replica that stands by does not repeat the last run`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly) { _ in
                try await fleet.bench.sleep(.seconds(5))
            } during: { first in
                try await fleet.sleep(until: Self.hour)
                try await fleet.replica(Self.hourly) { _ in
                } during: { standby in
                    standby.store.cutOff()
                    try await first.locks.unschedule("job")
                    standby.store.join()
                    try await fleet.sleep(until: 2 * Self.hour + 10)
                }
            }
            #expect(fleet.runs.values == [Self.hour, 2 * Self.hour])
        }
    }

    @Test(arguments: [(seconds: 8, outcome: JobEvent.Outcome.succeeded), (600, .interrupted)])
    func `a run has its grace period`(run: (seconds: Int, outcome: JobEvent.Outcome)) throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly) { _ in
                try await fleet.bench.sleep(.seconds(run.seconds))
            } during: { host in
                try await fleet.sleep(until: Self.hour + 1)
                let second = fleet.bench.start { try await host.locks.unschedule("job") }
                try await host.locks.unschedule("job")
                try await second.value
                #expect(host.events.outcomes == [run.outcome])
                #expect(fleet.now == Self.hour + Int64(min(run.seconds, 11)))
            }
            #expect(try await fleet.bench.locks.jobs().isEmpty)
        }
    }

    @Test(arguments: [true, false])
    func `it is completed for the job itself, and for a cancelled caller`(isInsideRun: Bool) throws {
        try JobFleet.run { fleet in
            let locks = fleet.bench.locks
            let job = fleet.bench.start {
                try await locks.runScheduled("job", every: .cron(Self.hourly)) { _ in
                    if isInsideRun { try await locks.unschedule("job") }
                    try await fleet.bench.sleep(.seconds(5))
                }
            }
            try await fleet.sleep(until: Self.hour + 1)
            if !isInsideRun {
                let caller = fleet.bench.start { try await locks.unschedule("job") }
                caller.cancel()
                await #expect(throws: CancellationError.self) { try await caller.value }
            }
            try await job.value
            #expect(fleet.bench.events.outcomes == [.succeeded])
            #expect(try await locks.jobs().isEmpty)
        }
    }

    @Test func `it outlasts a replica that has died in a run, and needs no job in its own process`() throws {
        try JobFleet.run { fleet in
            try await fleet.bench.locks.unschedule("job")
            #expect(try await fleet.backup == nil)
            try await fleet.replica(Self.hourly) { _ in
                try await fleet.bench.sleep(.seconds(600))
            } during: { doomed in
                try await fleet.sleep(until: Self.hour + 1)
                doomed.store.cutOff()
                try await fleet.bench.locks.unschedule("job")
                #expect(try await fleet.bench.locks.jobs().isEmpty)
            }
        }
    }

    @Test func `in an outage the job ends, the call throws, and a second call ends the alarms`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly) { _ in
            } during: { host in
                host.store.cutOff()
                #expect(await lockErrorCode { try await host.locks.unschedule("job") } == .storeUnavailable)
                host.store.join()
                try await fleet.sleep(until: Self.hour + 100)
                #expect(try await fleet.status.isOverdue)
                try await host.locks.unschedule("job")
            }
            #expect(fleet.runs.values == [])
            #expect(try await fleet.bench.locks.jobs().isEmpty)
        }
    }

    @Test func `it does not lift an operator's pause`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.hourly) { _ in
            } during: { host in
                try await fleet.control.setPaused(true, by: "ops", reason: nil)
                try await host.locks.unschedule("job")
            }
            #expect(try await fleet.bench.locks.jobs().isEmpty)
            try await fleet.replica(Self.hourly, until: 2 * Self.hour)
            #expect(fleet.runs.values == [])
            #expect(try await fleet.status.pause?.actor == "ops")
        }
    }
}
