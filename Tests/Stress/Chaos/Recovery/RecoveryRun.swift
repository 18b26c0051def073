// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport

/// A run that changes the world under a running service, and then examines that service beside a new one.
struct RecoveryRun {
    /// How a process has done in its last exam.
    private struct Result {
        let failures: [Exam.Question: String]
        /// The time from the end of the change to the start of that exam.
        let delay: Duration

        var cell: String {
            guard !self.failures.isEmpty else { return "passes after \(self.delay.inTenths)" }
            return "**fails**: "
                + Exam.Question.allCases.filter(self.failures.keys.contains).map(\.rawValue).joined(separator: ", ")
        }
    }

    /// The numbers of the processes.
    private enum Process: Int {
        case running, earlierPartner, new, partner
    }

    private let world: any World
    private let order: Order
    private let client: CallClient
    private let products: ProductTable
    private let capabilities: StoreCapabilities

    /// Makes one run for each chosen change of each chosen store.
    static func table(for settings: Settings) async throws -> Table {
        var rows: [[String]] = []
        var hasViolations = false
        for store in settings.stores {
            for change in store.worldChanges where settings.changes.contains(change) {
                note("\(store.rawValue): recovery from the change \(change.rawValue)")
                let results = try await self.results(of: change, on: store, seed: settings.seed)
                for (rule, result) in [("NEW", results.new), ("RECOVER", results.running)] {
                    for (question, reason) in result.failures { note("\(rule): \(question.rawValue): \(reason)") }
                }
                if !results.new.failures.isEmpty || !results.running.failures.isEmpty {
                    note("to repeat: make chaos ONLY=\(store.rawValue) CHANGE=\(change.rawValue)")
                    hasViolations = true
                }
                rows.append([store.rawValue, change.rawValue, results.new.cell, results.running.cell])
            }
        }
        guard !rows.isEmpty else { throw Failure("none of these stores has such a CHANGE") }
        let titles = ["store", "change", "a new process", "the running process"]
        return Table(titles: titles, rows: rows, hasViolations: hasViolations, settings: settings, subject: "recovery")
    }

    private static func results(of change: WorldChange, on store: StoreKind, seed: UInt64) async throws
        -> (new: Result, running: Result)
    {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-chaos-")
        defer { TemporaryDirectory.remove(directory) }
        let world = try await store.world(for: change, in: directory)
        let source = world.database == nil ? try await PostgresServer() : nil
        defer { withExtendedLifetime(source) {} }
        let database = world.database ?? source?.url(timeout: "2s") ?? ""
        return try await RecoveryRun(world, database: database, in: directory, seed: seed).results()
    }

    private init(_ world: any World, database: String, in directory: String, seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        var order = Order(
            workloads: [.recovery],
            prefix: Order.usualPrefix,
            directory: directory,
            changingUntil: .now,
            using: &generator
        )
        order.url = world.url
        order.cachesURL = world.cachesURL
        order.database = database
        self.world = world
        self.order = order
        self.client = try CallClient(directory: directory)
        self.products = ProductTable(url: database)
        self.capabilities = try StoreKind.connect(to: world.url.replacing("file:", with: "sqlite:")).capabilities
    }

    /// A lease and a half.
    private var bound: Duration {
        (self.capabilities.longestSessionLease ?? LockServiceConfiguration().lease) * 3 / 2
    }

    private func results() async throws -> (new: Result, running: Result) {
        let client = self.client
        async let _: Void = client.receiveReplies()
        try await self.products.create()
        let running = try self.start(.running)
        defer { running.kill() }
        try await self.prepare()
        try await self.world.change()

        let settledAt = ContinuousClock.now
        let others = [try self.start(.new), try self.start(.partner)]
        defer { for other in others { other.kill() } }
        let bound = self.bound
        let examOfNew = self.exam(of: .new, with: .partner)
        async let new = Self.result(of: examOfNew, since: settledAt, within: bound)
        let old = try await Self.result(of: self.exam(of: .running, with: .partner), since: settledAt, within: bound)
        return (try await new, old)
    }

    /// Lets the running service use all its parts, before and after the backup.
    private func prepare() async throws {
        let partner = try self.start(.earlierPartner)
        defer { partner.kill() }
        let exam = self.exam(of: .running, with: .earlierPartner)
        for version in 1...2 {
            try await self.products.set(Exam.oldProduct, to: version)
            let result = try await Self.result(of: exam, since: .now, within: self.bound)
            guard result.failures.isEmpty else { throw Failure("the exam fails before the change: \(result.failures)") }
            if version == 1 { try await self.world.backUp() }
        }
    }

    /// Repeats an exam until the candidate passes; a last exam begins at the bound, however long the others take.
    private static func result(of exam: Exam, since start: ContinuousClock.Instant, within bound: Duration) async throws
        -> Result
    {
        try await withThrowingTaskGroup(of: Result?.self) { group in
            group.addTask {
                try await Task.sleep(until: start + bound)
                return Result(failures: await exam.failures(), delay: bound)
            }
            group.addTask {
                while .now < start + bound {
                    let delay = ContinuousClock.now - start
                    if await exam.failures().isEmpty, !Task.isCancelled { return Result(failures: [:], delay: delay) }
                    try await Task.sleep(for: .milliseconds(500))
                }
                return nil
            }
            defer { group.cancelAll() }
            for try await case let result? in group { return result }
            throw CancellationError()
        }
    }

    private func exam(of candidate: Process, with partner: Process) -> Exam {
        let modes: [LockMode] = [.exclusive, .shared, .update, .permit(of: 1)]
        return Exam(
            candidate: candidate.rawValue,
            partner: partner.rawValue,
            client: self.client,
            products: self.products,
            modes: modes.filter { self.capabilities.modes.contains($0.kind) }
        )
    }

    private func start(_ process: Process) throws -> ChildProcess {
        var order = self.order
        order.name = "\(process)"
        order.shared.process = process.rawValue
        return try order.startWorker(with: self.world.environment)
    }
}
