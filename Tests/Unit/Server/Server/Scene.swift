// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import Synchronization

/// A service, its clients, and an operator who looks as often as `holdfast serve` evaluates its alerts.
final class Scene: Sendable {
    /// What the operator has seen.
    struct Record: Sendable {
        var kinds: Set<HealthProblem.Kind> = []
        var alerts: [Alert] = []
    }

    let clock: ManualClock
    let locks: LockService
    let caches: CacheService
    private let tasks = Mutex<[Task<Void, any Error>]>([])

    private init(_ clock: ManualClock) throws {
        self.clock = clock
        self.locks = try LockService(store: MemoryStore(clock: clock), clock: clock)
        self.caches = try CacheService(locks: self.locks, clock: clock)
    }

    static func play(_ body: @escaping @Sendable (Scene) async throws -> Void) throws {
        try simulate { clock in
            let scene = try Scene(clock)
            scene.start { try await scene.locks.run() }
            scene.start { try await scene.caches.run() }
            try await body(scene)
            for task in scene.tasks.withLock({ $0 }).reversed() {
                task.cancel()
                _ = await task.result
            }
        }
    }

    @discardableResult
    func start(_ work: @escaping @Sendable () async throws -> Void) -> Task<Void, any Error> {
        let task = Task.simulated { try await work() }
        self.tasks.withLock { $0.append(task) }
        return task
    }

    /// Begins a call each second, whose caller may leave after a time.
    func clients(
        count: Int = 120,
        leavingAfter timeout: Duration? = nil,
        call: @escaping @Sendable (Int) async throws -> Void
    ) {
        for number in 0..<count {
            let client = self.start {
                try await self.clock.sleep(for: .seconds(number))
                try await call(number)
            }
            guard let timeout else { continue }
            self.start {
                try await self.clock.sleep(for: .seconds(number) + timeout)
                client.cancel()
            }
        }
    }

    func hold(_ lock: Resource, for duration: Duration = .seconds(1000), options: LockOptions = LockOptions())
        async throws
    {
        try await self.locks.withLock(lock, options: options) { _ in try await self.clock.sleep(for: duration) }
    }

    func cache(_ writing: CacheWriting<Int, Int>? = nil) throws -> Cache<Int, Int> {
        try self.caches.cache("orders", of: Int.self, keyedBy: Int.self) { $0.writing = writing }
    }

    /// Watches for a time, in which the store can be down at some seconds.
    func watch(seconds: Int = 120, storeIsDown: (Int) -> Bool = { _ in false }) async throws -> Record {
        var record = Record()
        var series = ProblemSeries()
        var evaluator = AlertEvaluator(rules: AlertRule.health, interval: .seconds(15))
        for second in 1...seconds {
            try await self.clock.sleep(for: .seconds(1))
            var seen = Observations()
            seen.caches = .seen(TierStatus(processes: [self.caches.reportForOperators()]))
            seen.store = storeIsDown(second) ? .failed("no answer") : .seen(())
            let verdict = HealthVerdict(seen)
            record.kinds.formUnion(verdict.problems.map(\.kind))
            guard second.isMultiple(of: 15) else { continue }
            series.update(with: verdict, at: self.clock.now)
            record.alerts += evaluator.evaluate(series.samples(namingLocks: true), at: self.clock.now, date: .now)
        }
        return record
    }
}
