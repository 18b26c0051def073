// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// A situation that the driver brings about in the workers, and judges.
protocol ProgressCheck: Sendable {
    var name: String { get }
    func run(in scenario: Scenario) async throws
}

/// What a check acts through: locks in the workers, under names of its own, and tasks whose errors are violations.
struct Scenario: Sendable {
    /// A lock that a worker holds.
    struct HeldLock: Sendable {
        let worker: Int
        let id: Int
    }

    /// The wait limit of the requests whose time a check judges.
    static let waitLimit = Duration.seconds(6)
    /// The wait limit of all other requests, which outlasts each check.
    static let backgroundLimit = Duration.seconds(30)

    let name: String
    /// The start of the names of its locks.
    let prefix: String
    let client: CallClient
    let findings: Findings
    /// The process that acts as each of the four workers.
    var processes = Array(0..<WorkerPool.size)

    // MARK: - Locks

    func acquire(
        _ lock: String,
        mode: LockMode = .exclusive,
        in worker: Int,
        under outer: HeldLock? = nil,
        waitLimit: Duration = Self.backgroundLimit
    ) async throws -> HeldLock {
        let resource = Resource(escaping: self.prefix + "\(self.name)/\(lock)".replacing(" ", with: "-"))
        let action = LockCall.Action.acquire(resource, mode: mode)
        let id = try await self.client.call(action, in: self.processes[worker], under: outer?.id, waitLimit: waitLimit)
        return HeldLock(worker: worker, id: id)
    }

    func upgrade(_ lock: HeldLock, under outer: HeldLock) async throws {
        try await self.client.call(
            .upgrade(lease: lock.id),
            in: self.processes[lock.worker],
            under: outer.id,
            waitLimit: Self.waitLimit
        )
    }

    /// Releases a lock, and records a violation if its holder has lost it.
    func release(_ lock: HeldLock) async {
        await self.recordingErrors {
            let process = self.processes[lock.worker]
            try await self.client.call(.release(lease: lock.id), in: process, under: nil, waitLimit: .zero)
        }
    }

    // MARK: - Services

    func call(_ call: ServiceCall, in worker: Int) async throws {
        try await self.client.call(.service(call), in: self.processes[worker], under: nil, waitLimit: .zero)
    }

    // MARK: - Tasks

    func record(_ message: String, against rule: Findings.Rule) {
        self.findings.record(message, against: rule, in: self.name)
    }

    func recordingErrors(_ work: () async throws -> Void) async {
        do {
            try await work()
        } catch {
            self.findings.record(error, in: self.name)
        }
    }

    /// Runs numbered tasks that start at an interval, and waits for all of them.
    func inTasks(
        _ count: Int,
        interval: Duration = .zero,
        _ work: @escaping @Sendable (_ number: Int) async throws -> Void
    ) async {
        await withDiscardingTaskGroup { group in
            for number in 0..<count {
                group.addTask {
                    await self.recordingErrors {
                        try await Task.sleep(for: interval * number)
                        try await work(number)
                    }
                }
            }
        }
    }
}

/// A number that tasks share.
final class SharedCount: Sendable {
    private let count = Atomic(0)

    var value: Int { self.count.load(ordering: .relaxed) }

    @discardableResult
    func increment() -> Int { self.count.add(1, ordering: .relaxed).newValue }

    func raise(to value: Int) { self.count.max(value, ordering: .relaxed) }
}
