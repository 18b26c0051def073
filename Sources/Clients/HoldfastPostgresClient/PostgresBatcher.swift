// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Sends the commands of many tasks as one statement, one statement at a time.
///
/// A caller that finds no statement in flight sends its commands at once. Others queue, and the first of them then
/// sends for all. No task of its own is needed, and no command waits for a timer. Commands join a statement until it has
/// its connection, so a caller seldom waits for the pool twice.
package final class PostgresBatcher: Sendable {
    /// The commands of one statement.
    package struct Batch: Sendable {
        /// The commands, one on each line.
        package let lines: String
        package let count: Int
        /// The connection for the statement; `nil` if the batcher has no pool.
        package let turn: PostgresTurn?

        init(_ commands: [String], turn: PostgresTurn?) {
            self.lines = commands.joined(separator: "\n")
            self.count = commands.count
            self.turn = turn
        }
    }

    /// Runs commands, and returns at least a row for each.
    package typealias Run = @Sendable (Batch) async throws(PostgresFailure) -> [String]
    private typealias Outcome = Result<[String], PostgresFailure>

    private enum Role {
        case ended(Outcome)
        /// The caller has to send its commands, with those of these others.
        case leads([Job])
    }

    private struct Job {
        let commands: [String]
        let goesFirst: Bool
        /// `nil` for the caller that sends.
        var caller: CheckedContinuation<Role, Never>?

        var bytes: Int { self.commands.reduce(0) { $0 + $1.utf8.count } }
    }

    private struct State {
        var isSending = false
        var queue: ArraySlice<Job> = []

        /// Moves waiting jobs to a statement until that is full.
        mutating func fill(_ jobs: inout [Job], upTo mostCommands: Int) {
            var commands = jobs.reduce(0) { $0 + $1.commands.count }
            var bytes = jobs.reduce(0) { $0 + $1.bytes }
            while commands < mostCommands, bytes < mostBytes, let job = self.queue.popFirst() {
                jobs.append(job)
                commands += job.commands.count
                bytes += job.bytes
            }
            if self.queue.isEmpty { self.queue = [] }
        }
    }

    /// The bytes from which no further caller joins a statement.
    private static let mostBytes = 1 << 20
    private static let mostYields = 4

    private let pool: PostgresPool?
    private let priority: PostgresPriority
    private let mergesEqualCommands: Bool
    private let gathers: Bool
    private let run: Run
    private let state = Mutex(State())

    /// The commands from which no further caller joins a statement.
    ///
    /// A statement of locks keeps their rows until its flush. Caches need more commands, or a crowd outruns a slow server.
    private var mostCommands: Int { self.priority == .cache ? 512 : 128 }

    /// Creates a batcher.
    ///
    /// - Parameters:
    ///   - pool: Gives each batch its connection.
    ///   - priority: The rank in the wait for that connection.
    ///   - gathers: Whether a caller yields before it sends, which makes statements fewer on a busy machine.
    ///   - mergesEqualCommands: Whether equal commands of one statement are sent once, and get the same row.
    ///   - run: Runs a statement.
    package init(
        in pool: PostgresPool? = nil,
        priority: PostgresPriority = .cache,
        gathers: Bool = false,
        mergesEqualCommands: Bool = false,
        _ run: @escaping Run
    ) {
        self.pool = pool
        self.priority = priority
        self.gathers = gathers
        self.mergesEqualCommands = mergesEqualCommands
        self.run = run
    }

    /// Sends commands, which must not contain line ends or NUL, and returns a row for each.
    ///
    /// With `goesFirst`, they come before the others of their statement.
    package func send(_ commands: [String], goesFirst: Bool = false) async throws(PostgresFailure) -> [String] {
        let role = await withCheckedContinuation { (caller: CheckedContinuation<Role, Never>) in
            let leads = self.state.withLock { state in
                defer { state.isSending = true }
                if state.isSending { state.queue.append(Job(commands: commands, goesFirst: goesFirst, caller: caller)) }
                return !state.isSending
            }
            if leads { caller.resume(returning: .leads([])) }
        }
        switch role {
        case .ended(let outcome): return try outcome.get()
        case .leads(let others):
            var jobs = [Job(commands: commands, goesFirst: goesFirst)] + others
            if self.gathers { await self.gather(into: &jobs) }
            var turn: PostgresTurn?
            if let pool = self.pool { turn = await PostgresTurn(in: pool, priority: self.priority) }
            self.state.withLock { $0.fill(&jobs, upTo: self.mostCommands) }
            return try await self.lead(jobs, in: turn).get()
        }
    }

    /// Lets the tasks that are ready to run add their commands, for as long as some do.
    private func gather(into jobs: inout [Job]) async {
        for _ in 0..<Self.mostYields {
            let count = jobs.count
            await Task.yield()
            self.state.withLock { $0.fill(&jobs, upTo: self.mostCommands) }
            guard jobs.count > count else { return }
        }
    }

    private func lead(_ jobs: [Job], in turn: PostgresTurn?) async -> Outcome {
        let jobs = jobs.filter(\.goesFirst) + jobs.filter { !$0.goesFirst }
        let commands = jobs.flatMap(\.commands)
        var outcome: Outcome
        do throws(PostgresFailure) {
            let rows =
                try await self.mergesEqualCommands
                ? self.runMerged(commands, in: turn) : self.run(each: commands, in: turn)
            outcome = .success(rows)
        } catch {
            outcome = .failure(error)
        }
        // A batch that has needed no statement does not fail with its connection.
        try? turn?.end()
        self.passOn(after: outcome)
        var (own, start) = (outcome, 0)
        for job in jobs {
            let part = outcome.map { Array($0[start..<start + job.commands.count]) }
            start += job.commands.count
            if let caller = job.caller { caller.resume(returning: .ended(part)) } else { own = part }
        }
        return own
    }

    private func run(each commands: [String], in turn: PostgresTurn?) async throws(PostgresFailure) -> [String] {
        let rows = try await self.run(Batch(commands, turn: turn))
        guard rows.count >= commands.count else { throw PostgresFailure("a reply is incomplete", state: "XX000") }
        NetworkMeter.postgres.answered(commands: commands.count)
        return rows
    }

    private func runMerged(_ commands: [String], in turn: PostgresTurn?) async throws(PostgresFailure) -> [String] {
        var distinct: [String] = []
        var places: [String: Int] = [:]
        let indices = commands.map { command in
            if let place = places[command] { return place }
            places[command] = distinct.count
            distinct.append(command)
            return distinct.count - 1
        }
        let rows = try await self.run(each: distinct, in: turn)
        return indices.map { rows[$0] }
    }

    /// Lets the next caller send.
    ///
    /// In an outage all that wait fail too, so that none waits for several timeouts.
    private func passOn(after outcome: Outcome) {
        let isOutage = if case .failure(let failure) = outcome { failure.endsSession } else { false }
        let next = self.state.withLock { state in
            var jobs = isOutage ? Array(exchange(&state.queue, with: [])) : []
            state.fill(&jobs, upTo: self.mostCommands)
            state.isSending = !jobs.isEmpty && !isOutage
            return jobs
        }
        if isOutage {
            for job in next { job.caller?.resume(returning: .ended(outcome)) }
        } else {
            next.first?.caller?.resume(returning: .leads(Array(next.dropFirst())))
        }
    }
}
