// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastPrometheus
import HoldfastServer
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Gauges of a store")
struct StoreGaugeTests {
    private let metrics = PrometheusMetrics()

    private func gauge(_ name: String) -> Double? {
        let line = self.metrics.text().split(separator: "\n").first { $0.hasPrefix("\(name){") }
        return line?.split(separator: " ").last.flatMap { Double($0) }
    }

    @Test("the figures of a store that cannot be read are removed, and return with it")
    func outage() async throws {
        let store = FaultyStore(MemoryStore(), plan: .none, seed: 1)
        try await withLockService(store: store) { locks in
            let dashboard = LockDashboard(locks: locks, interval: .zero)
            for isDown in [false, true, false] {
                store.setDown(isDown)
                try await eventually("the state of the store does not change") {
                    try? await dashboard.recordMetrics(store: "memory", factory: self.metrics)
                    return self.gauge(LockNames.storeUp) == (isDown ? 0 : 1)
                }
                #expect(self.gauge(LockNames.holders) == (isDown ? nil : 0))
                #expect(self.gauge(LockNames.surveyAgeSeconds) != nil)
            }
        }
    }

    @Test("a job is late by its record, though no process has its schedule any more")
    func lateJob() async throws {
        let clock = ManualClock()
        let locks = try LockService(store: MemoryStore(clock: clock), clock: clock)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await locks.run() }
            let schedule = Task { try await locks.runScheduled("nightly", every: .cron("0 3 * * *")) { _ in } }
            try await eventually { try await !locks.jobs().isEmpty }
            schedule.cancel()
            try await schedule.value
            clock.advance(by: .seconds(4 * 3600))
            let monitor = StoreMonitor(of: LockDashboard(locks: locks), store: "memory", factory: self.metrics)
            group.addTask { await monitor.run { _ in } }
            try await eventually {
                await monitor.record()
                return self.gauge(LockNames.jobLateSeconds)?.rounded() == 5400
            }
            #expect(self.gauge(LockNames.jobRunning) == 0 && self.gauge(LockNames.jobDue) == 1_893_466_800)
            group.cancelAll()
        }
    }

    @Test("a holder blocks only while others wait, and a check of the store is no holder")
    func blocker() async throws {
        let store = MemoryStore()
        try await withLockService(store: store) { locks in
            let dashboard = LockDashboard(locks: locks, interval: .zero)
            let check = try await locks.acquire("holdfast/health")
            let lease = try await locks.acquire("nightly")
            try await dashboard.recordMetrics(store: "memory", factory: self.metrics)
            #expect(self.gauge(LockNames.holders) == 1 && self.gauge(LockNames.oldestBlockerSeconds) == 0)

            let owner = OwnerID(process: locks.identity, serial: .max)
            var random = SystemRandomNumberGenerator()
            let id = RequestID(using: &random)
            _ = try await store.acquire(LockRequest(id: id, resource: "nightly", owner: owner, lease: .seconds(60)))
            try await eventually("nobody blocks") {
                try await dashboard.recordMetrics(store: "memory", factory: self.metrics)
                return self.gauge(LockNames.oldestBlockerSeconds) ?? 0 > 0
            }
            await lease.release()
            await check.release()
        }
    }
}
#endif
