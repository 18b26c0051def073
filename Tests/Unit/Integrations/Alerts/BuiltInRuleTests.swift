// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAlerts
import Testing

/// A rule, and programs that are well and unwell by it.
struct RuleCase: Sendable, CustomTestStringConvertible {
    typealias Change = @Sendable (inout WatchedProgram) -> Void

    let rule: AlertRule
    /// What happens in 15 s while all is well.
    let normal: Change
    /// What happens in 15 s while the alert must fire.
    let bad: Change
    /// How long the program is well before.
    ///
    /// Rules that compare with the past need an hour.
    let past: Duration
    /// When the alert begins after the first bad step, at the latest.
    let latest: Duration

    init(
        _ rule: AlertRule,
        past: Duration = .seconds(300),
        within latest: Duration,
        normal: @escaping Change,
        bad: @escaping Change
    ) {
        self.rule = rule
        self.past = past
        self.normal = normal
        self.bad = bad
        self.latest = latest
    }

    var testDescription: String { self.rule.name }

    private static let redis = ["store": "redis"]
    private static let shop = ["cache": "shop"]

    static let all: [RuleCase] = [
        RuleCase(.lockLost, within: .seconds(15)) {
            $0.add(0, to: "holdfast_lock_losses_total", ["store": "redis", "reason": "expired"])
            $0.add(1, to: "holdfast_lock_losses_total", ["store": "redis", "reason": "stopped"])
        } bad: {
            $0.add(1, to: "holdfast_lock_losses_total", ["store": "redis", "reason": "expired"])
        },
        RuleCase(.workOutlivedLease, within: .seconds(15)) {
            $0.add(0, to: "holdfast_lock_outlived_total", Self.redis)
        } bad: {
            $0.add(1, to: "holdfast_lock_outlived_total", Self.redis)
        },
        RuleCase(.renewalsUnanswered, within: .seconds(120)) {
            $0.add(20, to: "holdfast_lock_renewals_total", ["store": "redis", "outcome": "renewed"])
            $0.add(1, to: "holdfast_lock_renewals_total", ["store": "redis", "outcome": "unknown"])
        } bad: {
            $0.add(10, to: "holdfast_lock_renewals_total", ["store": "redis", "outcome": "unknown"])
        },
        RuleCase(.deadlocks, within: .seconds(15)) {
            $0.add(0, to: "holdfast_lock_deadlocks_total", Self.redis)
        } bad: {
            $0.add(1, to: "holdfast_lock_deadlocks_total", Self.redis)
        },
        RuleCase(.jobFailed, within: .seconds(15)) {
            $0.add(0, to: "holdfast_job_runs_total", ["schedule": "nightly", "outcome": "timedOut"])
            $0.add(1, to: "holdfast_job_runs_total", ["schedule": "nightly", "outcome": "succeeded"])
        } bad: {
            $0.add(1, to: "holdfast_job_runs_total", ["schedule": "nightly", "outcome": "timedOut"])
        },
        RuleCase(.lockWaitSlow, within: .seconds(660)) {
            $0.record(0.3, in: "holdfast_lock_wait_seconds", ["store": "redis", "outcome": "waited"], count: 50)
            $0.record(20, in: "holdfast_lock_wait_seconds", ["store": "redis", "outcome": "timeout"], count: 50)
        } bad: {
            $0.record(0.3, in: "holdfast_lock_wait_seconds", ["store": "redis", "outcome": "waited"], count: 50)
            $0.record(8, in: "holdfast_lock_wait_seconds", ["store": "redis", "outcome": "waited"], count: 3)
        },
        RuleCase(.lockWaitLong, within: .seconds(75)) {
            $0.set("holdfast_lock_oldest_wait_seconds", Self.redis, to: 30)
        } bad: {
            $0.set("holdfast_lock_oldest_wait_seconds", Self.redis, to: 700)
        },
        RuleCase(.holderBlocks, within: .seconds(315)) {
            $0.set("holdfast_lock_oldest_blocker_seconds", Self.redis, to: 60)
        } bad: {
            $0.set("holdfast_lock_oldest_blocker_seconds", Self.redis, to: 1000)
        },
        RuleCase(.jobNotRun, within: .seconds(315)) {
            $0.set("holdfast_job_late_seconds", ["store": "redis", "schedule": "nightly"], to: 1800)
        } bad: {
            $0.set("holdfast_job_late_seconds", ["store": "redis", "schedule": "nightly"], to: 4000)
        },
        RuleCase(.healthCritical, within: .seconds(45)) {
            $0.set("holdfast_health_failures", ["kind": "deadLetters", "subject": "cache shop"], to: 0)
        } bad: {
            $0.set("holdfast_health_failures", ["kind": "deadLetters", "subject": "cache shop"], to: 1)
        },
        RuleCase(.healthProblem, within: .seconds(45)) {
            $0.set("holdfast_health_failures", ["kind": "holderBlocks", "subject": "lock"], to: 1)
            $0.set("holdfast_health_failures", ["kind": "jobFailed", "subject": "job nightly"], to: 0)
        } bad: {
            $0.set("holdfast_health_failures", ["kind": "jobFailed", "subject": "job nightly"], to: 1)
        },
        RuleCase(.failuresRepeat, within: .seconds(60)) {
            $0.set("holdfast_health_failures", ["kind": "loadsFail", "subject": "cache shop"], to: 1)
        } bad: {
            $0.set("holdfast_health_failures", ["kind": "loadsFail", "subject": "cache shop"], to: 3)
        },
        RuleCase(.storeDown, within: .seconds(45)) {
            $0.set("holdfast_store_up", Self.redis, to: 1)
            $0.set("holdfast_lock_survey_age_seconds", Self.redis, to: 0)
        } bad: {
            // The old figures cause no second alert.
            $0.set("holdfast_store_up", Self.redis, to: 0)
            $0.add(15, to: "holdfast_lock_survey_age_seconds", Self.redis)
        },
        RuleCase(.surveyStale, within: .seconds(195)) {
            $0.set("holdfast_store_up", Self.redis, to: 1)
            $0.set("holdfast_lock_survey_age_seconds", Self.redis, to: 0)
        } bad: {
            $0.add(15, to: "holdfast_lock_survey_age_seconds", Self.redis)
        },
        RuleCase(.lockRequestsFail, within: .seconds(400)) {
            $0.add(100, to: "holdfast_lock_acquisitions_total", ["store": "redis", "outcome": "free"])
            $0.add(1, to: "holdfast_lock_acquisitions_total", ["store": "redis", "outcome": "timeout"])
        } bad: {
            $0.add(100, to: "holdfast_lock_acquisitions_total", ["store": "redis", "outcome": "free"])
            $0.add(10, to: "holdfast_lock_acquisitions_total", ["store": "redis", "outcome": "timeout"])
            $0.add(10, to: "holdfast_lock_acquisitions_total", ["store": "redis", "outcome": "failed"])
        },
        RuleCase(.cacheLoadErrors, within: .seconds(400)) {
            $0.add(10, to: "holdfast_cache_loads_total", ["cache": "shop", "outcome": "loaded"])
            $0.add(10, to: "holdfast_cache_loads_total", ["cache": "shop", "outcome": "abandoned"])
        } bad: {
            $0.add(5, to: "holdfast_cache_loads_total", ["cache": "shop", "outcome": "loaded"])
            $0.add(5, to: "holdfast_cache_loads_total", ["cache": "shop", "outcome": "failed"])
        },
        RuleCase(.cacheLoadsSlow, past: .seconds(3900), within: .seconds(700)) {
            $0.record(0.5, in: "holdfast_cache_load_seconds", Self.shop, count: 50)
        } bad: {
            $0.record(3, in: "holdfast_cache_load_seconds", Self.shop, count: 50)
        },
        RuleCase(.cacheHitRateFell, past: .seconds(3900), within: .seconds(1500)) {
            $0.add(900, to: "holdfast_cache_requests_total", ["cache": "shop", "result": "hit"])
            $0.add(100, to: "holdfast_cache_requests_total", ["cache": "shop", "result": "miss"])
        } bad: {
            $0.add(500, to: "holdfast_cache_requests_total", ["cache": "shop", "result": "hit"])
            $0.add(500, to: "holdfast_cache_requests_total", ["cache": "shop", "result": "miss"])
        },
        RuleCase(.cacheMemoryFull, within: .seconds(2400)) {
            // A full memory alone is normal.
            $0.set("holdfast_cache_weight", Self.shop, to: 999)
            $0.set("holdfast_cache_capacity", Self.shop, to: 1000)
            $0.add(1000, to: "holdfast_cache_requests_total", ["cache": "shop", "result": "miss"])
            $0.add(100, to: "holdfast_cache_removals_total", ["cache": "shop", "cause": "evicted"])
        } bad: {
            $0.add(1000, to: "holdfast_cache_requests_total", ["cache": "shop", "result": "miss"])
            $0.add(900, to: "holdfast_cache_removals_total", ["cache": "shop", "cause": "evicted"])
        },
        RuleCase(.cacheMemoryLarge, within: .seconds(615)) {
            // A cache may take the bytes that it was given.
            $0.set("holdfast_cache_bytes", ["cache": "images", "limit": "bytes"], to: 4e9)
            $0.set("holdfast_cache_bytes", ["cache": "shop", "limit": "entries"], to: 2e8)
        } bad: {
            $0.set("holdfast_cache_bytes", ["cache": "shop", "limit": "entries"], to: 2e9)
        },
        RuleCase(.cacheTierFull, within: .seconds(915)) {
            $0.set("holdfast_cache_tier_bytes", ["tier": "unlimited"], to: 9e9)
            $0.set("holdfast_cache_tier_capacity_bytes", ["tier": "unlimited"], to: 0)
            $0.set("holdfast_cache_tier_bytes", ["tier": "redis"], to: 8e8)
            $0.set("holdfast_cache_tier_capacity_bytes", ["tier": "redis"], to: 1e9)
        } bad: {
            $0.set("holdfast_cache_tier_bytes", ["tier": "redis"], to: 9.5e8)
        },
        RuleCase(.cacheBusSilent, within: .seconds(135)) {
            $0.set("holdfast_cache_bus_listening", to: 1)
        } bad: {
            $0.set("holdfast_cache_bus_listening", to: 0)
        },
        RuleCase(.cacheStoreUnavailable, within: .seconds(135)) {
            $0.set("holdfast_cache_circuit_open", ["service": "tier"], to: 0)
        } bad: {
            // The circuit breaker tries the service now and then.
            let isTrying = $0.samples.contains { $0.name == "holdfast_cache_circuit_open" && $0.value == 1 }
            $0.set("holdfast_cache_circuit_open", ["service": "tier"], to: isTrying ? 0.5 : 1)
        },
        RuleCase(.cachePartFailing, within: .seconds(135)) {
            $0.set("holdfast_cache_part_failing", ["part": "bus"], to: 0)
        } bad: {
            $0.set("holdfast_cache_part_failing", ["part": "bus"], to: 1)
        },
        RuleCase(.deadLetters, within: .seconds(315)) {
            $0.set("holdfast_cache_dead_letters", Self.shop, to: 0)
        } bad: {
            $0.set("holdfast_cache_dead_letters", Self.shop, to: 3)
        },
    ]
}

