// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import InMemoryLogging
import Logging
import MetricsTestKit
import RedisTestSupport
import Synchronization
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// What the jobs of a test have done, in order.
final class Steps: Sendable {
    private let entries = Mutex<[String]>([])

    var all: [String] { self.entries.withLock { $0 } }

    func add(_ entry: String) { self.entries.withLock { $0.append(entry) } }
}

@Suite("A service with its jobs, log and clock", .timeLimit(.minutes(10)))
struct ServiceJobTests {
    private struct Broken: Error {}

    private let steps = Steps()
    private let clock = ManualClock()

    /// Lets three days pass for a nightly job that holds its lock for an hour, and reads an entry that lasts 30 hours.
    private func threeNights(on clock: ManualClock) async throws {
        var configuration = HoldfastConfiguration()
        configuration.caches.sweepInterval = .seconds(60)
        try await withHoldfast(url: "memory:", clock: clock, configuration: configuration) { holdfast in
            let days = try holdfast.caches.sharedCache("days", of: Date.self, keyedBy: Int.self)
            try holdfast.schedule("nightly", every: .cron("0 3 * * *")) { run in
                try await clock.sleep(for: .seconds(3600))
                let loaded = try await days.value(for: 1, timeToLive: .seconds(30 * 3600)) { run.time }
                self.steps.add("\(run.time.formatted(.iso8601).prefix(13)) \(loaded == run.time)")
            }
            await clock.elapse(.seconds(3 * 86_400))
        }
        #expect(self.steps.all == ["2030-01-01T03 true", "2030-01-02T03 false", "2030-01-03T03 true"])
    }

    @Test("One clock drives leases, lifetimes and schedules")
    func oneClock() async throws { try await self.threeNights(on: self.clock) }

    @Test("So does the clock of a simulation")
    func simulation() throws {
        try Simulation(seed: 1).run(for: .seconds(4 * 86_400)) { try await self.threeNights(on: $0.clock) }
    }

    @Test(arguments: [true, false], [3, 600])
    func `a run has its grace period at a shutdown, whichever call has scheduled it`(isInTask: Bool, seconds: Int)
        throws
    {
        try Simulation(seed: 1).run(for: .seconds(3600)) { simulation in
            let clock = simulation.clock
            let work: @Sendable (ScheduledRun) async throws -> Void = { _ in
                let start = clock.now
                try? await clock.sleep(for: .seconds(seconds))
                self.steps.add("\(start.duration(to: clock.now).components.seconds)")
            }
            let holdfast = try HoldfastService(url: "memory:", clock: clock)
            try await holdfast.start()
            let schedule = try Schedule.interval(.seconds(60))
            async let job: Void =
                isInTask
                ? holdfast.locks.runScheduled("job", every: schedule, work)
                : holdfast.schedule("job", every: schedule, work)
            try await clock.sleep(for: .seconds(1))
            await holdfast.shutDown()
            self.steps.add("stopped")
            try await job
        }
        #expect(self.steps.all == ["\(min(seconds, 11))", "stopped"])
    }

    @Test func `a thousand tenants begin and end their jobs, and those that stay go on`() async throws {
        try await withHoldfast(url: "memory:", clock: self.clock) { holdfast in
            let hourly = try Schedule.cron("0 * * * *")
            for tenant in 0..<1000 {
                try holdfast.schedule("\(tenant)/settle", every: hourly) { _ in self.steps.add("\(tenant)") }
            }
            try holdfast.schedule("short", every: hourly) { _ in self.steps.add("short") }
            try await holdfast.unschedule("short")
            try await eventually { try await holdfast.locks.jobs().count == 1000 }
            for tenant in 1..<1000 { try await holdfast.unschedule("\(tenant)/settle") }
            try holdfast.schedule("7/settle", every: hourly) { _ in self.steps.add("7 again") }
            await self.clock.elapse(.seconds(2400))
            #expect(self.steps.all.sorted() == ["0", "7 again"])
            #expect(try await holdfast.locks.jobs().map(\.name) == ["0/settle", "7/settle"])
            await #expect(throws: LockError.self) { try await holdfast.runJob("8/settle") }

            try holdfast.lead("leader") { _ in }
            #expect(await lockErrorCode { try await holdfast.unschedule("leader") } == .invalidArgument)
        }
    }

    @Test("Jobs stop first, while locks and caches still work")
    func order() async throws {
        let holdfast = try HoldfastService(url: "memory:", clock: self.clock)
        let cache = try holdfast.caches.cache("c", of: Int.self, keyedBy: Int.self)
        try holdfast.lead("leader") { _ in
            try? await self.clock.sleep(for: .seconds(3600))
            let value = try await Task {
                try await holdfast.locks.withLock("x") { _ in try await cache.value(for: 1) { 7 } }
            }.value
            self.steps.add("cleaned up with \(value)")
        }
        #expect(throws: LockError.self) { try holdfast.schedule("leader", every: .interval(.seconds(1))) { _ in } }
        #expect(throws: LockError.self) { try holdfast.lead("short", lease: .zero) { _ in } }
        try await holdfast.start()
        await self.clock.elapse(.seconds(1))
        await holdfast.shutDown()
        #expect(self.steps.all == ["cleaned up with 7"])
        #expect(#expect(throws: LockError.self) { try holdfast.lead("late") { _ in } }?.code == .notRunning)
    }

