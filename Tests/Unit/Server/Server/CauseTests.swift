// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAlerts
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import Testing

@testable import Holdfast
@testable import HoldfastCache

@Suite("One cause sends one alert, and a shutdown none")
struct CauseTests {
    private struct SourceIsDown: Error {}

    private static func problems(of processes: [ProcessReport]) -> [HealthProblem] {
        var seen = Observations()
        seen.caches = .seen(TierStatus(processes: processes))
        return HealthVerdict(seen).problems
    }

    /// Returns the kinds of the alerts that fire while loads fail for some seconds, beside an outage of the store.
    private static func alerts(
        in scene: Scene,
        loadsThrow error: any Error,
        for seconds: Int,
        storeIsDown: (Int) -> Bool
    ) async throws -> [String?] {
        let cache = try scene.cache()
        scene.clients(count: seconds) { key in _ = try await cache.value(for: key) { throw error } }
        let alerts = try await scene.watch(seconds: 300, storeIsDown: storeIsDown).alerts
        return alerts.filter { $0.status == .firing }.map(\.labels["kind"])
    }

    @Test func `loads that need a store which is down send no alert of their own, also just after the outage`() throws {
        try Scene.play { scene in
            let error = LockError(.storeUnavailable, "no answer")
            let alerts = try await Self.alerts(in: scene, loadsThrow: error, for: 120) { $0 <= 120 }
            #expect(alerts == [])
        }
    }

    @Test func `loads that go on failing after the outage send an alert`() throws {
        try Scene.play { scene in
            let error = LockError(.storeUnavailable, "no answer")
            let alerts = try await Self.alerts(in: scene, loadsThrow: error, for: 300) { $0 <= 120 }
            #expect(alerts == ["loadsFail"])
        }
    }

    @Test func `a source that fails during an outage of the store is a cause of its own`() throws {
        try Scene.play { scene in
            let alerts = try await Self.alerts(in: scene, loadsThrow: SourceIsDown(), for: 120) { $0 <= 120 }
            #expect(alerts == ["loadsFail"])
        }
    }

    @Test func `a store that fails too briefly for its own alert, again and again, hides no symptoms`() throws {
        try Scene.play { scene in
            let error = LockError(.storeUnavailable, "no answer")
            let alerts = try await Self.alerts(in: scene, loadsThrow: error, for: 300) { $0 % 30 < 10 }
            #expect(alerts == ["loadsFail"])
        }
    }

    @Test func `the locks that one process has lost are one problem`() throws {
        var report = try CacheService().reportForOperators()
        report.incidents = ["lost": "a", "lost 1": "b", "lost 2": "c"]
        #expect(Self.problems(of: [report]).map(\.subject) == [.process(report.name)])
    }

    @Test(arguments: [true, false], [true, false])
    func `loads that are cancelled at a shutdown are no failures, unlike those that have failed`(
        cancelsFirst: Bool,
        hasFailed: Bool
    ) throws {
        try Scene.play { scene in
            let cache = try scene.cache()
            if hasFailed { _ = try? await cache.value(for: -1) { throw SourceIsDown() } }
            let workers = (0..<8).map { key in
                scene.start {
                    _ = try await cache.value(for: key) {
                        try await scene.clock.sleep(for: .seconds(5))
                        return key
                    }
                }
            }
            try await scene.clock.sleep(for: .seconds(2))
            if !cancelsFirst { scene.caches.noteShutdown() }
            for worker in workers { worker.cancel() }
            try await scene.clock.sleep(for: .milliseconds(10))
            if cancelsFirst { scene.caches.noteShutdown() }
            let problems = Self.problems(of: [scene.caches.reportForOperators()])
            #expect(problems.map { $0.summary.contains("SourceIsDown") } == (hasFailed ? [true] : []))
        }
    }

    @Test func `callers who gave up before a shutdown stay failures`() throws {
        try Scene.play { scene in
            let cache = try scene.cache()
            scene.clients(count: 20, leavingAfter: .seconds(6)) { key in
                _ = try await cache.value(for: key) {
                    try await scene.clock.sleep(for: .seconds(1000))
                    return key
                }
            }
            try await scene.clock.sleep(for: .seconds(21))
            scene.caches.noteShutdown()
            #expect(Self.problems(of: [scene.caches.reportForOperators()]).map(\.kind) == [.loadsFail])
        }
    }

    @Test(arguments: [(now: 69.0, failures: []), (71, [1])] as [(Double, [Int])])
    func `a job that hangs alerts a minute after its next time, without a clock in the store`(
        now: Double,
        failures: [Int]
    ) {
        var record = JobRecord(run: JobRecord.Run(time: 0, outcome: nil), due: 0)
        record.next = 10
        var seen = Observations()
        seen.jobs = .seen([JobStatus(name: "often", record: record, isRunning: true, now: now)])
        #expect(HealthVerdict(seen).problems.map(\.failures) == failures)
    }

    @Test(
        arguments: [
            (kind: "redis", scope: "a", address: "one", servers: ["x"], differs: false),
            ("redis", "a", "another spelling", ["x"], false),
            ("redis", "a", "one", ["after a failover"], false),
            ("redis", "a", "silent", [], false),
            ("redis", "a", "two", ["y"], true),
            ("redis", "b", "one", ["x"], true),
            ("zookeeper", "a", "one", [], true),
        ] as [(String, String, String, [String], Bool)]
    )
    func `replicas with different lock stores are a critical problem`(
        other: (kind: String, scope: String, address: String, servers: [String], differs: Bool)
    ) throws {
        var replicas = Array(repeating: try CacheService().reportForOperators(), count: 3)
        replicas[0].lockStore = LockStoreIdentity(kind: "redis", scope: "a", address: "one", servers: ["x"])
        replicas[1].lockStore = LockStoreIdentity(
            kind: other.kind,
            scope: other.scope,
            address: other.address,
            servers: other.servers
        )
        #expect(Self.problems(of: replicas).map(\.status) == (other.differs ? [.critical] : []))
        replicas[1].name = "another-program[1]@host"
        #expect(Self.problems(of: replicas).map(\.failures) == (other.differs ? [0] : []))
    }

    @Test(arguments: [(stores: ["one", "limits"], isCritical: false), (["one"], false), (["two", "limits"], true)])
    func `a process with two services is compared by all its stores`(other: (stores: [String], isCritical: Bool)) throws
    {
        let reports = try [["one", "limits"], other.stores].enumerated().flatMap { number, stores in
            try stores.map { address in
                var report = try CacheService().reportForOperators(id: "\(number) \(address)")
                report.name = "shop[\(number)]@host"
                report.lockStore = LockStoreIdentity(kind: "redis", scope: "", address: address, servers: [address])
                return report
            }
        }
        #expect(Self.problems(of: reports).map(\.status) == (other.isCritical ? [.critical] : []))
    }
}
