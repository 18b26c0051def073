// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import Holdfast

/// One run of a ``LockProgram`` in virtual time, with its tasks spread over some services.
struct ProgramRun: Sendable {
    /// No head start of a priority is a multiple of it, so no two requests have the same rank.
    private static let turn: Duration = .milliseconds(337)
    /// Longer than any waiter needs to notice an outage and give up.
    private static let outage: Duration = .seconds(17)
    private static let round = Self.turn * 96

    private let bench: Bench
    private let services: [LockService]
    private let start: ContinuousClock.Instant
    private let log: Collector<String>

    /// Returns how each call has ended, and in which turn.
    static func results(of program: LockProgram, services count: Int, keepsOrder: Bool = true, seed: UInt64) throws
        -> Set<String>
    {
        let log = Collector<String>()
        try Bench.run(seed: seed, for: .seconds(10_000)) { bench in
            bench.store.script.withLock { $0.keepsOrder = keepsOrder }
            var settings = LockServiceConfiguration()
            settings.lease = .seconds(600)
            settings.claimTimeout = .seconds(5)
            let services = try (0..<count).map { _ in try bench.neighbour(settings).locks }
            let run = ProgramRun(bench: bench, services: services, start: bench.clock.now + .seconds(1), log: log)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for service in services { group.addTask { try await service.run() } }
                group.addTask { try await run.cause(program.faults) }
                try await run.run(program.steps, holding: [:])
                for service in services {
                    let state = service.engine.state.withLock { $0 }
                    #expect(LockProgram.names.filter(state.localQueue.isContended) == [])
                    #expect(state.keptGrants.isEmpty && state.watches.isEmpty && state.waiting.isEmpty)
                }
                group.cancelAll()
            }
        }
        return Set(log.values)
    }

    private func cause(_ faults: [LockProgram.Fault?]) async throws {
        for fault in faults {
            try await self.awaitTurn(LockProgram.turns)
            switch fault {
            case .forcedRelease(let name): _ = try await self.bench.store.forceRelease(name)
            case .outage:
                self.bench.store.cutOff()
                try await self.bench.sleep(Self.outage)
                self.bench.store.join()
            case nil: break
            }
        }
    }

    private func run(_ steps: [LockProgram.Step], holding outer: [Resource: LockService]) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for step in steps { group.addTask { try await self.run(step, holding: outer) } }
        }
    }

    /// Runs a task that, like one that hangs, ignores the loss of its lock.
    private func run(_ step: LockProgram.Step, holding outer: [Resource: LockService]) async throws {
        // Only the service of a lock can re-enter it.
        let locks = outer[step.name] ?? self.services[step.turn % self.services.count]
        try await self.awaitTurn(step.turn)
        guard let lease = await self.record(step, { try await self.acquire(step, from: locks) }) else { return }
        for mode in step.conversions {
            try await self.awaitTurn(step.turn)
            _ = await self.record(step) {
                try await mode == .exclusive ? lease.upgrade() : lease.downgrade(to: mode)
                return lease
            }
        }
        try await OwnerContext.$current.withValue(.entering([lease], with: GuardedWork())) {
            try await self.run(step.children, holding: outer.merging([step.name: locks]) { $1 })
        }
        try await self.awaitTurn(step.turn)
        await lease.release()
    }

    private func acquire(_ step: LockProgram.Step, from locks: LockService) async throws -> Lease? {
        let options = LockOptions(priority: step.priority)
        switch step.patience {
        case .unlimited: return try await locks.acquire(step.name, mode: step.mode, options: options)
        case .none: return try await locks.tryAcquire(step.name, mode: step.mode, options: options)
        case .limited(let rounds):
            let limited = LockOptions(waitLimit: Self.round * rounds, priority: step.priority)
            return try await locks.acquire(step.name, mode: step.mode, options: limited)
        case .cancelled(let rounds):
            let request = self.bench.start { try await locks.acquire(step.name, mode: step.mode, options: options) }
            let timer = self.bench.start {
                try await self.bench.sleep(Self.round * rounds)
                request.cancel()
            }
            defer { timer.cancel() }
            return try await request.value
        }
    }

    private func record(_ step: LockProgram.Step, _ call: () async throws -> Lease?) async -> Lease? {
        var lease: Lease?
        var result: String
        do {
            lease = try await call()
            result = lease.map { "holds \($0.mode)" } ?? "busy"
        } catch {
            result = (error as? LockError).map { "\($0.code)" } ?? "cancelled"
        }
        let elapsed = self.start.duration(to: self.bench.clock.now).nanoseconds
        let (round, rest) = elapsed.quotientAndRemainder(dividingBy: Self.round.nanoseconds)
        let turn = min(Int(rest / Self.turn.nanoseconds), LockProgram.turns)
        self.log.append("round \(round), turn \(turn): task \(step.turn), \(step.name) as \(step.mode): \(result)")
        return lease
    }

    private func awaitTurn(_ turn: Int) async throws {
        var next = self.start + Self.turn * turn
        while next <= self.bench.clock.now { next += Self.round }
        try await self.bench.clock.sleep(until: next)
    }
}
