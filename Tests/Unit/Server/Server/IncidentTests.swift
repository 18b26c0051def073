// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import Testing

@testable import Holdfast

/// A writer that takes some time, and can ignore its cancellation.
private struct SlowWriter: CacheWriter {
    let clock: ManualClock
    let duration: Duration
    var isDeaf = false

    func write(_ changes: [CacheChange<Int, Int>]) async throws {
        guard self.isDeaf else { return try await self.clock.sleep(for: self.duration) }
        try await Task.simulated { try await self.clock.sleep(for: self.duration) }.value
    }
}

@Suite("From calls to alerts")
struct IncidentTests {
    @Test(arguments: [nil, Duration.seconds(2)])
    func `requests behind a holder that hangs send one alert, beside a lock that works`(timeout: Duration?) throws {
        try Scene.play { scene in
            scene.start { try await scene.hold("cache/rebuild/products") }
            scene.clients(leavingAfter: timeout) { _ in try await scene.hold("cache/rebuild/products") }
            scene.clients { _ in for _ in 0..<50 { try await scene.hold("other", for: .zero) } }
            let alerts = try await scene.watch().alerts
            #expect(alerts.map(\.labels["subject"]) == ["lock cache/rebuild/products"])
            #expect(
                alerts.allSatisfy { $0.summary.hasPrefix("Requests for locks") && $0.nextStep.contains("holdfast why") }
            )
        }
    }

    @Test(arguments: [nil, Duration.milliseconds(300), .seconds(5)])
    func `writes that hang send an alert, however long their callers wait`(timeout: Duration?) throws {
        try Scene.play { scene in
            let cache = try scene.cache(.through(SlowWriter(clock: scene.clock, duration: .seconds(1000))))
            scene.clients(leavingAfter: timeout) { try await cache.writeToSource(0, for: $0) }
            #expect(try await scene.watch().alerts.map(\.labels["subject"]) == ["cache orders"])
        }
    }

    @Test func `a queued write that ignores its timeout sends an alert`() throws {
        try Scene.play { scene in
            let cache = try scene.cache(
                .behind(
                    SlowWriter(clock: scene.clock, duration: .seconds(1000), isDeaf: true),
                    journal: SimulatedJournal()
                )
            )
            scene.clients { try await cache.writeToSource(0, for: $0) }
            #expect(try await scene.watch().alerts.map { $0.summary.hasPrefix("Queued writes") } == [true])
        }
    }

    @Test func `a loader that hangs for one key sends an alert`() throws {
        try Scene.play { scene in
            let cache = try scene.cache()
            scene.clients { _ in
                _ = try await cache.value(for: 1) {
                    try await scene.clock.sleep(for: .seconds(1000))
                    return 1
                }
            }
            #expect(try await scene.watch().alerts.map(\.labels["kind"]) == ["loadsFail"])
        }
    }

    @Test func `a loader that ignores its timeout sends an alert, although no caller waits`() throws {
        try Scene.play { scene in
            let cache = try scene.cache()
            let query = scene.start { try await scene.clock.sleep(for: .seconds(1000)) }
            scene.clients(count: 1) { _ in
                _ = try await cache.value(for: 1) {
                    try await query.value
                    return 1
                }
            }
            #expect(try await scene.watch().alerts.map(\.labels["kind"]) == ["loadsFail"])
        }
    }

    @Test func `two locks that hang send an alert each`() throws {
        try Scene.play { scene in
            scene.clients { try await scene.hold($0.isMultiple(of: 3) ? "a" : "b") }
            let alerts = try await scene.watch().alerts
            #expect(alerts.compactMap(\.labels["subject"]).sorted() == ["lock a", "lock b"])
        }
    }

    @Test(arguments: [2, 8, 30], [nil, Duration.seconds(600)])
    func `a queue that grows sends an alert, whatever its steps take`(step: Int, limit: Duration?) throws {
        try Scene.play { scene in
            scene.clients { _ in
                try await scene.hold("warehouse", for: .seconds(step), options: LockOptions(waitLimit: limit))
            }
            let alerts = try await scene.watch().alerts
            #expect(alerts.map(\.labels["subject"]) == ["lock warehouse"])
        }
    }

    @Test(arguments: [15.5, 30, 90])
    func `workers that take turns are well`(hold: Double) throws {
        try Scene.play { scene in
            for _ in 0..<6 { scene.start { while true { try await scene.hold("imports", for: .seconds(hold)) } } }
            try await scene.clock.sleep(for: .seconds(hold + 0.5))
            #expect(try await scene.watch().kinds.isEmpty)
        }
    }

    @Test func `clients that leave most loads early are well while the others return`() throws {
        try Scene.play { scene in
            let cache = try scene.cache()
            scene.clients(leavingAfter: .milliseconds(400)) { number in
                _ = try await cache.value(for: number) {
                    try await scene.clock.sleep(for: .milliseconds(number.isMultiple(of: 5) ? 300 : 500))
                    return 1
                }
            }
            #expect(try await scene.watch().kinds.isEmpty)
        }
    }

    @Test func `replicas that wait for one migration are one problem, without an alert`() throws {
        try Scene.play { scene in
            scene.clients(count: 2) { _ in try await scene.hold("stock") }
            try await scene.clock.sleep(for: .seconds(20))
            var seen = Observations()
            var replicas = Array(repeating: scene.caches.reportForOperators(), count: 4)
            for index in replicas.indices { replicas[index].name = "shop[\(index)]" }
            seen.caches = .seen(TierStatus(processes: replicas))
            seen.locks = .seen(LockOverview([try await scene.locks.status(of: "stock")]))
            #expect(HealthVerdict(seen).problems.map { $0.nextStep.contains("`holdfast why 'stock'`") } == [true])
            var series = ProblemSeries()
            series.update(with: HealthVerdict(seen), at: scene.clock.now)
            #expect(
                series.samples(namingLocks: false).map { "\($0.labels["subject"] ?? ""): \($0.value)" } == ["lock: 1.0"]
            )
        }
    }

    @Test(arguments: [1, 10])
    func `a burst of failures shows in the verdict, and sends no alert`(count: Int) throws {
        try Scene.play { scene in
            let cache = try scene.cache()
            for key in 0..<count { _ = try? await cache.value(for: key) { throw PermanentWriteFailure("down") } }
            let record = try await scene.watch()
            #expect(record.kinds == [.loadsFail] && record.alerts.isEmpty)
        }
    }

    @Test func `one request that waits for long sends no alert`() throws {
        try Scene.play { scene in
            scene.clients(count: 2) { _ in try await scene.hold("migration") }
            let record = try await scene.watch()
            #expect(record.kinds == [.requestsFail] && record.alerts.isEmpty)
        }
    }

    @Test func `waits that callers have asked for, and queues that move, are well`() throws {
        try Scene.play { scene in
            let cache = try scene.cache(.through(SlowWriter(clock: scene.clock, duration: .seconds(2))))
            for _ in 0..<50 {
                scene.start { try await cache.writeToSource(0, for: 1) }
                scene.start { try await scene.hold("queue", for: .seconds(4)) }
            }
            scene.clients(count: 5) { _ in
                try await scene.hold("patient", options: LockOptions(waitLimit: .seconds(600)))
            }
            scene.clients(count: 5) { _ in
                try await LeaderElection("leader", on: scene.locks).campaign { _ in
                    try await scene.clock.sleep(for: .seconds(1000))
                }
            }
            scene.clients(count: 1) { _ in
                _ = try await cache.value(for: 2) {
                    try await scene.clock.sleep(for: .seconds(25))
                    return 1
                }
            }
            #expect(try await scene.watch().kinds.isEmpty)
        }
    }

    @Test func `callers that leave a tenth of the slow loads send no alert`() throws {
        try Scene.play { scene in
            let cache = try scene.cache()
            scene.clients(leavingAfter: .seconds(2)) { number in
                _ = try await cache.value(for: number) {
                    try await scene.clock.sleep(for: .seconds(number.isMultiple(of: 10) ? 3 : 1))
                    return 1
                }
            }
            #expect(try await scene.watch().alerts.isEmpty)
        }
    }

    @Test func `the failures of a process outlive it by a minute`() throws {
        try Scene.play { scene in
            scene.clients(count: 2) { _ in try await scene.hold("stock", options: LockOptions(waitLimit: .seconds(3))) }
            try await scene.clock.sleep(for: .seconds(5))
            var last = scene.caches.reportForOperators()
            last.ended = true
            last.uptime = 5
            let subjects = [50, 61].map { (age: Int) in
                last.age = .seconds(age)
                var status = TierStatus()
                status.endedOrServing = [last]
                var seen = Observations()
                seen.caches = .seen(status)
                return HealthVerdict(seen).problems.map(\.subject)
            }
            #expect(subjects == [[.lock("stock")], []])
        }
    }

    @Test(arguments: [(uptime: 20.0, replicas: 0, alerts: 0), (20, 1, 1), (600, 0, 1)])
    func `the silence of a short tool sends no alert, unlike that of a service`(
        uptime: Double,
        replicas: Int,
        alerts: Int
    ) throws {
        var report = try CacheService().reportForOperators()
        report.uptime = uptime
        var status = TierStatus(processes: Array(repeating: report, count: replicas))
        status.silent = [report]
        var seen = Observations()
        seen.caches = .seen(status)
        #expect(HealthVerdict(seen).problems.map(\.failures) == [alerts])
    }

    @Test func `each failing job has its own alert, which ends with its problem`() throws {
        var series = ProblemSeries()
        var evaluator = AlertEvaluator(interval: .seconds(15))
        var now = ContinuousClock.now
        func alerts(failing jobs: [Resource], retryAt: Double? = nil) -> [String] {
            var run = JobRecord.Run(time: 0, outcome: .failed)
            run.error = "no\ntable"
            run.retryAt = retryAt
            var seen = Observations()
            seen.jobs = .seen(jobs.map { JobStatus(name: $0, record: JobRecord(run: run), isRunning: false, now: 5) })
            return (0..<24).flatMap { _ in
                now += .seconds(15)
                series.update(with: HealthVerdict(seen), at: now)
                return evaluator.evaluate(series.samples(namingLocks: true), at: now, date: .now)
            }.map { "\($0.status): \($0.summary)" }
        }
        #expect(alerts(failing: ["a"], retryAt: 600).isEmpty)
        #expect(alerts(failing: ["a"]) == ["firing: The job 'a' has failed: no table."])
        #expect(alerts(failing: ["a", "b"]) == ["firing: The job 'b' has failed: no table."])
        #expect(alerts(failing: ["b"]) == ["resolved: The job 'a' has failed: no table."])
    }
}
