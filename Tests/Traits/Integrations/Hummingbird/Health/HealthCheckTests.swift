// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastWeb
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOCore
import Synchronization
import Testing
import WebTestSupport

@Suite("HealthCheck")
struct HealthCheckTests {
    private let clock = ManualClock()
    private let store = ScriptedStore(clock: ContinuousClock())

    /// Returns a function that returns the number of locks that health checks have requested.
    private func countAcquires() -> @Sendable () -> Int {
        let count = Mutex(0)
        self.store.script.withLock {
            $0.afterAcquire = { if $0.resource == HealthCheck.resource { count.withLock { $0 += 1 } } }
        }
        return { count.withLock { $0 } }
    }

    @Test("A schedule that waits for the store is a warning")
    func jobs() async throws {
        let holdfast = HoldfastService(locks: try LockService(store: self.store), caches: try CacheService())
        try await withHoldfast(holdfast) { holdfast in
            self.store.script.withLock { $0.beforeJobWrite = { throw LockError(.storeRefused, "canary") } }
            try holdfast.schedule("nightly", every: .cron("0 3 * * *")) { _ in }
            try await eventually { !holdfast.locks.backgroundFailures.isEmpty }
            let report = await HealthCheck(holdfast).report()
            #expect(report.status == .warn && !"\(report)".contains("canary"))
        }
    }

    @Test("The store is checked once in each interval, regardless of the number of requests")
    func interval() async throws {
        let (clock, acquires) = (self.clock, self.countAcquires())
        try await withApplication(store: self.store) { router, locks in
            router.addRoutes(HealthCheck(locks: locks, clock: clock).routes(), atPath: "/health")
        } test: { client, _ async throws in
            for round in 1...3 {
                for _ in 0..<20 { #expect(try await client.execute(uri: "/health/ready", method: .get).status == .ok) }
                #expect(acquires() == round)
                clock.advance(by: .seconds(5))
            }
            for _ in 0..<20 { #expect(try await client.execute(uri: "/health/live", method: .get).status == .ok) }
            #expect(acquires() == 3)
        }
    }

    @Test("Requests during a check get the result of the previous check")
    func slowCheck() async throws {
        let (clock, gate) = (self.clock, HandlerGate())
        // The store uses the manual clock, so that the check does not time out.
        let store = ScriptedStore(clock: clock)
        let locks = try LockService(store: store, clock: clock)
        let health = HealthCheck(locks: locks, clock: clock)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await locks.run() }
            #expect(await health.report().status == .pass)
            clock.advance(by: .seconds(5))
            store.script.withLock { $0.beforeAcquire = { _ in try await gate.pass() } }
            async let slow = health.report()
            try await gate.awaitArrivals()
            for _ in 0..<10 { #expect(await health.report().status == .pass) }
            #expect(gate.arrivals == 1)
            gate.open()
            #expect(await slow.status == .pass)
            group.cancelAll()
        }
    }

    @Test(
        "If no lock can be acquired, the process is live but not ready",
        arguments: [HealthReport.Status.fail, .warn]
    )
    func outage(_ meaning: HealthReport.Status) async throws {
        let (clock, store) = (self.clock, self.store)
        try await withApplication(store: store) { router, locks in
            let health = HealthCheck(locks: locks, lockOutage: meaning, clock: clock)
            router.addRoutes(health.routes(), atPath: "/health")
        } test: { client, _ async throws in
            store.cutOff()
            let response = try await client.execute(uri: "/health/ready", method: .get)
            #expect(response.status == (meaning == .fail ? .serviceUnavailable : .ok))
            #expect(response.headers[.contentType] == "application/health+json")
            #expect(response.headers[.cacheControl] == "no-store")
            let report = try JSONDecoder().decode(HealthReport.self, from: Data(String(buffer: response.body).utf8))
            #expect(report.status == meaning)
            #expect(report.checks["locks"]?.first?.output?.contains("storeUnavailable") == true)
            #expect(try await client.execute(uri: "/health/live", method: .get).status == .ok)
            store.join()
            clock.advance(by: .seconds(5))
            #expect(try await client.execute(uri: "/health/ready", method: .get).status == .ok)
        }
    }

    @Test("A store that grants only shared locks, as Redis does without free memory, is not ready")
    func onlyShared() async throws {
        try await withApplication(store: self.store) { _, _ in
        } test: { [store] _, locks async throws in
            store.script.withLock {
                $0.beforeAcquire = { if $0.mode != .shared { throw LockError(.storeRefused, "OOM") } }
            }
            #expect(await HealthCheck(locks: locks).report().status == .fail)
        }
    }

    @Test("A lock service that is not running is not ready")
    func notRunning() async throws {
        var configuration = LockServiceConfiguration()
        configuration.startupTimeout = .zero
        let locks = try LockService(store: MemoryStore(), configuration: configuration)
        let report = await HealthCheck(locks: locks, clock: self.clock).report()
        #expect(report.status == .fail)
        #expect(report.checks["locks"]?.first?.output?.contains("notRunning") == true)
    }

    @Test("A removal that has not reached the tier is a warning")
    func pendingRemoval() async throws {
        let tier = MemoryCacheTier()
        let caches = try CacheService(tier: tier)
        tier.fault = .fail
        try? await caches.sharedCache("values", of: Int.self, keyedBy: Int.self).remove(1)
        let check = await HealthCheck(caches: caches, clock: self.clock).report().checks["caches"]?.first
        #expect(check?.status == .warn && check?.output == "removals have not reached the shared tier")
    }

    @Test func `a failing change feed is a warning`() async throws {
        struct BrokenFeed: ChangeFeed {
            func changes() async throws -> AsyncThrowingStream<TableChanges, any Error> { throw NotFound() }
        }
        let holdfast = HoldfastService(locks: try LockService(store: self.store), caches: try CacheService())
        try holdfast.follow(BrokenFeed(), invalidating: [holdfast.caches.cache("c", of: Int.self, keyedBy: Int.self)])
        try await withHoldfast(holdfast) { _ in
            try await eventually { holdfast.caches.failures[.feed] != nil }
            let check = await HealthCheck(holdfast).report().checks["caches"]?.first
            #expect(check?.status == .warn && check?.output?.contains("change feed") == true)
        }
    }

    @Test("An outage of the shared cache tier is a warning")
    func caches() async throws {
        let tier = MemoryCacheTier()
        let caches = try CacheService(tier: tier)
        let values = try caches.sharedCache("values", of: Int.self, keyedBy: Int.self)
        let health = HealthCheck(caches: caches, clock: self.clock)
        try await withCacheService(caches) { _ async throws in
            #expect(await health.report() == HealthReport(["caches": .init(status: .pass)]))
            tier.fault = .fail
            for key in 0..<10 { #expect(try await values.value(for: key) { key } == key) }
            self.clock.advance(by: .seconds(5))
            let report = await health.report()
            #expect(report.status == .warn)
            #expect(report.checks["caches"]?.first?.output?.contains("tier") == true)
        }
    }
}
#endif
