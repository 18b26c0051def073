// SPDX-License-Identifier: Apache-2.0

import AsyncHTTPClient
import Foundation
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import NIOHTTP1
import PostgresTestSupport
import Synchronization
import Testing

@Suite("The example VaporShop in three replicas", .timeLimit(.minutes(10)))
final class ReplicaTests: Sendable {
    private struct Answer {
        let status: UInt
        let headers: HTTPHeaders
        let body: String
    }

    private static let anvil = "00000000-0000-0000-0000-000000000001"
    private static let program =
        URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path + "/VaporShop"

    private let server: PostgresServer
    private let ports: [UInt16]
    private let replicas = Mutex<[Int: ChildProcess]>([:])

    private var variable: String { "DATABASE_URL=\(self.server.url(timeout: "10s"))&schema=shop" }

    init() async throws {
        self.server = try await PostgresServer()
        self.ports = try (0..<3).map { _ in try SparePort.reserve() }
        for number in 0..<3 { try self.start(number) }
        for number in 0..<3 { try await self.waitUntilReady(number) }
        try await self.server.execute("INSERT INTO products VALUES ('\(Self.anvil)', 'anvil', 900)")
    }

    /// Starts a replica, and kills the one that it replaces.
    private func start(_ number: Int) throws {
        self.replicas.withLock { $0[number] }?.kill()
        let arguments = [self.variable, Self.program, "serve", "--auto-migrate", "--port", "\(self.ports[number])"]
        let child = try ChildProcess("/usr/bin/env", arguments: arguments)
        self.replicas.withLock { $0[number] = child }
    }

    private func waitUntilReady(_ number: Int) async throws {
        try await eventually(within: .seconds(120)) {
            await self.send(.GET, to: number, path: "health/ready")?.status == 200
        }
    }

    private func send(_ method: HTTPMethod, to number: Int, path: String, headers: HTTPHeaders = [:]) async -> Answer? {
        var request = HTTPClientRequest(url: "http://127.0.0.1:\(self.ports[number % 3])/\(path)")
        request.method = method
        request.headers = headers
        guard let response = try? await HTTPClient.shared.execute(request, timeout: .seconds(3)),
            let body = try? await response.body.collect(upTo: 1 << 20)
        else { return nil }
        return Answer(status: response.status.code, headers: response.headers, body: String(buffer: body))
    }

    private func logIn(_ account: String) async throws -> HTTPHeaders {
        let cookie = try #require(await self.send(.POST, to: 0, path: "login/\(account)")?.headers["Set-Cookie"].first)
        return ["Cookie": String(cookie.prefix { $0 != ";" })]
    }

    /// Repeats a payment at one replica after another, and returns its receipt.
    private func pay(as login: HTTPHeaders, key: String) async throws -> String {
        var headers = login
        headers.add(name: "Idempotency-Key", value: key)
        var number = Int.random(in: 0..<3)
        while true {
            let answer = await self.send(.POST, to: number, path: "products/\(Self.anvil)/payments", headers: headers)
            if let answer, answer.status == 200 { return answer.body }
            number += 1
            try await Task.sleep(for: .milliseconds(700))
        }
    }

    /// Runs `VaporShop holdfast`, and returns its exit code and all that it prints.
    private func holdfast(_ arguments: String...) async throws -> (code: Int, output: String) {
        let file = "\(self.server.process.directory)/\(UUID())"
        let script = #""$@"; printf '\n%s' $?"#
        let words = ["-c", script, "sh", "env", self.variable, Self.program, "holdfast"] + arguments
        let child = try ChildProcess("/bin/sh", arguments: words, log: file)
        try await eventually(within: .seconds(120)) { child.hasExited }
        let lines = try String(contentsOfFile: file, encoding: .utf8).split(separator: "\n")
        return (Int(lines.last ?? "") ?? -1, lines.dropLast().joined(separator: "\n"))
    }

    @Test func `payments under kills are booked once`() async throws {
        var logins: [HTTPHeaders] = []
        for number in 0..<24 { logins.append(try await self.logIn("a\(number)")) }
        let (receipts, isOver) = (Collector<String>(), Collector<Bool>())
        try await withThrowingDiscardingTaskGroup { group in
            for login in logins {
                group.addTask {
                    while isOver.values.isEmpty {
                        let key = "\(UUID())"
                        let receipt = try await self.pay(as: login, key: key)
                        #expect(try await self.pay(as: login, key: key) == receipt)
                        receipts.append(receipt)
                    }
                }
            }
            defer { isOver.append(true) }
            for number in 0..<9 {
                try await Task.sleep(for: .milliseconds(700))
                try self.start(number % 3)
                try await self.waitUntilReady(number % 3)
            }
        }
        let booked = try await self.server.execute("SELECT upper(id::text) FROM payments")
        print("\(receipts.values.count) keys, \(booked.count) payments, 9 kills")
        #expect(booked.count == receipts.values.count && booked.count >= logins.count)
        #expect(booked.allSatisfy { id in receipts.values.contains { $0.contains(id) } })
    }

    @Test func `a session survives a crash of PostgreSQL, and so does a logout`() async throws {
        let (ada, bob) = (try await self.logIn("ada"), try await self.logIn("bob"))
        #expect(await self.send(.POST, to: 1, path: "logout", headers: bob)?.status == 204)
        self.server.process.kill()
        try await self.server.process.start()
        for number in 0..<3 {
            try await eventually { await self.send(.GET, to: number, path: "account", headers: ada)?.body == "ada" }
            #expect(await self.send(.GET, to: number, path: "account", headers: bob)?.status == 401)
        }
    }

    @Test func `an operator retries and pauses a failed job with the application`() async throws {
        _ = try await self.pay(as: self.logIn("ada"), key: "a")
        try await self.server.execute(
            "UPDATE payments SET paid_at = paid_at - interval '1 hour'; ALTER TABLE invoices ADD CONSTRAINT small CHECK (cents < 9)"
        )
        try await eventually { try await self.holdfast("jobs").output.contains("0 3 * * *") }
        let failed = try await self.holdfast("jobs", "--run", "invoices", "--wait")
        #expect(failed.code == 1 && failed.output.contains("SQLSTATE 23514"), "\(failed)")
        #expect(try await self.holdfast("doctor").output.contains("The job 'invoices' has failed"))
        try await self.server.execute("ALTER TABLE invoices DROP CONSTRAINT small")
        #expect(try await self.holdfast("jobs", "--retry", "invoices", "--wait").code == 0)
        #expect(try await self.server.execute("SELECT cents FROM invoices") == ["900"])
        #expect(try await self.holdfast("jobs", "--pause", "invoices", "--reason", "the bank is down").code == 0)
        let json = try JSONSerialization.jsonObject(
            with: Data(await self.holdfast("jobs", "--format", "json").output.utf8)
        )
        #expect("\(json)".contains("the bank is down"))
        #expect(try await self.holdfast("ls", "none").code == 0)
        #expect(try await self.holdfast("why", "none").output.contains("free"))
        #expect(try await self.holdfast("jobs", "--help").output.contains("--retry"))
        #expect(try await self.holdfast("jobs", "--rnu").code == 64)

        try await self.server.execute("ALTER ROLE app NOLOGIN")
        #expect(try await self.holdfast("doctor").code == 69)
        let sql = try await self.holdfast("sql", "--grant", "app")
        #expect(sql.code == 0 && sql.output.contains("shop") && !sql.output.contains("holdfast.lock_"))
        try await self.server.execute(sql.output)
    }
}
