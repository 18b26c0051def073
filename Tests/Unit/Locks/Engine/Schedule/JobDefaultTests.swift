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

@Suite("Jobs with default options", .timeLimit(.minutes(15)))
struct JobDefaultTests {
    private static let hour = JobFleet.hour
    private static let nightly = "0 3 * * *"

    @Test(arguments: [(downtime: 70, runs: true), (3500, true), (3700, false)] as [(Int64, Bool)])
    func `a missed time runs within an hour`(start: (downtime: Int64, runs: Bool)) throws {
        try JobFleet.run { fleet in
            fleet.bench.store.script.withLock { $0.isOnNetwork = true }
            try await fleet.replica(Self.nightly, until: 3 * Self.hour - 10)
            try await fleet.sleep(until: 3 * Self.hour + start.downtime)
            try await fleet.replica(Self.nightly, until: 5 * Self.hour)
            #expect(fleet.runs.values == (start.runs ? [3 * Self.hour] : []))
            #expect(try await fleet.open == (start.runs ? [] : [3 * Self.hour]))
        }
    }

    @Test func `a time runs when another holder has released the lock`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica(Self.nightly) { _ in
            } during: { _ in
                try await fleet.bench.locks.withLock("job") { _ in try await fleet.sleep(until: 3 * Self.hour + 600) }
                try await fleet.sleep(until: 4 * Self.hour)
            }
            #expect(fleet.runs.values == [3 * Self.hour])
        }
    }

    @Test(arguments: [true, false])
    func `a new job owes nothing, also on a store without records`(keepsJobs: Bool) throws {
        try JobFleet.run { fleet in
            try await fleet.sleep(until: 3 * Self.hour + 70)
            fleet.bench.store.script.withLock { $0.keepsJobs = keepsJobs }
            let job = fleet.bench.start {
                try await fleet.bench.locks.runScheduled("job", every: .cron(Self.nightly)) { _ in fleet.runs.append(0)
                }
            }
            try await fleet.sleep(until: 5 * Self.hour)
            job.cancel()
            try await job.value
            #expect(fleet.runs.values == [])
        }
    }

    @Test func `only the last of several missed times runs`() throws {
        try JobFleet.run { fleet in
            try await fleet.replica("*/10 1 * * *", until: Self.hour - 10)
            try await fleet.sleep(until: Self.hour + 1500)
            try await fleet.replica("*/10 1 * * *", until: Self.hour + 1700)
            #expect(fleet.runs.values == [Self.hour + 1200])
            #expect(try await fleet.open == [Self.hour, Self.hour + 600])
        }
    }

    @Test(arguments: [true, false])
    func `a time stays skipped after a pause, and if the job says so`(isPaused: Bool) throws {
        try JobFleet.run { fleet in
            let options = isPaused ? ScheduleOptions() : ScheduleOptions(missed: .skip)
            try await fleet.replica(Self.nightly, options: options, until: 2 * Self.hour)
            try await fleet.control.setPaused(isPaused, by: "ops", reason: nil)
            try await fleet.sleep(until: 3 * Self.hour + 600)
            try await fleet.control.setPaused(false, by: "ops", reason: nil)
            try await fleet.replica(Self.nightly, options: options, until: 5 * Self.hour)
            #expect(fleet.runs.values == [])
        }
    }

    @Test func `runScheduled goes on after a failure`() throws {
        try JobFleet.run { fleet in
            let job = fleet.bench.start {
                try await fleet.bench.locks.runScheduled("job", every: .cron("0 * * * *")) { _ in
                    fleet.runs.append(fleet.now)
                    throw JobFleet.Broken()
                }
            }
            try await fleet.sleep(until: 3 * Self.hour + 10)
            job.cancel()
            try await job.value
            #expect(fleet.bench.events.outcomes == [.failed, .failed, .failed])
            #expect(try await fleet.open == [1, 2, 3].map { $0 * Self.hour })
        }
    }

    /// The store's clock is right. A host that is further ahead than the tolerance goes by its own until one has agreed.
    @Test(arguments: [(ahead: 300, hasClock: true, late: 0), (-300, true, 300), (300, false, -300), (900, true, -900)])
    func `a fast clock does not start a run early`(host: (ahead: Int, hasClock: Bool, late: Int)) throws {
        try JobFleet.run { fleet in
            if host.hasClock { fleet.giveStoreAClock() }
            let starts = Collector<Int64>()
            try await fleet.replica(Self.nightly) {
                Int64(host.ahead)
            } work: { _ in
                starts.append(fleet.now)
            } during: { _ in
                try await fleet.sleep(until: 4 * Self.hour)
            }
            #expect(starts.values == [3 * Self.hour + Int64(host.late)])
        }
    }

    @Test(arguments: [1, 7, 13, 29] as [Int64])
    func `a replica that starts with a restore does not repeat what a running one has seen`(second: Int64) throws {
        try JobFleet.run { fleet in
            fleet.bench.store.script.withLock { $0.isOnNetwork = true }
            try await fleet.replica(Self.nightly) { _ in
            } during: { _ in
                let backup = try await fleet.backup
                try await fleet.sleep(until: 3 * Self.hour + 600 + second)
                try await fleet.restore(backup)
                try await fleet.replica(Self.nightly, until: 5 * Self.hour)
            }
            #expect(fleet.runs.values == [3 * Self.hour])
        }
    }

    // MARK: - Outages

    /// Lets a run finish while its host cannot reach the store, which that host finds again later than the others.
    private func finishDuringOutage(
        in fleet: JobFleet,
        lasting seconds: Int64,
        others: @escaping @Sendable (_ back: Int64) async throws -> Void
    ) async throws {
        let back = 3 * Self.hour + seconds
        try await fleet.replica(Self.nightly) { _ in
            try await fleet.bench.sleep(.seconds(4))
        } during: { runner in
            try await fleet.sleep(until: 3 * Self.hour + 1)
            let rest = fleet.bench.start { try await others(back) }
            runner.store.cutOff()
            try await fleet.sleep(until: back + 3)
            runner.store.join()
            try await rest.value
        }
        #expect(fleet.runs.values == [3 * Self.hour])
        #expect(try await fleet.status.state == "succeeded")
    }

    @Test(arguments: [40, 100, 600])
    func `a standby does not repeat a run that has finished during an outage`(seconds: Int64) throws {
        try JobFleet.run { fleet in
            try await self.finishDuringOutage(in: fleet, lasting: seconds) { back in
                try await fleet.replica(Self.nightly) { _ in
                } during: { standby in
                    standby.store.cutOff()
                    try await fleet.sleep(until: back)
                    standby.store.join()
                    try await fleet.sleep(until: back + 100)
                }
            }
        }
    }

    @Test func `nor does a replica that starts when the store is back`() throws {
        try JobFleet.run { fleet in
            try await self.finishDuringOutage(in: fleet, lasting: 40) { back in
                try await fleet.sleep(until: back)
                fleet.bench.store.script.withLock { $0.isOnNetwork = true }
                try await fleet.replica(Self.nightly, until: back + 100)
            }
        }
    }

    @Test(arguments: [true, false])
    func `the run of a dead replica is restarted, after an outage a little later`(hasOutage: Bool) throws {
        try JobFleet.run { fleet in
            let restarts = Collector<[Int64]>()
            try await fleet.replica(Self.nightly) { _ in
                try await fleet.bench.sleep(.seconds(600))
            } during: { doomed in
                try await fleet.sleep(until: 3 * Self.hour + 1)
                doomed.store.cutOff()
                try await fleet.replica(Self.nightly) { run in
                    restarts.append([Int64(run.attempt), fleet.now - 3 * Self.hour])
                } during: { standby in
                    if hasOutage { standby.store.cutOff() }
                    try await fleet.sleep(until: 3 * Self.hour + 40)
                    standby.store.join()
                    try await fleet.sleep(until: 3 * Self.hour + 100)
                }
            }
            let restart = try #require(restarts.values.first)
            #expect(restarts.values.count == 1)
            #expect(restart[0] == 2)
            #expect((hasOutage ? 50...57 : 30...31).contains(restart[1]))
        }
    }
}
