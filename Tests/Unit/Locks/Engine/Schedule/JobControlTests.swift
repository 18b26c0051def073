// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import Holdfast

private let hour = JobFleet.hour

@Suite("An operator's control of a job", .timeLimit(.minutes(15)))
struct JobControlTests {
    private func refusal(ofRetry isRetry: Bool, in fleet: JobFleet) async -> JobControl.Refusal.Reason? {
        await #expect(throws: JobControl.Refusal.self) { try await fleet.control.run(isRetry: isRetry) }?.reason
    }

    @Test func `one of two replicas takes a request within seconds, and the schedule stays`() throws {
        try JobFleet.run { fleet in
            async let other: Void = fleet.replica("40 0 * * *", until: 2500)
            try await fleet.replica("40 0 * * *") { _ in
                let request = try await fleet.control.run(isRetry: false)
                #expect(try await fleet.control.awaitOutcome(of: request).outcome == .succeeded)
                #expect(request.time == JobFleet.midnight + 1802)
            }
            try await other
            #expect(fleet.runs.values == [1802, 2400])
        }
    }

    @Test func `a failed time runs again with its own time, also after later ones`() throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { _ in if fleet.runs.values.count == 1 { throw JobFleet.Broken() } }
            try await fleet.replica("* * * * *", work: work) { _ in
                try await fleet.sleep(until: 1865)
                #expect(try await fleet.control.run(isRetry: true).outcome == .succeeded)
                #expect(await self.refusal(ofRetry: true, in: fleet) == .nothingFailed)
                try await fleet.sleep(until: 1930)
            }
            #expect(fleet.runs.values == [1800, 1860, 1800, 1920])
        }
    }

    @Test func `a refused request has no later effect`() throws {
        try JobFleet.run { fleet in
            #expect(await self.refusal(ofRetry: false, in: fleet) == .unknownJob)
            try await fleet.replica(
                "30 0 * * *",
                work: { _ in try await fleet.sleep(until: 1820) },
                during: { _ in
                    #expect(await self.refusal(ofRetry: false, in: fleet) == .busy)
                    try await fleet.sleep(until: 1830)
                }
            )
            #expect(await self.refusal(ofRetry: false, in: fleet) == .noProcess)
            try await fleet.replica("30 0 * * *", until: 2000)
            #expect(fleet.runs.values == [1800])
        }
    }

    @Test(arguments: [true, false])
    func `a pause during a run is not overdue, and leaves no backlog`(hasReplica: Bool) throws {
        try JobFleet.run { fleet in
            let options = ScheduleOptions(missed: .runLast)
            async let first: Void = fleet.replica("*/10 * * * *", options: options, until: hasReplica ? 3800 : 1900) {
                _ in
                try await fleet.bench.sleep(.seconds(20))
            }
            try await fleet.sleep(until: 1810)
            #expect(try await fleet.control.setPaused(true, by: "ops", reason: "bank\tdown"))
            try await fleet.sleep(until: hour + 100)
            let paused = try await fleet.status
            #expect(paused.pause?.actor == "ops" && paused.pause?.reason == "bank down" && !paused.isOverdue)
            #expect(try await fleet.bench.locks.jobs().map(\.state) == ["succeeded"])
            #expect(try await fleet.control.setPaused(false, by: "ops", reason: nil))
            let resumed = try await fleet.status
            #expect(resumed.pause == nil && !resumed.isOverdue && resumed.next == JobFleet.midnight + 4200)
            try await first
            try await fleet.replica("*/10 * * * *", options: options) { host in
                try await fleet.sleep(until: 4300)
                #expect(!host.events.outcomes.contains(.missed))
            }
            #expect(fleet.runs.values == [1800, 4200])
        }
    }

    @Test func `a pause holds retries back, but not a request`() throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { _ in if fleet.runs.values.count == 1 { throw JobFleet.Broken() } }
            try await fleet.replica("30 0 * * *", options: .init(retries: 1), work: work) { _ in
                try await fleet.control.setPaused(true, by: "ops", reason: "test")
                try await fleet.sleep(until: 2000)
                #expect(fleet.runs.values == [1800])
                #expect(try await fleet.control.run(isRetry: false).outcome == .succeeded)
            }
            #expect(fleet.runs.values == [1800, 1800])
        }
    }

    @Test func `a request is refused during a run that ends soon`() throws {
        try JobFleet.run { fleet in
            let work: ScheduledJob.Work = { _ in try await fleet.sleep(until: 1803) }
            try await fleet.replica("30 0 * * *", work: work) { _ in
                try await fleet.sleep(until: 1801)
                #expect(await self.refusal(ofRetry: false, in: fleet) == .busy)
                try await fleet.sleep(until: 1830)
            }
            #expect(fleet.runs.values == [1800])
        }
    }

    @Test func `a pause is no job, and does not excuse an earlier failure`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("30 0 * * *", until: 1810) { _ in throw JobFleet.Broken() }
            try await fleet.control.setPaused(true, by: "ops", reason: "test")
            let pause = JobControl(of: JobNotes.name(of: try await fleet.status.name), on: fleet.bench.locks)
            let refusal = await #expect(throws: JobControl.Refusal.self) { try await pause.run(isRetry: false) }
            #expect(refusal?.reason == .unknownJob)
            try await fleet.replica("30 0 * * *", until: 3 * hour)
            #expect(try await fleet.control.setPaused(false, by: "ops", reason: nil))
            #expect(try await fleet.status.isOverdue)
        }
    }

    @Test func `an error of libpq is recorded without its line end`() {
        #expect(RecordFields.shortened("ERROR: no\nDETAIL: none\n") == "ERROR: no DETAIL: none")
    }

    @Test func `clocks that are ahead do not use up the present`() throws {
        let schedule = try Schedule.interval(.seconds(1))
        var record = JobRecord()
        for now in stride(from: Int64(1000), to: 1200, by: 10) {
            #expect(!record.isPast(now))
            record.begin(JobRecord.Run(time: now), of: schedule)
            record.begin(JobRecord.Run(time: now + 300), of: schedule)
            #expect(record.isPast(now) && record.isPast(now + 300))
        }
        #expect(JobNotes(endedPauses: [0..<90_000]).pauses(at: 1200) == [])
    }
}
