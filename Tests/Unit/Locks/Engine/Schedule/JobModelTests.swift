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

@Suite("Jobs under random failures, pauses, requests, outages, restores and clocks", .timeLimit(.minutes(15)))
struct JobModelTests {
    /// Two hours of a job of every five minutes, with what its work and its operator have seen.
    private final class Trial: Sendable {
        private static let line = "*/5 * * * *"
        private static let end: Int64 = 9000
        /// How far the clock of a replica is wrong at most.
        private static let skew: Int64 = 250

        private let fleet: JobFleet
        private let generator: Mutex<SplitMix64>
        private let options: ScheduleOptions
        private let successes = Collector<Int64>()
        private let dismissed = Collector<Int64>()
        private let pauses = Collector<ClosedRange<Int64>>()

        init(_ fleet: JobFleet, seed: UInt64) {
            let options: [ScheduleOptions] = [
                ScheduleOptions(), .init(retries: 2, retryDelay: .seconds(100)), .init(missedWindow: .seconds(900)),
                .init(missedWindow: .seconds(86_400), atMost: .seconds(350), retries: 1),
            ]
            self.fleet = fleet
            self.generator = Mutex(SplitMix64(seed: seed))
            self.options = options[Int(seed) % options.count]
        }

        private func random(in range: ClosedRange<Int64>) -> Int64 {
            self.generator.withLock { .random(in: range, using: &$0) }
        }

        func run() async throws {
            self.fleet.giveStoreAClock()
            try await self.fleet.replica(Self.line, options: self.options, until: 1810, work: self.succeed)
            async let first: Void = self.comeAndGo()
            async let second: Void = self.comeAndGo()
            try await self.operate(until: Self.end)
            _ = try await (first, second)
            try await self.fleet.replica(
                Self.line,
                options: self.options,
                until: self.fleet.now + 1500,
                work: self.succeed
            )

            let open = try await self.fleet.open
            for time in stride(from: 1800, through: Self.end, by: 300) {
                let count = self.successes.values.count { $0 == time }
                let isExcused =
                    self.dismissed.values.contains(time) || self.pauses.values.contains { $0.contains(time) }
                #expect(count <= 1, "\(time) has succeeded twice")
                #expect(count == 0 || !open.contains(time), "\(time) is open after its success")
                #expect(count == 1 || open.contains(time) || isExcused, "\(time) is lost")
            }
        }

        /// Lets the store go back again and again, beside one replica that stays and others that come and go.
        func runWithRestores() async throws {
            let work: ScheduledJob.Work = { run in
                guard self.random(in: 0...3) > 0 else { throw JobFleet.Broken() }
                try self.succeed(run)
            }
            try await self.fleet.replica(Self.line, options: self.options, work: work) { _ in
                var backups: [StoredJob?] = [nil]
                while self.fleet.now < Self.end {
                    let end = self.fleet.now + self.random(in: 1...900)
                    try await self.fleet.replica(Self.line, options: self.options, work: work) { _ in
                        try await self.operate(until: end)
                    }
                    backups.append(try await self.fleet.backup)
                    // The replica that stays can vouch only for what it has seen.
                    try await self.fleet.bench.sleep(Scheduler.lookInterval * 2)
                    try await self.fleet.restore(backups[Int(self.random(in: 0...Int64(backups.count - 1)))])
                    try await self.fleet.bench.sleep(Scheduler.lookInterval * 2)
                    let state = try await self.fleet.control.read()
                    for time in stride(from: 1800, through: self.fleet.now, by: 300) {
                        let count = self.successes.values.count { $0 == time }
                        #expect(count <= 1, "\(time) has succeeded twice")
                        #expect(
                            state.fate(of: JobFleet.midnight + time) != (count == 0 ? .succeeded : .notSucceeded),
                            "\(time)"
                        )
                    }
                }
            }
        }

        @Sendable private func succeed(_ run: ScheduledRun) throws {
            // A run that was cancelled has not succeeded.
            try Task.checkCancellation()
            self.successes.append(Int64(run.time.timeIntervalSince1970) - JobFleet.midnight)
        }

        /// Runs one replica after another, each with a clock of its own and perhaps an outage.
        private func comeAndGo() async throws {
            while self.fleet.now < Self.end {
                try await self.fleet.bench.sleep(.seconds(self.random(in: 1...900)))
                let ahead: @Sendable () -> Int64 = { [seconds = self.random(in: -Self.skew...Self.skew)] in seconds }
                let outages = Collector<Bool>()
                let work: ScheduledJob.Work = { run in
                    try await self.fleet.bench.sleep(.seconds(self.random(in: 0...5) == 0 ? 400 : 3))
                    // A transaction needs the store and the lock.
                    try run.lease.checkValid()
                    guard self.random(in: 0...3) > 0, outages.values.last != true else { throw JobFleet.Broken() }
                    try self.succeed(run)
                }
                try await self.fleet.replica(Self.line, options: self.options, ahead: ahead, work: work) { host in
                    try await self.fleet.bench.sleep(.seconds(self.random(in: 1...900)))
                    guard self.random(in: 0...2) == 0 else { return }
                    outages.append(true)
                    try await self.fleet.bench.sleep(.milliseconds(100))
                    host.store.cutOff()
                    try await self.fleet.bench.sleep(.seconds(self.random(in: 1...500)))
                    host.store.join()
                    outages.append(false)
                    try await self.fleet.bench.sleep(.seconds(self.random(in: 1...200)))
                }
            }
        }

        private func operate(until end: Int64) async throws {
            let control = self.fleet.control
            while self.fleet.now < end {
                try await self.fleet.bench.sleep(.seconds(self.random(in: 1...300)))
                let time = self.random(in: 6...self.fleet.now / 300) * 300
                do {
                    switch self.random(in: 0...5) {
                    case 0:
                        let start = self.fleet.now
                        try await control.setPaused(true, by: "ops", reason: "test")
                        try await self.fleet.bench.sleep(.seconds(self.random(in: 1...600)))
                        try await control.setPaused(false, by: "ops", reason: nil)
                        // A pause includes a time that had not come yet for a replica with a slow clock.
                        self.pauses.append((start - Self.skew)...self.fleet.now)
                    case 1: _ = try await control.run(isRetry: true)
                    case 2: _ = try await control.cancel(by: "ops")
                    case 3: if try await control.dismiss(JobFleet.midnight + time) == 1 { self.dismissed.append(time) }
                    default: _ = try await control.run(isRetry: false, for: JobFleet.midnight + time)
                    }
                } catch is JobControl.Refusal {
                    // A refusal has no effect, which the end checks.
                }
            }
        }
    }

    @Test(arguments: 0..<Trials.count(quick: UInt64(8), thorough: 400))
    func `each time has succeeded once, is open, was paused or was dismissed`(seed: UInt64) throws {
        try JobFleet.run { try await Trial($0, seed: seed).run() }
    }

    @Test(arguments: 0..<Trials.count(quick: UInt64(8), thorough: 400))
    func `after restores, the record says of each time the truth or nothing`(seed: UInt64) throws {
        try JobFleet.run { try await Trial($0, seed: seed).runWithRestores() }
    }
}
