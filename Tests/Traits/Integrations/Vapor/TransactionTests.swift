// SPDX-License-Identifier: Apache-2.0

import Fluent
import HoldfastTestSupport
import HoldfastVapor
import HoldfastViews
import Testing
import VaporTesting

@Suite("Fenced transactions of Fluent", .timeLimit(.minutes(5)))
struct TransactionTests {
    private let shop: Shop

    init() async throws { self.shop = try await Shop() }

    @Test(arguments: [nil, "memory:"])
    func `fenced work can take its lock again, and a busy lock is a 503`(store: String?) async throws {
        try await self.shop.withApp(store: store) { app in
            app.post("pay") { request -> HTTPStatus in
                try await app.holdfast.locks.withLock("orders/1", waitingAtMost: .zero) { lease in
                    try await request.db.transaction(fencedBy: lease) { db in
                        try await app.holdfast.locks.withLock("orders/1") { _ in try await db.pay() }
                    }
                }
                return .noContent
            }
            #expect(try await app.testing().sendRequest(.POST, "pay").status == .noContent)
            let other = try await app.holdfast.locks.acquire("orders/1")
            let busy = try await app.testing().sendRequest(.POST, "pay")
            #expect(busy.status == .serviceUnavailable && busy.headers["Retry-After"] == ["1"])
            #expect(!busy.body.string.contains("orders"))
            _ = await other.release()
        }
        #expect(try await self.shop.payments == 1)
    }

