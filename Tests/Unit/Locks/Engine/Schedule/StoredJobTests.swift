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

@Suite("Records of jobs that 0.7 has written", .timeLimit(.minutes(15)))
struct StoredJobTests {
    private func record(_ name: String) throws -> StoredJob {
        try #require(StoredByVersion07.jobs[name].flatMap(StoredJob.init))
    }

    @Test(arguments: ["nightly", "failing", "new", "ninety"])
    func `each opens whole, with its schedule`(name: String) throws {
        let stored = try self.record(name)
        let record = JobRecord(stored)
        #expect(record.content == stored.content)
        #expect(!record.isRetired)
        #expect(
            try #require(record.schedule.flatMap(Schedule.parse)).next(after: StoredByVersion07.time) == record.next
        )
    }

    /// The replica starts ten minutes after the time that follows the record.
    @Test(arguments: ["nightly", "failing", "new"])
    func `a replica with default options runs the time that it owes, and no earlier one`(name: String) throws {
        try Bench.run(for: .seconds(7200)) { bench in
            let stored = try self.record(name)
            let next = try #require(JobRecord(stored).next)
            _ = try await bench.locks.withLock("job") {
                try await bench.store.write(stored, under: $0.core.key, keptFor: .seconds(86_400))
            }
            let job = ScheduledJob(locks: bench.locks, name: "job", schedule: try .cron("0 3 * * *"), options: .init())
            {
                Double(next + 600) + bench.clock.elapsed.inSeconds
            }
            let runs = Collector<Date>()
            let replica = bench.start { try await job.run { runs.append($0.time) } }
            try await bench.sleep(.seconds(600))
            replica.cancel()
            try await replica.value
            #expect(runs.values == [Date(seconds: next)])
            let open = JobRecord(try #require(await bench.store.job(named: "job"))).times.open
            #expect(open.map(\.error) == (name == "failing" ? ["Broken()"] : []))
        }
    }
}