@Suite("Built-in rules")
struct BuiltInRuleTests {
    @Test("each rule has a case")
    func complete() {
        #expect(RuleCase.all.map(\.rule.name).sorted() == AlertRule.builtIn.map(\.name).sorted())
    }

    @Test("fires once, in time, and ends once", arguments: RuleCase.all)
    func fires(_ one: RuleCase) throws {
        var program = WatchedProgram()
        #expect(program.run(one.past, each: one.normal).isEmpty, "silent while all is well")

        let start = program.instant
        var firing: [Alert] = []
        while firing.isEmpty, program.instant - start < one.latest { firing = program.run(.seconds(15), each: one.bad) }
        let alert = try #require(firing.first, "fires within \(one.latest)")
        #expect(firing.count == 1)
        #expect(alert.name == one.rule.name)
        #expect(alert.status == .firing)
        #expect(alert.value != nil)
        #expect(program.instant - start >= one.rule.duration)
        #expect(alert.startsAt <= program.date - one.rule.duration / .seconds(1))
        #expect(!alert.text.contains("{") && !alert.text.contains("unknown"), "\(alert.text)")

        #expect(program.run(.seconds(300), each: one.bad).isEmpty, "says it once")
        let ended = program.run(.seconds(1500), each: one.normal)
        #expect(ended.map(\.status) == [.resolved])
        #expect(ended.map(\.name) == [one.rule.name])
        #expect(program.evaluator.firing.isEmpty)
    }

