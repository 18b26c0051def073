// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import NIOHTTP1
import PostgresTestSupport
import Testing

@Suite("The example VaporShop in three replicas", .timeLimit(.minutes(10)))
struct ReplicaTests {
    private let shop: Replicas

    init() async throws { self.shop = try await Replicas() }

    @Test func `payments under kills are booked once`() async throws {
        var logins: [HTTPHeaders] = []
        for number in 0..<24 { logins.append(try await self.shop.logIn("a\(number)")) }
        let (receipts, isOver) = (Collector<String>(), Collector<Bool>())
        let interrupted = Collector<String>()
        try await withThrowingDiscardingTaskGroup { group in
            for login in logins {
                group.addTask {
                    while isOver.values.isEmpty {
                        let key = "\(UUID())"
                        let receipt: String
                        do { receipt = try await self.shop.pay(as: login, key: key) } catch is Replicas.Interrupted {
                            // The counts below show that it has booked nothing.
                            interrupted.append(key)
                            continue
                        }
                        #expect(try await self.shop.pay(as: login, key: key) == receipt)
                        receipts.append(receipt)
                    }
                }
            }
            defer { isOver.append(true) }
            for number in 0..<9 {
                try await Task.sleep(for: .milliseconds(700))
                try self.shop.start(number % 3)
                try await self.shop.waitUntilReady(number % 3)
            }
        }
        let booked = try await self.shop.server.execute("SELECT upper(id::text) FROM payments")
        print("\(receipts.values.count) keys, \(booked.count) payments, 9 kills, \(interrupted.values.count) refused")
        #expect(booked.count == receipts.values.count && booked.count >= logins.count)
        #expect(booked.allSatisfy { id in receipts.values.contains { $0.contains(id) } })
    }

    @Test func `a session survives a crash of PostgreSQL, and so does a logout`() async throws {
        let (ada, bob) = (try await self.shop.logIn("ada"), try await self.shop.logIn("bob"))
        #expect(await self.shop.send(.POST, to: 1, path: "logout", headers: bob)?.status == 204)
        self.shop.server.process.kill()
        try await self.shop.server.process.start()
        for number in 0..<3 {
            try await eventually {
                await self.shop.send(.GET, to: number, path: "account", headers: ada)?.body == "ada"
            }
            #expect(await self.shop.send(.GET, to: number, path: "account", headers: bob)?.status == 401)
        }
    }

    @Test func `an operator retries and pauses a failed job with the application`() async throws {
        _ = try await self.shop.pay(as: self.shop.logIn("ada"), key: "a")
        try await self.shop.server.execute(
            "UPDATE payments SET paid_at = paid_at - interval '1 hour'; ALTER TABLE invoices ADD CONSTRAINT small CHECK (cents < 9)"
        )
        try await eventually { try await self.shop.holdfast("jobs").output.contains("0 3 * * *") }
        async let waiting = self.shop.holdfast("jobs", "--run", "invoices", "--wait")
        try await eventually { try await self.shop.holdfast("jobs").output.contains("SQLSTATE 23514") }
        // The job has retries, which the operator need not wait for.
        #expect(try await self.shop.holdfast("jobs", "--cancel", "invoices").code == 0)
        #expect(try await waiting.code == 1)
        #expect(try await self.shop.holdfast("doctor").output.contains("The job 'invoices'"))
        try await self.shop.server.execute("ALTER TABLE invoices DROP CONSTRAINT small")
        #expect(try await self.shop.holdfast("jobs", "--retry", "invoices", "--wait").code == 0)
        #expect(try await self.shop.server.execute("SELECT cents FROM invoices") == ["900"])
        #expect(try await self.shop.holdfast("jobs", "--pause", "invoices", "--reason", "the bank is down").code == 0)
        let json = try JSONSerialization.jsonObject(
            with: Data(await self.shop.holdfast("jobs", "--format", "json").output.utf8)
        )
        #expect("\(json)".contains("the bank is down"))
        #expect(try await self.shop.holdfast("ls", "none").code == 0)
        #expect(try await self.shop.holdfast("why", "none").output.contains("No lock named"))
        #expect(try await self.shop.holdfast("jobs", "--help").output.contains("--retry"))
        #expect(try await self.shop.holdfast("jobs", "--rnu").code == 64)

        try await self.shop.server.execute("ALTER ROLE app NOLOGIN")
        #expect(try await self.shop.holdfast("doctor").code == 69)
        let sql = try await self.shop.holdfast("sql", "--grant", "app")
        #expect(sql.code == 0 && sql.output.contains("shop") && !sql.output.contains("holdfast.lock_"))
        try await self.shop.server.execute(sql.output)
    }

    @Test(arguments: [
        "mysql://shop@localhost/shop", "postgres://shop@localhost:port/shop", "postgres://localhost/shop", "",
    ])
    func `a bad URL ends the operator's commands with 78`(url: String) async throws {
        #expect(try await self.shop.holdfast("doctor", url: url).code == 78)
    }

    @Test func `Fluent trusts the certificates of sslrootcert`() async throws {
        let certificates = try await TestCertificates()
        try await ChildProcess.shell(
            "cd \(self.shop.server.process.directory)/data; cp \(certificates.path("server")).* .; chmod 600 server.key; "
                + "chown $(ls -nd . | awk '{ print $3 }') server.*"
        )
        try await self.shop.server.set("ssl", to: "on")
        try self.shop.start(0, parameters: "&sslmode=verify-full&sslrootcert=\(certificates.path("ca.crt"))")
        try await self.shop.waitUntilReady(0)
        #expect(await self.shop.send(.GET, to: 0, path: "products/\(Replicas.anvil)")?.status == 200)
    }
}
