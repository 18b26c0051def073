// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient
import Synchronization

/// Performs one order on a lock of its own, and judges it.
final class FenceRun {
    struct Session {
        let connection: LibpqSession
        let pid: String
    }

    struct Sessions {
        /// Holds the advisory locks of the pauses.
        let control: Session
        let store: Session
        let users: [Session]

        init(on server: PostgresServer) async throws {
            var all: [Session] = []
            for _ in 0..<4 {
                let connection = try await server.session(as: PostgresServer.role)
                all.append(
                    Session(connection: connection, pid: try await connection.send("SELECT pg_backend_pid()")[0])
                )
            }
            self.control = all[0]
            self.store = all[1]
            self.users = Array(all[2...])
        }

        func close() { for session in [self.control, self.store] + self.users { session.connection.close() } }
    }

    /// Statements that may be waiting for a lock.
    private final class Call: Sendable {
        private final class Flag: Sendable { let isSet = Atomic(false) }

        let task: Task<[String], any Error>
        private let end = Flag()

        init(_ statements: String, on session: Session) {
            self.task = Task { [end = self.end] in
                defer { end.isSet.store(true, ordering: .releasing) }
                return try await session.connection.send(statements)
            }
        }

        var hasEnded: Bool { self.end.isSet.load(ordering: .acquiring) }
    }

    private static let lease = "600000000"

    /// The transactions whose check has passed.
    private(set) var passed: [Int] = []
    private(set) var violation: String?
    /// The transaction that completes its work with its check; `nil` for the SQL of 0.3.0, which can only check.
    var completer: Int?

    private let scenario: FenceScenario
    private let schema: String
    private let sessions: Sessions
    private let name = Hex.text(of: UInt64.random(in: 0 ... .max))
    private let holder = Hex.text(of: .random(in: 0 ... .max), 1)
    private let successor = Hex.text(of: .random(in: 0 ... .max), 2)
    private var token = ""
    private var pausedStep: Call?
    private var checks: [Int: Call] = [:]
    /// The transactions whose checks wait for the paused step, and those of them that are due to end.
    private var blocked: [Int] = []
    private var overdue: [Int] = []
    private var open: Set<Int> = []
    /// Whether no step but a renewal has begun, so that each check must pass.
    private var isUntouched = true
    private var isGrantOver = false
    private var hasSuccessor = false

    init(of scenario: FenceScenario, in schema: String, on sessions: Sessions) {
        self.scenario = scenario
        self.schema = schema
        self.sessions = sessions
    }

    /// Returns how many writes the paused step has without fences.
    func countWrites() async throws -> Int {
        try await self.setUp()
        for command in self.scenario.steps[..<self.scenario.paused] { try await self.send(command) }
        let step = self.statement(for: self.scenario.steps[self.scenario.paused])
        let rows = try await self.sessions.store.connection.send(
            "SET LOCAL orders.pause = 1000; \(step); SELECT 1000 - current_setting('orders.pause')::integer"
        )
        return Int(rows[0]) ?? 0
    }

    func perform(_ order: FenceOrder) async throws {
        try await self.setUp()
        for move in order.moves {
            switch move {
            case .step(let index):
                self.isUntouched = self.isUntouched && self.scenario.steps[index] == .renew
                try await self.send(self.scenario.steps[index])
                try await self.finishStep(index)
            case .pause:
                self.isUntouched = self.isUntouched && self.scenario.steps[self.scenario.paused] == .renew
                try await self.pause(at: order.pause)
            case .resume:
                try await self.resume()
                for number in self.overdue { try await self.end(number, with: order.endings[number]) }
                try await self.finishStep(self.scenario.paused)
            case .begin(let number): try await self.begin(number, at: order.levels[number])
            case .check(let number): try await self.check(number)
            case .end(let number) where self.blocked.contains(number): self.overdue.append(number)
            case .end(let number): try await self.end(number, with: order.endings[number])
            }
        }
        if !self.hasSuccessor { self.report("the successor never gets the lock") }
    }

    private func report(_ violation: String) { self.violation = self.violation ?? violation }

    // MARK: - The store

    private func setUp() async throws {
        // No command sweeps on its own.
        _ = try await self.sessions.store.connection.send(
            "UPDATE \(self.schema).lock_state SET sweep_at = now() + '59 s'"
        )
        for command in self.scenario.setup { try await self.send(command) }
    }

    private func statement(for command: FenceScenario.Command) -> String {
        func acquire(_ id: String, _ mode: String) -> [String] {
            ["acquire", self.name, id, mode, Self.lease, "t", Self.lease, Self.lease, "0", "0", "f", "", id, "owner"]
        }
        func upgrade(_ id: String) -> [String] { ["convert", self.name, id, "exclusive", "t", ""] }
        let fields: [String]
        switch command {
        case .hold(let mode): fields = acquire(self.holder, mode)
        case .renew: fields = ["renew", self.name, self.holder, Self.lease]
        case .expire: fields = ["renew", self.name, self.holder, "1"]
        case .release: fields = ["release", self.name, self.holder]
        case .force: fields = ["force", self.name]
        case .upgrade: fields = upgrade(self.holder)
        case .join: fields = acquire(self.successor, "update")
        case .ask where self.scenario.setup.contains(.join): fields = upgrade(self.successor)
        case .ask: fields = acquire(self.successor, "exclusive")
        case .sweep:
            let aging = "SET due = now() - interval '1 minute', sweep_at = '-infinity' WHERE name = '\(self.name)'"
            return "UPDATE \(self.schema).lock_resources \(aging); SELECT \(self.schema).lock_sweep_v1(false)"
        }
        // A command that waits for a transaction fails after a minute.
        return "SELECT \(self.schema).lock_run_v2('me', 0, '60000', \(fields.joined(separator: "\t").sqlLiteral))"
    }

