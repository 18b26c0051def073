// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// `holdfast serve` beside the service, and an operator who looks at it and at PostgreSQL once a second.
struct Monitor: Sendable {
    /// The answer of `/health`.
    private struct Health: Decodable {
        struct Problem: Decodable { let summary: String }
        struct Jobs: Decodable { let rows: [Job] }
        struct Job: Decodable {
            let name: String
            let lastRun: Run?
        }
        struct Run: Decodable {
            let time: Date?
            let outcome: String?
        }

        let status: String
        let problems: [Problem]
        let jobs: Jobs?
    }

    /// A job in the answer of `holdfast jobs`.
    private struct ListedJob: Decodable {
        struct OpenTime: Decodable { let time: Date }

        let name: String
        let openTimes: [OpenTime]
        let unlistedOpenTimes: Int
    }

    private static var decoder: JSONDecoder {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        decoder.dateDecodingStrategy = .iso8601
        return decoder
    }

    private let jobsCommand: [String]
    private let jobsFile: String
    private let server: ChildProcess
    private let port: ReservedPort
    private let fleet: Fleet
    private let database: Administrator
    /// Whether a connection of the server belongs to one process, which it does not behind a pooler.
    private let countsConnections: Bool

    init(program: String, beside fleet: Fleet, on servers: Servers, directory: String) throws {
        self.port = try ReservedPort()
        self.fleet = fleet
        self.database = servers.database
        self.countsConnections = servers.pooler == nil
        let alerts = try Logs(directory: directory).makeAlertCommand()
        let command = [program, "serve", "--listen", "127.0.0.1:\(self.port.number)", "--alerts-command", alerts]
        // The replicas install and migrate the tables.
        let environment = servers.environment(of: "serve", installs: false)
        // The judge counts connections by the name of their process.
        self.jobsCommand = servers.environment(of: "jobs", installs: false) + [program, "jobs", "--format", "json"]
        self.jobsFile = "\(directory)/jobs.json"
        self.server = try ChildProcess("/usr/bin/env", arguments: environment + command, log: "\(directory)/serve.log")
    }

    /// Records verdicts and connections until it is cancelled.
    func run() async {
        await withDiscardingTaskGroup { group in
            for look in [self.recordVerdict, self.recordConnections] {
                group.addTask { while (try? await Task.sleep(for: .seconds(1))) != nil { await look() } }
            }
        }
    }

    /// Records what `holdfast jobs` says is open.
    func recordOpenTimes() async throws {
        let askedAt = History.now
        let command = try ChildProcess("/usr/bin/env", arguments: self.jobsCommand, log: self.jobsFile)
        while !command.hasExited { try await Task.sleep(for: .milliseconds(50)) }
        // Notes on standard error come before the answer.
        let answer = try String(contentsOfFile: self.jobsFile, encoding: .utf8).split(separator: "\n").last ?? ""
        for job in try Self.decoder.decode([ListedJob].self, from: Data(answer.utf8)) {
            let listed = Set(job.openTimes.map(\.time.timeIntervalSince1970))
            self.fleet.history.withLock { $0.openTimes[job.name] = (askedAt, listed, job.unlistedOpenTimes) }
        }
    }

    @Sendable private func recordVerdict() async {
        let answer = await HTTPAnswer.to(get: "/health", port: self.port.number)
        let health = answer.flatMap { try? Self.decoder.decode(Health.self, from: $0.body) }
        var verdict = History.Verdict(time: History.now, status: health?.status ?? "missing")
        verdict.problems = health?.problems.map(\.summary) ?? [answer?.text ?? self.server.report]
        for job in health?.jobs?.rows ?? [] where ["running", "interrupted"].contains(job.lastRun?.outcome) {
            verdict.runsInProgress[job.name] = job.lastRun?.time?.timeIntervalSince1970
        }
        self.fleet.history.withLock { $0.verdicts.append(verdict) }
    }

    @Sendable private func recordConnections() async {
        guard self.countsConnections else { return }
        let sessions = "pg_stat_activity WHERE usename = 'app' GROUP BY application_name"
        let columns = "count(*), bool_or(query = '' OR query ~ 'transaction_read_only'), application_name"
        // During a fault there is nothing to count.
        for row in (try? await self.database.rows(columns, from: sessions)) ?? [] {
            let connections = History.Connections(
                process: row.dropFirst(2).joined(separator: " "),
                count: Int(row[0]) ?? 0,
                time: History.now,
                includesCheck: row[1] == "t"
            )
            self.fleet.history.withLock { $0.connections.append(connections) }
        }
    }
}
