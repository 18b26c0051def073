// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastGRDB
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Commits of other connections", .timeLimit(.minutes(15)))
struct OtherConnectionTests {
    private static let query = "SELECT name FROM player"

    /// Runs a test while the service checks the database for commits, with a clock that the test advances.
    private func withWatch(
        interval: Duration = .seconds(1),
        _ body: (Stage, ManualClock) async throws -> Void
    ) async throws {
        let clock = ManualClock()
        try await withStage {
            $0.clock = clock
            $0.pollInterval = interval
        } _: { stage in
            await clock.nextTimerScheduled()
            try await stage.read(Self.query)
            try await body(stage, clock)
        }
    }

    @Test("a commit of another connection to an attached database invalidates entries at the next check")
    func attached() async throws {
        try await self.withWatch { stage, clock in
            let other = try DatabaseQueue(path: stage.file + "2")
            try await stage.pool.writeWithoutTransaction {
                try $0.execute(sql: "ATTACH ? AS other", arguments: [other.path])
            }
            for name in ["a", "b"] {
                try await stage.read(Self.query)
                try await other.write { try $0.execute(sql: "CREATE TABLE \(name) (id)") }
                clock.advance(by: .seconds(1))
                await clock.nextTimerScheduled()
                #expect(stage.cache.cached(Self.query) == nil)
            }
        }
    }

    @Test("a commit of another connection invalidates the entries of all tables at the next check")
    func otherConnection() async throws {
        try await self.withWatch(interval: .seconds(5)) { stage, clock in
            let other = try DatabaseQueue(path: stage.file)
            try await other.write { try $0.execute(sql: "UPDATE player SET name = 'Eve' WHERE id = 1") }
            clock.advance(by: .seconds(4))
            #expect(stage.cache.cached(Self.query) == "Ann Bob Cid")
            clock.advance(by: .seconds(1))
            await clock.nextTimerScheduled()
            #expect(stage.cache.cached(Self.query) == nil)
            #expect(try await stage.read(Self.query) == "Eve Bob Cid")
            // The next check finds no new commit.
            clock.advance(by: .seconds(5))
            await clock.nextTimerScheduled()
            #expect(stage.cache.cached(Self.query) == "Eve Bob Cid")
        }
    }

    @Test("a commit of another process invalidates entries")
    func otherProcess() async throws {
        let python = try #require(ChildProcess.find("python3"))
        try await self.withWatch { stage, clock in
            let program = """
                import sqlite3, sys
                with sqlite3.connect(sys.argv[1], timeout=60) as db: db.execute("UPDATE player SET name = 'Eve' WHERE id = 1")
                """
            let process = try ChildProcess(python, arguments: ["-c", program, stage.file])
            try await eventually { process.hasExited }
            clock.advance(by: .seconds(1))
            await clock.nextTimerScheduled()
            #expect(try await stage.read(Self.query) == "Eve Bob Cid")
        }
    }

    @Test("commits of the observed connection are not mistaken for those of others")
    func ownCommits() async throws {
        try await self.withWatch { stage, clock in
            for number in 0..<3 {
                try await stage.write("INSERT INTO news (text) VALUES ('\(number)')")
                clock.advance(by: .seconds(1))
                await clock.nextTimerScheduled()
            }
            #expect(stage.cache.cached(Self.query) == "Ann Bob Cid")
        }
    }

    @Test("commits before run() is called invalidate entries when it starts")
    func beforeTheWatch() async throws {
        let clock = ManualClock()
        try await withStage {
            $0.clock = clock
        } _: { stage in
            try await stage.read(Self.query)
            let other = try DatabaseQueue(path: stage.file)
            try await other.write { try $0.execute(sql: "DELETE FROM player WHERE id > 1") }
            let watch = Task { await stage.database.run() }
            try await eventually { try await stage.read(Self.query) == "Ann" }
            watch.cancel()
            await watch.value
        }
    }

    @Test("an error of the database is reported, and run() returns when it is cancelled")
    func closedDatabase() async throws {
        let clock = ManualClock()
        let failures = Mutex(0)
        try await withStage {
            $0.clock = clock
            $0.onInterruption = { error in failures.withLock { $0 += error == nil ? 0 : 1 } }
        } _: { stage in
            let watch = Task { await stage.database.run() }
            try stage.pool.close()
            try await eventually {
                clock.advance(by: .seconds(1))
                return failures.withLock { $0 } > 0
            }
            watch.cancel()
            await watch.value
        }
    }
}