    @Test("a program that was started again, with other numbers, causes no alert", arguments: RuleCase.all)
    func restart(_ one: RuleCase) {
        var program = WatchedProgram([one.rule])
        program.run(one.past, each: one.normal)
        program.restart()
        #expect(program.run(.seconds(1200), each: one.normal).isEmpty)
    }

    @Test("Prometheus gets each rule, and promtool has a test for it")
    func prometheus() throws {
        let names = AlertRule.prometheusFile.matches(of: /- alert: (\w+)/).map { String($0.output.1) }
        #expect(names == AlertRule.builtIn.map(\.name))
        let tests = try Self.checkout("Docs/Monitoring/holdfast.rules.test.yml")
        for name in names { #expect(tests.contains("ALERTS{alertname=\"\(name)\""), "\(name)") }
    }

    @Test("all metrics exist")
    func metrics() throws {
        let names =
            try Self.checkout("Sources/Locks/Holdfast/Observability/LockNames.swift")
            + Self.checkout("Sources/Cache/HoldfastCache/Statistics/CacheNames.swift")
        for metric in AlertRule.builtIn.flatMap(\.metrics) { #expect(names.contains("\"\(metric)\""), "\(metric)") }
    }

    /// A file of this checkout.
    private static func checkout(_ path: String) throws -> String {
        let folder = URL(filePath: #filePath).resolvingSymlinksInPath().deletingLastPathComponent()
        return try String(contentsOf: folder.appending(path: "../../../../\(path)"), encoding: .utf8)
    }
}