    private func send(_ command: FenceScenario.Command) async throws {
        self.note(try await self.sessions.store.connection.send(self.statement(for: command)), of: command)
    }

    private func note(_ rows: [String], of command: FenceScenario.Command) {
        let reply = (rows.first ?? "").parts(between: "\t")
        if case .hold = command { self.token = reply[1] }
        guard command == .ask, ["granted", "converted"].contains(reply[0]) else { return }
        self.hasSuccessor = true
        if !self.open.isEmpty { self.report("a later grant was returned while a checked transaction was open") }
    }

    private func finishStep(_ index: Int) async throws {
        self.isGrantOver = index == self.scenario.steps.count - 1
        try await self.askIfDue()
    }

    private func askIfDue() async throws {
        if self.isGrantOver, !self.hasSuccessor { try await self.send(.ask) }
    }

    private func pause(at write: Int) async throws {
        let step = self.statement(for: self.scenario.steps[self.scenario.paused])
        let beforeCommit = "DO $$ BEGIN PERFORM \(self.schema).pause(true); END $$"
        self.pausedStep = try await self.startPaused(
            "SET LOCAL orders.pause = \(write); \(step); \(beforeCommit)",
            on: self.sessions.store
        )
    }

    private func resume() async throws {
        try await self.unpause(self.sessions.store)
        self.note(try await self.pausedStep.take()?.task.value ?? [], of: self.scenario.steps[self.scenario.paused])
        while let number = self.blocked.popLast() { try await self.judgeCheck(number) }
    }

    // MARK: - The transactions

    private func checkStatement(of number: Int) -> String {
        guard self.completer != nil else { return "SELECT \(self.schema).check('\(self.name)', \(self.token))" }
        let command = number == self.completer ? "record\t\(self.name)/done\t\(Self.lease)\towner" : ""
        let grant = "ARRAY[encode('\(self.name)', 'hex')], '{\(self.token)}'"
        let call = "\(self.schema).lock_fence_v4('{0}', \(grant), encode('\(command)', 'hex'), '')"
        return "INSERT INTO \(self.schema).lock_no_rows SELECT WHERE \(call)"
    }

    private func begin(_ number: Int, at level: String) async throws {
        let (session, begin) = (self.sessions.users[number], "BEGIN ISOLATION LEVEL \(level)")
        if level == "READ COMMITTED" {
            let statements = "\(begin); SET LOCAL orders.pause = 1; \(self.checkStatement(of: number))"
            self.checks[number] = try await self.startPaused(statements, on: session)
        } else {
            _ = try await session.connection.send("\(begin); SELECT 1")
        }
    }

    private func check(_ number: Int) async throws {
        let session = self.sessions.users[number]
        if self.checks[number] != nil { try await self.unpause(session) }
        let call = self.checks[number] ?? Call(self.checkStatement(of: number), on: session)
        self.checks[number] = call
        if self.pausedStep != nil, try await self.waits(call, of: session, for: self.sessions.store) {
            return self.blocked.append(number)
        }
        try await self.judgeCheck(number)
    }

    private func judgeCheck(_ number: Int) async throws {
        do {
            _ = try await self.checks[number]?.task.value
        } catch let failure as PostgresFailure where ["HF001", "40001"].contains(failure.state) {
            if self.isUntouched { self.report("the check of the holder has failed") }
            return
        }
        self.passed.append(number)
        self.open.insert(number)
        if self.hasSuccessor { self.report("a check has passed after a later grant was returned") }
    }

    private func end(_ number: Int, with ending: String) async throws {
        _ = try await self.sessions.users[number].connection.send(ending)
        if self.open.remove(number) != nil { try await self.askIfDue() }
    }

    // MARK: - Pauses

    /// Sends statements, and returns when they have reached their pause or their end.
    private func startPaused(_ statements: String, on session: Session) async throws -> Call {
        _ = try await self.sessions.control.connection.send("SELECT pg_advisory_lock(\(session.pid), 0)")
        let call = Call(statements, on: session)
        _ = try await self.waits(call, of: session, for: self.sessions.control)
        return call
    }

    private func unpause(_ session: Session) async throws {
        _ = try await self.sessions.control.connection.send("SELECT pg_advisory_unlock(\(session.pid), 0)")
    }

    /// Returns whether a call waits for another session, as soon as it does or has ended.
    private func waits(_ call: Call, of session: Session, for other: Session) async throws -> Bool {
        // A second check of one row queues behind the first.
        let blockers = other.pid == self.sessions.control.pid ? "= \(other.pid)" : "<> \(self.sessions.control.pid)"
        let query = "SELECT FROM unnest(pg_blocking_pids(\(session.pid))) AS pid WHERE pid \(blockers)"
        while !call.hasEnded {
            if try await self.sessions.control.connection.send("SELECT EXISTS (\(query))") == ["t"] { return true }
        }
        return false
    }
}