    @Test(
        "A run may finish in its grace period; one that throws or outlasts it is restarted",
        arguments: [10, 60],
        [true, false]
    )
    func gracePeriod(seconds: Int, fails: Bool) throws {
        try Simulation(seed: 1).run(for: .seconds(3600)) { world in
            let holdfast = try HoldfastService(url: "memory:", clock: world.clock)
            try holdfast.schedule(
                "job",
                every: .interval(.seconds(5)),
                options: ScheduleOptions(gracePeriod: .seconds(20))
            ) {
                _ in
                self.steps.add("began")
                try await world.clock.sleep(for: .seconds(seconds))
                if fails { throw Broken() }
            }
            try await withHoldfast(holdfast) { _ in await world.clock.elapse(.seconds(1)) }
            #expect(
                try await holdfast.locks.jobs().map(\.state) == [seconds < 20 && !fails ? "succeeded" : "interrupted"]
            )
            #expect(world.clock.elapsed.components.seconds == min(seconds, 21) && self.steps.all == ["began"])
        }
    }

    @Test(
        "By default a run may finish for 10 s; one that returns after its cancellation has not succeeded",
        arguments: [9, 14, 600]
    )
    func defaultGracePeriod(seconds: Int) throws {
        try simulate { clock in
            let holdfast = try HoldfastService(url: "memory:", clock: clock)
            let query = Task.simulated { try await clock.sleep(for: .seconds(seconds)) }
            try holdfast.schedule("job", every: .interval(.seconds(5))) { _ in try await query.value }
            try await withHoldfast(holdfast) { _ in await clock.elapse(.seconds(1)) }
            #expect(clock.elapsed < .seconds(30))
            let state = try #require(try await holdfast.locks.jobs().first?.state)
            #expect((state == "succeeded") == (seconds < 10), "\(state)")
            query.cancel()
            _ = await query.result
        }
    }

    @Test("A test runs a fenced job now, and lets a month pass")
    func runNow() async throws {
        try await withHoldfast(url: "memory:", clock: self.clock) { holdfast in
            try holdfast.schedule("monthly", every: .cron("0 3 L * *")) { run in
                try await run.lease.fenceAndComplete { self.steps.add($0) }
                self.steps.add(run.time.formatted(.iso8601))
                if self.steps.all.count == 1 { throw Broken() }
            }
            await #expect(throws: Broken.self) {
                try await holdfast.runJob("monthly", for: Date(timeIntervalSince1970: 0))
            }
            await #expect(throws: LockError.self) { try await holdfast.runJob("other") }
            await self.clock.elapse(.seconds(31 * 86_400))
            let lease = try await holdfast.locks.acquire("x")
            _ = try await holdfast.locks.forceRelease("x")
            #expect(await #expect(throws: LockError.self) { try await lease.fence { _ in } }?.code == .lost)
        }
        #expect(self.steps.all == ["1970-01-01T00:00:00Z", "2030-01-31T03:00:00Z"])
    }

    @Test func `a second completion throws on memory, as it does on PostgreSQL`() async throws {
        let twice: @Sendable (Lease) async throws -> Void = { lease in
            for _ in 0..<2 { try await lease.fence { _ in } }
            try await lease.fenceAndComplete { _ in }
            self.steps.add("completed")
            try await lease.fenceAndComplete { _ in }
        }
        try await withHoldfast(url: "memory:") { holdfast in
            try holdfast.schedule("job", every: .cron("0 3 1 1 *")) { try await twice($0.lease) }
            #expect(await lockErrorCode { try await holdfast.runJob("job") } == .fenced)
            #expect(
                await lockErrorCode { _ = try await holdfast.locks.once("a", keptFor: .seconds(60), twice) } == .fenced
            )
        }
        #expect(self.steps.all == ["completed", "completed"])
    }

    @Test("Errors of jobs and leaders are logged and counted, and end nothing")
    func failures() async throws {
        let (log, metrics) = (InMemoryLogHandler(), TestMetrics())
        let logger = Logger(label: "test") { _ in log }
        let service = try HoldfastService(url: "memory:", logger: logger, metrics: metrics, clock: self.clock)
        try await withHoldfast(service) { holdfast in
            try holdfast.schedule("job", every: .interval(.seconds(3600))) { _ in throw Broken() }
            try holdfast.lead("leader") { _ in
                try await self.clock.sleep(for: .seconds(3000))
                throw Broken()
            }
            await self.clock.elapse(.seconds(7200))
        }
        let failed = log.entries.filter { $0.metadata["error"] == "Broken()" }.map { $0.metadata["lock.resource"] }
        #expect(failed == ["job", "leader", "job", "leader"])
        let dimensions = [("store", "memory"), ("schedule", "job"), ("outcome", "failed")]
        #expect(try metrics.expectCounter("holdfast_job_runs_total", dimensions).totalValue == 2)
    }

    @Test("A job that the store refuses fails the start, but not a service that runs")
    func refusedJob() async throws {
        let sandbox = try await RedisSandbox()
        let user = try sandbox.makeUser(["~*health*", "~hfc:*", "~hf:o:*", "allchannels", "+@all"])
        let url = sandbox.url(as: "\(user):\(RedisSandbox.password)")
        let early = try HoldfastService(url: url)
        try early.schedule("job", every: .cron("0 3 * * *")) { _ in }
        #expect(await #expect(throws: LockError.self) { try await early.run() }?.code == .storeRefused)
        try await withHoldfast(url: url) { holdfast in
            try holdfast.schedule("job", every: .cron("0 3 * * *")) { _ in }
            try await eventually { !holdfast.locks.backgroundFailures.isEmpty }
        }
    }

    @Test("A change that other processes could not learn of throws")
    func changeWithoutBus() async throws {
        var configuration = HoldfastConfiguration()
        configuration.caches.startupTimeout = .milliseconds(10)
        let holdfast = try HoldfastService(url: await RedisSandbox().url(), configuration: configuration)
        let cache = try holdfast.caches.sharedCache("c", of: Int.self, keyedBy: Int.self)
        let changes: [() async throws -> Void] = [
            { try await cache.set(1, for: 1) }, { try await cache.remove(1) }, { try await cache.expire(1) },
            { try await cache.update(1) { _ in 1 } }, { try await cache.invalidateAll() },
            { try await holdfast.caches.invalidate(tag: "t") },
        ]
        for _ in ["before the start", "after the shutdown"] {
            for change in changes {
                #expect(await #expect(throws: CacheError.self) { try await change() }?.code == .notRunning)
            }
            await holdfast.shutDown()
        }
    }

    @Test("A test with a clock ends while its tier is down")
    func outage() async throws {
        let tier = MemoryCacheTier(clock: self.clock)
        let locks = try LockService(store: MemoryStore(clock: self.clock), clock: self.clock)
        let caches = try CacheService(tier: tier, locks: locks, clock: self.clock)
        try await withHoldfast(HoldfastService(locks: locks, caches: caches)) { holdfast in
            let cache = try holdfast.caches.sharedCache("c", of: Int.self, keyedBy: Int.self)
            tier.fault = .fail
            await #expect(throws: CacheError.self) { try await cache.remove(1) }
        }
    }

    @Test("A service that has shut down is freed with its caches, and keeps statistics", arguments: [true, false])
    func freed(onRedis: Bool) async throws {
        struct Parts: Sendable {
            weak var caches: CacheService?
            weak var locks: LockService?
            weak var memory: Cache<Int, Int>?
        }
        var parts = Parts()
        var service: HoldfastService? = try HoldfastService(url: onRedis ? await RedisSandbox().url() : "memory:")
        try await withHoldfast(#require(service)) { holdfast in
            let cache = try holdfast.caches.sharedCache("c", of: Int.self, keyedBy: Int.self)
            let local = try holdfast.caches.cache("local", of: Int.self, keyedBy: Int.self)
            parts = Parts(caches: holdfast.caches, locks: holdfast.locks, memory: cache.memory)
            try holdfast.schedule("job", every: .interval(.seconds(1))) { _ in
                try await holdfast.caches.invalidate(tag: "t")
            }
            _ = try await local.value(for: 1) { try await cache.value(for: 1, tags: ["t"]) { 1 } }
            _ = try local.remove(1, after: .seconds(3600))
        }
        #expect(service?.caches.statistics()["c"]?.misses == 1)
        service = nil
        try await eventually(within: .seconds(60)) { parts.caches == nil && parts.locks == nil && parts.memory == nil }
    }

    @Test("One call invalidates a tag in all caches, whose keys can be UUIDs")
    func tags() async throws {
        struct Account: RawRepresentable, CacheKey { let rawValue: UUID }
        let id = try #require(UUID(uuidString: "0A1B2C3D-0000-4000-8000-00000000000F"))
        #expect(Account(rawValue: id).cacheKey == "0a1b2c3d-0000-4000-8000-00000000000f")
        try await withHoldfast(url: "memory:") { holdfast in
            let shared = try holdfast.caches.sharedCache("shared", of: Int.self, keyedBy: UUID.self)
            let local = try holdfast.caches.cache("local", of: Int.self, keyedBy: Int.self)
            try await shared.set(1, for: id, options: shared.options.with { $0.tags = ["shop/7"] })
            let lasting = local.options.with { $0.timeToLive = .seconds(600) }
            try local.set(2, for: 2, options: lasting.with { $0.tags = ["shop/7"] })
            try local.set(3, for: 3, options: lasting)
            try await holdfast.caches.invalidate(tag: "shop/7")
            #expect(try await shared.get(id) == nil)
            #expect([local.cached(2), local.cached(3)] == [nil, 3])
            let limiter = try holdfast.locks.rateLimiter("api", 2, per: .seconds(3600))
            for isAllowed in [true, true, false] { #expect(try await limiter.tryAcquire().isAllowed == isAllowed) }
        }
    }
}
