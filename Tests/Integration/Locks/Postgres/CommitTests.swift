// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

@Suite("The fence of a lease, and work that commits its own record", .timeLimit(.minutes(15)))
final class CommitTests: Sendable {
    private struct Broken: Error {}

    private static let levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]

    private let name: Resource = #"é '$holdfast$ \ ? %s"#
    private let store: PostgresLockStore
    /// The user's own connection.
    private let user: LibpqSession

    init() async throws {
        self.store = try PostgresLockStore(url: await PostgresRoute.direct.url())
        self.user = try await SharedServers.postgres.value.session(as: PostgresServer.role)
    }

    deinit { self.user.close() }

    private func send(_ sql: String) async throws { _ = try await self.user.send(sql) }

    private func complete(_ lease: Lease, at level: String, ending end: String) async throws {
        try await self.send("BEGIN ISOLATION LEVEL \(level)")
        do { try await lease.fenceAndComplete(self.send) } catch {
            try await self.send("ROLLBACK")
            throw error
        }
        try await self.send(end)
    }

    private func once(on locks: LockService, work: @escaping @Sendable (Lease) async throws -> Void) async -> LockError
        .Code?
    {
        await lockErrorCode { _ = try await locks.once(self.name, keptFor: .seconds(600), work) }
    }

    @Test func `a fence needs a transaction, keeps the lock during it, and tells of a loss`() async throws {
        try await withLockService(store: self.store) { locks in
            let lease = try await locks.acquire(self.name)
            #expect(await lockErrorCode { try await lease.fence(self.send) } == .invalidArgument)
            await #expect(throws: Broken.self) { try await lease.fence { _ in throw Broken() } }
            try await self.send("BEGIN")
            #expect(await lockErrorCode { try await lease.fenceAndComplete(self.send) } == .invalidArgument)
            try await lease.fence(self.send)
            // The holder does not learn of this release.
            _ = try await self.store.release(lease.grant.key)
            #expect(try await self.store.acquire(Make.request(self.name, contention: .fail)).isBusy)
            #expect(await lockErrorCode { try await lease.fence(self.send) } == .lost)
        }
    }

    @Test(arguments: CommitTests.levels)
    func `once is completed if and only if its transaction commits`(level: String) async throws {
        try await withLockService(store: self.store) { locks in
            let outside = await self.once(on: locks) { try await $0.fenceAndComplete(self.send) }
            #expect(outside == .invalidArgument)
            let rolledBack = await self.once(on: locks) { try await self.complete($0, at: level, ending: "ROLLBACK") }
            #expect(rolledBack == .fenced)
            let repeated = await self.once(on: locks) {
                for _ in 0..<2 { try await self.complete($0, at: level, ending: "COMMIT") }
            }
            #expect(repeated == .fenced)
            let later = await self.once(on: locks) { _ in Issue.record("the work has run again") }
            #expect(later == nil)
        }
    }

    @Test(arguments: CommitTests.levels, [true, false])
    func `a run is begun until its transaction commits, and never after that`(level: String, losesLock: Bool)
        async throws
    {
        let times = Collector<Double>()
        try await withLockService(store: self.store) { locks in
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask {
                    let options = ScheduleOptions(retries: 5, retryDelay: .zero)
                    try await locks.runScheduled(self.name, every: .interval(.seconds(1)), options: options) { run in
                        times.append(run.time.timeIntervalSince1970)
                        guard times.values.count <= 2 else { return }
                        try await self.complete(
                            run.lease,
                            at: level,
                            ending: times.values.count == 1 ? "ROLLBACK" : "COMMIT"
                        )
                        guard times.values.count == 2 else { return }
                        #expect(
                            await lockErrorCode { try await self.complete(run.lease, at: level, ending: "COMMIT") }
                                == .fenced
                        )
                        if losesLock { _ = try await locks.forceRelease(self.name) }
                        throw Broken()
                    }
                }
                try await eventually { times.values.count >= 3 }
                group.cancelAll()
            }
            #expect(try await locks.jobs().map(\.record.failedTime) == [nil])
        }
        #expect(times.values[0] == times.values[1] && times.values[1] < times.values[2])
    }

    @Test(arguments: ["COMMIT", "ROLLBACK"])
    func `a transaction that outlasts the time limit decides the run, which is not begun again`(end: String)
        async throws
    {
        let times = Collector<Double>()
        let work: @Sendable (ScheduledRun) async throws -> Void = { run in
            times.append(run.time.timeIntervalSince1970)
            guard times.values.count == 1 else { return }
            try await self.send("BEGIN")
            try await run.lease.fenceAndComplete(self.send)
            try? await Task.sleep(for: .seconds(600))
            try await Task { try await self.send("SELECT pg_sleep(2); \(end)") }.value
        }
        try await withLockService(store: self.store) { locks in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<2 {
                    group.addTask {
                        var options = ScheduleOptions(atMost: .seconds(8))
                        options.continuesAfterFailure = true
                        try await locks.runScheduled(self.name, every: .interval(.seconds(1)), options: options, work)
                    }
                }
                try await eventually { times.values.count >= 2 }
                group.cancelAll()
            }
            #expect(try await locks.jobs().map { $0.record.failedTime == nil } == [end == "COMMIT"])
        }
        #expect(times.values[0] < times.values[1])
    }
}