    @Test func `nothing commits after the time limit, or without a transaction`() async throws {
        try await self.shop.withApp { app in
            await #expect(throws: LockError.self) {
                try await app.holdfast.locks.withLock("a", options: LockOptions(atMost: .seconds(1))) { lease in
                    try await app.db.transaction(fencedBy: lease) { db in
                        try await db.pay()
                        try? await Task.sleep(for: .seconds(600))
                    }
                }
            }
            let code = await lockErrorCode {
                try await app.holdfast.locks.withLock("b") { lease in
                    try await app.db.withConnection { try await $0.transaction(fencedBy: lease) { try await $0.pay() } }
                }
            }
            #expect(code == .invalidArgument)
        }
        #expect(try await self.shop.payments == 0)
    }

    @Test(arguments: [nil, "memory:"])
    func `a job that throws after its commit is not retried`(store: String?) async throws {
        let times = Collector<Date>()
        try await self.shop.withApp(store: store) { app in
            try app.holdfast.schedule(
                "report",
                every: .interval(.seconds(1)),
                options: .init(retries: 3, retryDelay: .zero)
            ) {
                run in
                try await app.db.transaction(completing: run) { try await $0.pay() }
                times.append(run.time)
                throw Abort(.conflict)
            }
            try await app.asyncBoot()
            try await eventually { times.values.count >= 2 }
        }
        #expect(Set(times.values).count == times.values.count)
    }

    @Test(arguments: [nil, "memory:"])
    func `a second completion throws in a test, but not after a rollback or a fence`(store: String?) async throws {
        try await self.shop.withApp(store: store) { app in
            try app.holdfast.schedule("twice", every: .cron("0 3 1 1 *")) { run in
                for _ in 0..<3 { try await app.db.transaction(completing: run) { try await $0.pay() } }
            }
            try app.holdfast.schedule("batches", every: .cron("0 3 1 1 *")) { run in
                for _ in 0..<3 { try await app.db.transaction(fencedBy: run.lease) { try await $0.pay() } }
                try? await app.db.transaction(completing: run) { _ in throw Abort(.conflict) }
                try await app.db.transaction(completing: run) { try await $0.pay() }
            }
            #expect(await lockErrorCode { try await app.holdfast.runJob("twice") } == .fenced)
            #expect(try await self.shop.payments == 1)
            try await app.holdfast.runJob("batches")
            #expect(try await self.shop.payments == 5)
        }
    }

    @Test func `an error after the commit is in the record and in the verdict`() async throws {
        try await self.shop.withApp { app in
            try app.holdfast.schedule("twice", every: .cron("0 3 1 1 *")) { run in
                for _ in 0..<3 { try await app.db.transaction(completing: run) { try await $0.pay() } }
            }
            let run = try await self.run("twice", of: app)
            #expect(run.outcome == .succeeded && run.error?.hasPrefix("after its commit: fenced") == true)
            let verdict = HealthVerdict(await .gather(locks: app.holdfast.locks, caches: nil))
            #expect(verdict.problems.contains { $0.kind == .jobFailed && $0.summary.contains("after its commit") })
        }
    }

    @Test func `the record of a failed job has the SQLSTATE, and only the log has values`() async throws {
        try await self.shop.withApp { app in
            try app.holdfast.schedule("bad", every: .cron("0 3 1 1 *")) { _ in
                try await app.db.run(sql: "INSERT INTO payment VALUES (4711)")
            }
            let error = try #require(await self.run("bad", of: app).error)
            #expect(error.contains("23514") && !error.contains("4711"))
            #expect(self.shop.log.values.contains { $0.contains("scheduled job failed") && $0.contains("(4711)") })
        }
    }

    @Test func `jobs and loaders do not take the connection of requests`() async throws {
        try await self.shop.withApp { app in
            let cache = try app.holdfast.caches.cache("c", of: String?.self, keyedBy: Int.self)
            app.post("pay") { request in
                try await app.holdfast.locks.withLock("a") { lease in
                    try await request.db.transaction(fencedBy: lease) { _ in
                        try await cache.value(for: 1) { try await app.loaderDB.text(of: "7") } ?? ""
                    }
                }
            }
            let blocker = try await self.shop.server.session()
            defer { blocker.close() }
            _ = try await blocker.send("SELECT pg_advisory_lock(1)")
            for name: Resource in ["one", "two"] {
                try app.holdfast.schedule(name, every: .cron("0 3 1 1 *")) { run in
                    try await app.withDedicatedDB { db in
                        try await db.transaction(completing: run) {
                            try await $0.run(sql: "SELECT pg_advisory_xact_lock(1)")
                        }
                    }
                }
            }
            async let one: Void = app.holdfast.runJob("one")
            async let two: Void = app.holdfast.runJob("two")
            let waiting = "SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"
            try await eventually { try await self.shop.server.execute(waiting).count == 2 }
            let sessions = try await self.shop.server.execute(waiting).joined(separator: ",")
            #expect(try await app.testing().sendRequest(.POST, "pay").body.string == "7")
            _ = try await blocker.send("SELECT pg_advisory_unlock(1)")
            _ = try await (one, two)
            try await eventually {
                try await self.shop.server.execute("SELECT pid FROM pg_stat_activity WHERE pid IN (\(sessions))")
                    .isEmpty
            }
        }
    }

    @Test func `a leader fences a serializable transaction`() async throws {
        let levels = Collector<String?>()
        try await self.shop.withApp { app in
            try app.holdfast.lead("indexer") { term in
                try await app.db.transaction(fencedBy: term.lease, isolation: .serializable) {
                    levels.append(try await $0.text(of: "current_setting('transaction_isolation')"))
                }
            }
            try await app.asyncBoot()
            try await eventually { !levels.values.isEmpty }
        }
        #expect(levels.values.first == "serializable")
    }

    /// Runs a job as an operator does, and returns its record once the lock is free.
    private func run(_ name: Resource, of app: Application) async throws -> JobRecord.Run {
        let locks = app.holdfast.locks
        try await app.asyncBoot()
        try await eventually { try await !locks.jobs().isEmpty }
        let control = JobControl(of: name, on: locks)
        _ = try await control.awaitOutcome(of: control.run(isRetry: false))
        try await eventually { try await locks.status(of: name).isFree }
        return try #require(await locks.jobs().first?.record.run)
    }
}
