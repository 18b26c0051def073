// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Profiles of locks", .timeLimit(.minutes(15)))
struct LockProfileTests {
    /// The rows as `GROUP STEP COUNT TOTAL LONGEST`, in milliseconds.
    private static func rows(_ profile: LockProfile) -> [String] {
        profile.time.rows.map {
            "\($0.group) \($0.step.rawValue) \($0.count) \($0.total.nanoseconds / 1_000_000) "
                + "\($0.longest.nanoseconds / 1_000_000)"
        }
    }

    @Test func `the store, the local queue and other holders each get their own time`() throws {
        try Bench.run { bench in
            let other = try bench.distantNeighbour()
            try await other.whileRunning {
                let held = try await other.locks.acquire("invoices/1")
                async let profile = bench.locks.profile(for: .seconds(20))
                try await bench.clock.settle()
                bench.store.script.withLock { $0.beforeRelease = { _ in try await bench.sleep(.milliseconds(30)) } }
                async let first: Void = bench.locks.withLock("invoices/1") { _ in try await bench.sleep(.seconds(1)) }
                try await bench.sleep(.seconds(1))
                // Waits for the first task, in the process and then in the store.
                async let second: Void = bench.locks.withLock("invoices/1") { _ in }
                try await bench.sleep(.seconds(4))
                _ = await held.release()
                _ = try await (first, second)
                let rows = Self.rows(try await profile)
                #expect(
                    rows == [
                        "invoices local_queue 2 5030 4000", "invoices other_holders 1 5000 5000",
                        "invoices store 4 60 30",
                    ]
                )
            }
        }
    }

    @Test func `an outage is time of the store`() throws {
        try Bench.run { bench in
            async let profile = bench.locks.profile(for: .seconds(10))
            try await bench.clock.settle()
            bench.store.cutOff()
            async let work: Void = bench.locks.withLock("nightly") { _ in }
            try await bench.sleep(.seconds(2))
            bench.store.join()
            try await work
            let rows = try await profile.time.rows
            #expect(rows.map(\.step) == [.store] && rows.map(\.group) == ["nightly"])
            #expect(rows.allSatisfy { (.seconds(2) ... .milliseconds(2600)).contains($0.total) })
        }
    }

    @Test func `an upgrade waits for other holders`() throws {
        try Bench.run { bench in
            let reader = try await bench.locks.acquire("a:1", mode: .shared)
            let writer = try await bench.locks.acquire("a:1", mode: .update)
            async let profile = bench.locks.profile(for: .seconds(10))
            try await bench.clock.settle()
            async let upgrade: Void = writer.upgrade()
            try await bench.sleep(.seconds(3))
            _ = await reader.release()
            _ = try await upgrade
            #expect(Self.rows(try await profile) == ["a other_holders 1 3000 3000", "a store 2 0 0"])
            _ = await writer.release()
        }
    }

    @Test func `each of several profiles sees its part of a wait, also if another is cancelled`() throws {
        try Bench.run { bench in
            let held = try await bench.locks.acquire("a")
            let cancelled = bench.start { try await bench.locks.profile(for: .seconds(60)) }
            async let early = bench.locks.profile(for: .seconds(3))
            try await bench.sleep(.seconds(1))
            async let work: Void = bench.locks.withLock("a") { _ in }
            try await bench.sleep(.seconds(1))
            async let late = bench.locks.profile(for: .seconds(5))
            cancelled.cancel()
            await #expect(throws: CancellationError.self) { try await cancelled.value }
            #expect(Self.rows(try await early) == ["a local_queue 2 2000 1900", "a store 1 0 0"])
            #expect(Self.rows(try await late) == ["a local_queue 1 5000 5000"])
            _ = await held.release()
            try await work
        }
    }

    @Test func `a wait in the store that began earlier counts from its next check`() throws {
        try Bench.run { bench in
            let other = try bench.distantNeighbour()
            try await other.whileRunning {
                let held = try await other.locks.acquire("a")
                async let work: Void = bench.locks.withLock("a") { _ in }
                try await bench.sleep(.seconds(30))
                let row = try #require(try await bench.locks.profile(for: .seconds(10)).time.rows.first)
                #expect(row.step == .otherHolders && row.count == 1 && row.total > .seconds(8))
                _ = await held.release()
                try await work
            }
        }
    }

    @Test func `after a cancelled profile nothing is measured`() throws {
        try Bench.run { bench in
            let profile = bench.start { try await bench.locks.profile(for: .seconds(60)) }
            try await bench.clock.settle()
            #expect(bench.locks.profiler.begin(.loader, of: "a") { ["b"] } != nil)
            profile.cancel()
            _ = await profile.result
            let span = bench.locks.profiler.begin(.loader, of: "a") {
                Issue.record("the groups were computed")
                return []
            }
            #expect(span == nil)
        }
    }

    @Test(arguments: [Duration.seconds(-1), .seconds(3601), .seconds(Int64.max)])
    func `a duration out of range is refused`(_ duration: Duration) async throws {
        let locks = try LockService(store: MemoryStore())
        let error = await #expect(throws: LockError.self) { try await locks.profile(for: duration) }
        #expect(error?.code == .invalidArgument)
    }

    @Test func `many names keep their sum in few groups, and a late group that matters gets its row`() {
        func row(_ group: String, _ duration: Duration) -> TimeProfile.Row {
            TimeProfile.Row(cache: nil, group: group, step: .store, duration: duration)
        }
        let long = String(repeating: "€", count: 100)
        let rows = (0..<10_000).map { row("job-\($0)", .microseconds(1)) } + [row(long, .seconds(1))]
        let profile = TimeProfile(adding: rows)
        #expect(profile.rows.count == 65)
        #expect(profile.rows.prefix(2).map(\.group) == [String(long.prefix(21)), "other"])
        #expect(profile.rows.map(\.count).reduce(0, +) == 10_001)
        #expect(profile.rows.map(\.total).reduce(.zero, +) == .milliseconds(1010))
    }
}
