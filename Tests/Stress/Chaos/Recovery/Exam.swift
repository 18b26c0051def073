// SPDX-License-Identifier: Apache-2.0

import Holdfast

/// One short exam of a process, the candidate, together with another process, its partner.
struct Exam: Sendable {
    /// A part of the exam. What passes between the two processes is tried in both directions.
    enum Question: String, Sendable, CaseIterable {
        case modes, writer, deadlock, job, load, removal, commit, health
        case handOver = "hand-over"
        case oldEntry = "old entry"
    }

    /// The product that the running service has read before the change.
    static let oldProduct = 0

    /// The numbers of the candidate and its partner in a ``Scenario``.
    private static let candidate = 0
    private static let partner = 2
    private static let directions = [(from: candidate, to: partner), (from: partner, to: candidate)]
    /// How long a hand-over by notification may take. Without a notification, a waiter asks after seconds.
    private static let handOverLimit = Duration.milliseconds(700)
    /// How long a removal or a commit may take to reach a process.
    private static let deliveryLimit = Duration.seconds(3)
    /// Gives each attempt its own names and products.
    private static let attempts = SharedCount()

    let candidate: Int
    let partner: Int
    let client: CallClient
    let products: ProductTable
    /// The modes that the store has.
    let modes: [LockMode]

    /// Asks all questions at the same time, and returns why the candidate has failed some.
    func failures() async -> [Question: String] {
        await withTaskGroup(of: (Question, String?).self) { group in
            for question in Question.allCases {
                group.addTask {
                    let failure = await self.failure(of: question)
                    return (question, failure)
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    private func failure(of question: Question) async -> String? {
        let scenario = Scenario(
            name: question.rawValue,
            prefix: "\(Order.usualPrefix)\(Self.attempts.increment())/",
            client: self.client,
            findings: Findings(),
            processes: [self.candidate, self.candidate, self.partner, self.partner]
        )
        await scenario.recordingErrors { try await self.ask(question, in: scenario) }
        return scenario.findings.firstMessage
    }

    private func ask(_ question: Question, in scenario: Scenario) async throws {
        switch question {
        case .modes: for mode in self.modes { try await self.exclude(with: mode, in: scenario) }
        case .writer: try await StarvationCheck.writerBehindReaders.run(in: scenario)
        case .deadlock: try await DeadlockCheck.plain.run(in: scenario)
        case .job: try await scenario.call(.awaitRunOfJob, in: Self.candidate)
        case .health: try await scenario.call(.checkHealth, in: Self.candidate)
        case .handOver: for way in Self.directions { try await self.handOver(from: way.from, to: way.to, in: scenario) }
        case .load: for way in Self.directions { try await self.shareLoad(from: way.from, to: way.to, in: scenario) }
        case .removal: for way in Self.directions { try await self.remove(from: way.from, to: way.to, in: scenario) }
        case .commit: try await self.followCommit(in: scenario)
        case .oldEntry:
            let version = try await self.products.version(of: Self.oldProduct)
            try await scenario.call(.read(.followed, id: Self.oldProduct, expecting: version), in: Self.candidate)
        }
    }

    // MARK: - Locks

    /// The candidate holds a lock, which keeps its partner out.
    private func exclude(with mode: LockMode, in scenario: Scenario) async throws {
        let name = "\(mode.kind)"
        let held = try await scenario.acquire(name, mode: mode, in: Self.candidate, waitLimit: Scenario.waitLimit)
        if mode == .update { try await scenario.upgrade(held, under: held) }
        do {
            let rival = mode.isPermit ? mode : .exclusive
            let second = try await scenario.acquire(name, mode: rival, in: Self.partner, waitLimit: .milliseconds(300))
            scenario.record("two processes hold a lock (\(name))", against: .keepsLocks)
            await scenario.release(second)
        } catch let error as CallError where error.hasCode(.timeout) {
            // The lock is busy, as it should be.
        }
        await scenario.release(held)
    }

    private func handOver(from holder: Int, to waiter: Int, in scenario: Scenario) async throws {
        let held = try await scenario.acquire("from-\(holder)", in: holder, waitLimit: Scenario.waitLimit)
        async let waiting = scenario.acquire("from-\(holder)", in: waiter, waitLimit: Scenario.waitLimit)
        try await Task.sleep(for: .seconds(1))
        let releasedAt = ContinuousClock.now
        await scenario.release(held)
        let next = try await waiting
        let delay = ContinuousClock.now - releasedAt
        await scenario.release(next)
        guard delay < Self.handOverLimit else { throw Failure("a hand-over took \(delay.inTenths)") }
    }

    // MARK: - Caches

    private func shareLoad(from loader: Int, to reader: Int, in scenario: Scenario) async throws {
        let id = try await self.newProduct()
        try await scenario.call(.read(.aside, id: id, expecting: 1), in: loader)
        try await scenario.call(.readWithoutLoading(id: id), in: reader)
    }

    private func remove(from writer: Int, to reader: Int, in scenario: Scenario) async throws {
        let id = try await self.newProduct()
        try await scenario.call(.read(.aside, id: id, expecting: 1), in: reader)
        try await self.products.set(id, to: 2)
        try await scenario.call(.remove(id: id), in: writer)
        try await self.awaitVersion(2, of: id, in: .aside, reader: reader, scenario: scenario)
    }

    private func followCommit(in scenario: Scenario) async throws {
        let id = try await self.newProduct()
        let readers = [Self.candidate, Self.partner]
        for reader in readers {
            try await self.awaitVersion(1, of: id, in: .followed, reader: reader, scenario: scenario)
        }
        try await self.products.set(id, to: 2)
        for reader in readers {
            try await self.awaitVersion(2, of: id, in: .followed, reader: reader, scenario: scenario)
        }
    }

    private func newProduct() async throws -> Int {
        let id = Self.attempts.increment()
        try await self.products.set(id, to: 1)
        return id
    }

    private func awaitVersion(_ version: Int, of id: Int, in cache: ServiceCall.Cache, reader: Int, scenario: Scenario)
        async throws
    {
        let read = ServiceCall.read(cache, id: id, expecting: version)
        try await wait(atMost: Self.deliveryLimit) {
            try await scenario.call(read, in: reader)
            return true
        }
        try await scenario.call(read, in: reader)
    }
}
