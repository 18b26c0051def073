// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Sends the commands of many tasks as one statement, one statement at a time.
///
/// Commands join a statement until it has its connection, so a caller seldom waits for the pool twice.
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

    private typealias Statements = GroupCommit<Int, Job, Outcome>

    private struct Job {
        let commands: [String]
        let goesFirst: Bool

        var bytes: Int { self.commands.reduce(0) { $0 + $1.utf8.count } }
    }

    /// The jobs of one statement, with their callers; the one that sends has none.
    private struct Statement {
        var members: [(job: Job, follower: Statements.Follower?)]
        var commands: Int
        var bytes: Int
    }

    /// All statements share one lane.
    private static let lane = 0
    /// The bytes from which no further caller joins a statement.
    private static let mostBytes = 1 << 20
    private static let mostYields = 4

    private let pool: PostgresPool?
    private let priority: PostgresPriority
    private let mergesEqualCommands: Bool
    private let gathers: Bool
    private let run: Run
    private let statements = Statements()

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
        let job = Job(commands: commands, goesFirst: goesFirst)
        if let outcome = await self.statements.join(Self.lane, with: job) { return try outcome.get() }
        var statement = Statement(members: [(job, nil)], commands: commands.count, bytes: job.bytes)
        self.fill(&statement)
        // The tasks that are ready to run may add their commands, for as long as some do.
        for _ in 0..<(self.gathers ? Self.mostYields : 0) {
            await Task.yield()
            guard self.fill(&statement) else { break }
        }
        var turn: PostgresTurn?
        if let pool = self.pool { turn = await PostgresTurn(in: pool, priority: self.priority) }
        self.fill(&statement)
        return try await self.lead(statement, in: turn).get()
    }

    /// Moves waiting jobs to a statement until that is full, and returns whether there were any.
    @discardableResult
    private func fill(_ statement: inout Statement) -> Bool {
        let followers = self.statements.takeFollowers(of: Self.lane) { job in
            guard statement.commands < self.mostCommands, statement.bytes < Self.mostBytes else { return false }
            statement.commands += job.commands.count
            statement.bytes += job.bytes
            return true
        }
        statement.members += followers.map { ($0.job, $0) }
        return !followers.isEmpty
    }

    private func lead(_ statement: Statement, in turn: PostgresTurn?) async -> Outcome {
        let members = statement.members.filter(\.job.goesFirst) + statement.members.filter { !$0.job.goesFirst }
        let commands = members.flatMap(\.job.commands)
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
        if case .failure(let failure) = outcome, failure.endsSession {
            self.statements.fail(Self.lane, with: outcome)
        } else {
            self.statements.passOn(Self.lane)
        }
        var own = outcome
        var start = 0
        for (job, follower) in members {
            let part = outcome.map { Array($0[start..<start + job.commands.count]) }
            start += job.commands.count
            if let follower { follower.finish(with: part) } else { own = part }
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
}
