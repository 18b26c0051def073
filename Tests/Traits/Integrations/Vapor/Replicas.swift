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

/// The example VaporShop in three processes, with a PostgreSQL server of their own.
final class Replicas: Sendable {
    struct Answer {
        let status: UInt
        let headers: HTTPHeaders
        let body: String
    }

    static let anvil = "00000000-0000-0000-0000-000000000001"
    private static let program =
        URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path + "/VaporShop"

    let server: PostgresServer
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
    func start(_ number: Int, parameters: String = "") throws {
        self.replicas.withLock { $0[number] }?.kill()
        let arguments = [
            self.variable + parameters, Self.program, "serve", "--auto-migrate", "--port", "\(self.ports[number])",
        ]
        let child = try ChildProcess("/usr/bin/env", arguments: arguments)
        self.replicas.withLock { $0[number] = child }
    }

    /// Stops all replicas in order, as a deployment does, makes a check, and starts them again.
    func deploy(meanwhile check: () async throws -> Void) async throws {
        let running = self.replicas.withLock { Array($0.values) }
        for replica in running { replica.signal(SIGTERM) }
        try await eventually { running.allSatisfy(\.hasExited) }
        try await check()
        for number in 0..<3 { try self.start(number) }
        for number in 0..<3 { try await self.waitUntilReady(number) }
    }

    func waitUntilReady(_ number: Int) async throws {
        try await eventually(within: .seconds(120)) {
            await self.send(.GET, to: number, path: "health/ready")?.status == 200
        }
    }

    func send(_ method: HTTPMethod, to number: Int, path: String, headers: HTTPHeaders = [:]) async -> Answer? {
        var request = HTTPClientRequest(url: "http://127.0.0.1:\(self.ports[number % 3])/\(path)")
        request.method = method
        request.headers = headers
        guard let response = try? await HTTPClient.shared.execute(request, timeout: .seconds(3)),
            let body = try? await response.body.collect(upTo: 1 << 20)
        else { return nil }
        return Answer(status: response.status.code, headers: response.headers, body: String(buffer: body))
    }

    func logIn(_ account: String) async throws -> HTTPHeaders {
        let cookie = try #require(await self.send(.POST, to: 0, path: "login/\(account)")?.headers["Set-Cookie"].first)
        return ["Cookie": String(cookie.prefix { $0 != ";" })]
    }

    /// A replica was killed in the handler of a payment before its transaction, so that the key is refused for good.
    struct Interrupted: Error {}

    /// Repeats a payment at one replica after another, and returns its receipt.
    func pay(as login: HTTPHeaders, key: String) async throws -> String {
        var headers = login
        headers.add(name: "Idempotency-Key", value: key)
        var number = Int.random(in: 0..<3)
        while true {
            let answer = await self.send(.POST, to: number, path: "products/\(Self.anvil)/payments", headers: headers)
            if let answer, answer.status == 200 { return answer.body }
            if answer?.status == 409, answer?.body.contains("is unknown") == true { throw Interrupted() }
            number += 1
            try await Task.sleep(for: .milliseconds(700))
        }
    }

    /// Runs `VaporShop holdfast`, and returns its exit code and all that it prints.
    func holdfast(_ arguments: String..., url: String? = nil) async throws -> (code: Int, output: String) {
        let file = "\(self.server.process.directory)/\(UUID())"
        let script = #""$@"; printf '\n%s' $?"#
        let words =
            ["-c", script, "sh", "env", url.map { "DATABASE_URL=\($0)" } ?? self.variable, Self.program, "holdfast"]
            + arguments
        let child = try ChildProcess("/bin/sh", arguments: words, log: file)
        try await eventually(within: .seconds(120)) { child.hasExited }
        let lines = try String(contentsOfFile: file, encoding: .utf8).split(separator: "\n")
        return (Int(lines.last ?? "") ?? -1, lines.dropLast().joined(separator: "\n"))
    }
}
