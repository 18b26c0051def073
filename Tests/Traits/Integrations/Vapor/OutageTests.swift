// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import NIOHTTP1
import PostgresTestSupport
import Testing

@Suite("The job and the payments of VaporShop while PostgreSQL fails", .serialized, .timeLimit(.minutes(20)))
struct OutageTests {
    private enum Fault: CaseIterable { case restart, crash, freeze }

    /// Longer than the lease of a lock, after which another replica takes the work over.
    private static let recovery = Duration.seconds(90)

    private let shop: Replicas

    init() async throws {
        self.shop = try await Replicas()
        try await eventually { [shop] in try await shop.holdfast("jobs").output.contains("0 3 * * *") }
    }

    private func addOpenPayments(_ count: Int) async throws {
        try await self.shop.server.execute(
            """
            INSERT INTO payments SELECT gen_random_uuid(), 'earlier', '\(Replicas.anvil)', 900, now() - interval '1 hour'
            FROM generate_series(1, \(count))
            """
        )
    }

    private func awaitUpdates() async throws {
        let updates =
            #"SELECT pid FROM pg_stat_activity WHERE query LIKE 'UPDATE "payments"%' AND xact_start IS NOT NULL"#
        try await eventually("the job does not run", within: Self.recovery) {
            try await !self.shop.server.execute(updates).isEmpty
        }
    }

    private func awaitEndOfJob() async throws {
        try await eventually("the job is blocked", within: Self.recovery) {
            try await self.shop.holdfast("why", "invoices").output.contains("No lock named")
        }
    }

    private func cause(_ fault: Fault, freezingFor time: Duration) async throws {
        let server = self.shop.server
        switch fault {
        case .restart: try await server.restart()
        case .crash:
            server.process.kill()
            try await server.process.start()
        case .freeze:
            try await server.pause()
            defer { server.resume() }
            try await Task.sleep(for: time)
        }
    }

    @Test func `after 30 restarts, crashes and freezes each job has ended, and each key has one payment`() async throws
    {
        var logins: [HTTPHeaders] = []
        for number in 0..<12 { logins.append(try await self.shop.logIn("a\(number)")) }
        let receipts = Collector<String>()
        let isOver = Collector<Bool>()
        let finished = Collector<Bool>()
        var generator = SeededGenerator(seed: 107)
        try await withThrowingDiscardingTaskGroup { group in
            for login in logins {
                group.addTask {
                    while isOver.values.isEmpty {
                        receipts.append(try await self.shop.pay(as: login, key: "\(UUID())"))
                        try await Task.sleep(for: .milliseconds(.random(in: 0..<2000)))
                    }
                    finished.append(true)
                }
            }
            for round in 0..<30 {
                try await self.addOpenPayments(400)
                _ = try await self.shop.holdfast("jobs", "--run", "invoices")
                try await Task.sleep(for: .milliseconds(.random(in: 0..<600, using: &generator)))
                // One freeze outlasts all leases.
                try await self.cause(Fault.allCases[round % 3], freezingFor: .seconds(round == 14 ? 35 : 3))
                try await self.awaitEndOfJob()
            }
            isOver.append(true)
            try await eventually("a key gets no answer", within: Self.recovery) {
                finished.values.count == logins.count
            }
        }
        try await eventually { try await self.shop.holdfast("jobs", "--run", "invoices", "--wait").code == 0 }
        let server = self.shop.server
        let booked = try await server.execute("SELECT upper(id::text) FROM payments WHERE account <> 'earlier'")
        print("\(receipts.values.count) keys, \(booked.count) payments, 30 faults")
        #expect(booked.count == receipts.values.count)
        let answers = receipts.values.joined()
        #expect(booked.allSatisfy { answers.contains($0) })
        #expect(
            try await server.execute("SELECT sum(cents) FROM invoices WHERE account = 'earlier'") == [
                "\(30 * 400 * 900)"
            ]
        )
    }

    @Test func `five deployments do not fail a long run, and an operator can cancel it`() async throws {
        try await self.addOpenPayments(15_000)
        // On any machine, the run must outlast the 10 s for which a shutdown lets it go on.
        try await self.shop.server.execute(
            """
            CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.005); RETURN NEW; END';
            CREATE TRIGGER slowly BEFORE UPDATE ON payments FOR EACH ROW EXECUTE FUNCTION slowly()
            """
        )
        _ = try await self.shop.holdfast("jobs", "--run", "invoices")
        for _ in 0..<5 {
            try await self.awaitUpdates()
            try await self.shop.deploy { () async throws in
                #expect(try await self.shop.holdfast("why", "invoices").output.contains("No lock named"))
            }
        }
        try await self.awaitUpdates()
        #expect(try await self.shop.holdfast("jobs", "--cancel", "invoices").code == 0)
        try await self.awaitEndOfJob()
        #expect(try await self.shop.server.execute("SELECT id FROM invoices").isEmpty)
        #expect(try await !self.shop.holdfast("jobs").output.contains("was begun"))
    }
}
