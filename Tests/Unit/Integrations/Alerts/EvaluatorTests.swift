// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastAlerts

@Suite("Evaluation")
struct EvaluatorTests {
    private static let host = ["host": "a"]

    /// A program whose load is 20, where 10 is the limit.
    private static func busy(_ rule: AlertRule) -> WatchedProgram {
        var program = WatchedProgram([rule])
        program.set("load", Self.host, to: 20)
        return program
    }

    @Test("a condition must hold for its time")
    func duration() {
        var program = Self.busy(.gauge(for: .seconds(60)))
        #expect(program.run(.seconds(60)).isEmpty)
        program.set("load", Self.host, to: 10)
        program.pass()
        program.set("load", Self.host, to: 20)
        #expect(program.run(.seconds(60)).isEmpty, "the time begins anew")
        #expect(program.pass().map(\.status) == [.firing])
    }

    @Test("a value around the limit causes one alert")
    func hysteresis() {
        var program = Self.busy(.gauge())
        #expect(program.pass().map(\.status) == [.firing])
        for value in [9.0, 11, 8.1, 12, 9, 9, 9, 9, 9, 9] {
            program.set("load", Self.host, to: value)
            #expect(program.pass().isEmpty, "\(value)")
        }
        program.set("load", Self.host, to: 8)
        #expect(program.run(.seconds(60)).isEmpty, "it must stay low for a minute")
        #expect(program.pass().map(\.status) == [.resolved])
    }

    @Test("limits")
    func limits() {
        #expect(AlertLimit.above(10).end == 8)
        #expect(AlertLimit.above(-10).end == -12)
        #expect(AlertLimit.above(10, until: 12).end == 10, "an end beyond the limit would never be an end")
        #expect(AlertLimit.below(10).end == 10)
        #expect(AlertLimit.below(10, until: 5).end == 10)
    }

    @Test("each combination of labels has an alert of its own")
    func labels() {
        var program = WatchedProgram([.gauge()], labels: ["job": "shop", "host": "unused"])
        program.set("load", ["host": "a", "core": "0"], to: 6)
        program.set("load", ["host": "a", "core": "1"], to: 6)
        program.set("load", ["host": "b", "core": "0"], to: 6)
        #expect(program.pass().map(\.labels) == [["job": "shop", "host": "a"]])
        program.set("load", ["host": "b", "core": "1"], to: 6)
        #expect(program.pass().map(\.labels) == [["job": "shop", "host": "b"]])
        #expect(program.evaluator.firing.map(\.value) == [12, 12])
    }

    @Test("missing data neither begin nor end an alert")
    func missing() {
        var program = Self.busy(.gauge(for: .seconds(300)))
        program.run(.seconds(150))
        for _ in 0..<100 { #expect(program.pass(samples: []).isEmpty) }
        #expect(program.run(.seconds(300)).isEmpty, "time without data does not count")
        #expect(program.pass().map(\.status) == [.firing])
        for _ in 0..<100 { #expect(program.pass(samples: []).isEmpty) }
        #expect(program.evaluator.firing.count == 1)
    }

    @Test("an alert whose metrics are gone for a day ends and says so")
    func forgotten() throws {
        var program = Self.busy(.gauge())
        program.pass()
        var messages: [Alert] = []
        for _ in 0..<1500 where messages.isEmpty { messages = program.pass(.seconds(60), samples: []) }
        let alert = try #require(messages.first)
        #expect(alert.status == .resolved)
        #expect(alert.isDataMissing)
        #expect(alert.endsAt?.timeIntervalSince(alert.startsAt) == 86_400)
        #expect(alert.text.contains("no metrics for a day"))
    }

    @Test("values that are no numbers count as missing")
    func notNumbers() {
        var program = Self.busy(.gauge())
        program.pass()
        for value in [Double.nan, .infinity, -.infinity] {
            program.set("load", Self.host, to: value)
            #expect(program.run(.seconds(600)).isEmpty)
        }
    }

    @Test("a machine that slept neither begins nor ends an alert")
    func sleep() {
        var program = Self.busy(.gauge(for: .seconds(300), calm: .seconds(300)))
        program.run(.seconds(150))
        #expect(program.pass(.seconds(28_800)).isEmpty)
        #expect(program.run(.seconds(285)).isEmpty)
        #expect(program.pass().map(\.status) == [.firing])
        program.set("load", Self.host, to: 1)
        program.run(.seconds(150))
        #expect(program.pass(.seconds(28_800)).isEmpty)
        #expect(program.run(.seconds(285)).isEmpty)
        #expect(program.pass().map(\.status) == [.resolved])
    }

    @Test("a lock that was lost while the machine slept is reported")
    func lossInSleep() {
        var program = WatchedProgram()
        let labels = ["store": "redis", "reason": "expired"]
        program.set("holdfast_lock_losses_total", labels, to: 0)
        program.run(.seconds(60))
        program.set("holdfast_lock_losses_total", labels, to: 1)
        #expect(program.pass(.seconds(28_800)).map(\.name) == ["HoldfastLockLost"])
        #expect(program.run(.seconds(1200)).map(\.status) == [.resolved])
    }

    @Test("an instant before the former one does no harm")
    func backwards() {
        var program = Self.busy(.gauge(for: .seconds(60)))
        program.pass()
        #expect(program.pass(.seconds(-86_400)).isEmpty)
        #expect(program.run(.seconds(45)).isEmpty)
        #expect(program.pass().map(\.status) == [.firing])
    }

    @Test("the time of day may jump")
    func date() throws {
        var program = Self.busy(.gauge(for: .seconds(60)))
        program.pass()
        program.date += 1_000_000
        #expect(program.run(.seconds(45)).isEmpty)
        #expect(program.pass().count == 1)
        program.set("load", Self.host, to: 0)
        program.date -= 5_000_000
        let end = try #require(program.run(.seconds(75)).first)
        #expect(end.endsAt == end.startsAt + 135, "an alert does not end before it begins")
        for seconds in [Double.nan, .infinity, -.infinity, 1e300] {
            program.date = Date(timeIntervalSince1970: seconds)
            program.set("load", Self.host, to: 20)
            for alert in program.pass() { #expect(!alert.text.isEmpty) }
            program.set("load", Self.host, to: 0)
            for alert in program.run(.seconds(90)) { #expect(!alert.text.isEmpty) }
        }
    }

    @Test("counters: a first event counts, what happened before does not")
    func counters() {
        let rule = AlertRule("Failed", when: .increase(of: "failed_total", within: .seconds(60)), is: .above(0))
        var program = WatchedProgram([rule])
        program.pass()
        program.set("failed_total", to: 1000)
        #expect(program.pass().isEmpty, "nothing was known of the program")
        program.add(1, to: "failed_total", ["code": "7"])
        #expect(program.pass().map(\.value) == [1], "a new series of a known program begins at 0")
        program.run(.seconds(600))
        #expect(program.evaluator.firing.isEmpty)
        program.set("failed_total", ["instance": "b"], to: 1000)
        #expect(program.pass().isEmpty, "another program is new")
        program.set("failed_total", ["instance": "b"], to: 2)
        #expect(program.pass().map(\.value) == [2], "it failed twice since it was started again")
    }

    @Test("only the increase in the window counts")
    func window() {
        let rule = AlertRule("Sales", when: .increase(of: "sales_total", within: .seconds(600)), is: .above(30))
        var program = WatchedProgram([rule])
        program.run(.seconds(3600)) { $0.add(1, to: "sales_total") }
        #expect(program.evaluator.firing.map(\.value) == [40])
        #expect(program.messages.count == 1)
    }

    @Test("a rate has a minimum of traffic")
    func traffic() {
        let share = AlertMeasure.share(of: "failed_total", in: "all_total", within: .seconds(60), minimumRate: 1)
        var program = WatchedProgram([AlertRule("Failed", when: share, is: .above(0.5))])
        let few = program.run(.seconds(600)) {
            $0.add(10, to: "failed_total")
            $0.add(10, to: "all_total")
        }
        #expect(few.isEmpty)
        let many = program.run(.seconds(600)) {
            $0.add(100, to: "failed_total")
            $0.add(100, to: "all_total")
        }
        #expect(many.map(\.status) == [.firing])
        let none = program.run(.seconds(600))
        #expect(none.map(\.value) == [nil], "without traffic there are no failures")
    }

    @Test("the hit rate of a cache that is new or was restarted is not compared")
    func coldCache() {
        var program = WatchedProgram()
        func reads(_ hits: Double) -> (inout WatchedProgram) -> Void {
            {
                $0.add(hits, to: "holdfast_cache_requests_total", ["cache": "shop", "result": "hit"])
                $0.add(100 - hits, to: "holdfast_cache_requests_total", ["cache": "shop", "result": "miss"])
            }
        }
        #expect(program.run(.seconds(1500), each: reads(90)).isEmpty)
        #expect(program.run(.seconds(1500), each: reads(40)).isEmpty, "too little is known")
        program.run(.seconds(7200), each: reads(90))
        program.restart()
        #expect(program.run(.seconds(1500), each: reads(10)).isEmpty, "the memory is empty after a restart")
        #expect(program.run(.seconds(3600), each: reads(90)).isEmpty)
        #expect(program.run(.seconds(1800), each: reads(40)).map(\.name) == ["HoldfastCacheHitRateFell"])
    }

    @Test("of several rules with one name the last one counts")
    func replaced() {
        var rule = AlertRule.lockWaitLong
        rule.condition.limit = .above(5)
        var program = WatchedProgram(AlertRule.builtIn + [rule])
        #expect(program.evaluator.rules.count == AlertRule.builtIn.count)
        program.set("holdfast_lock_oldest_wait_seconds", to: 6)
        #expect(program.run(.seconds(600)).count == 1)
    }

    @Test("more series than there is memory for are ignored")
    func tooMany() {
        var table = SeriesTable(capacity: 2)
        for snapshot in 1...3 {
            table.begin(at: AlertTime())
            let changes = ["a", "b", "c"].map { table.add(MetricSample($0, value: Double(snapshot)))?.increase }
            #expect(changes == (snapshot == 1 ? [0, 0, nil] : [1, 1, nil]))
        }
    }

    /// Whatever happens to metrics and clocks, begin and end of an alert alternate.
    @Test("one message for each change of state", arguments: UInt64(1)...Trials.count(quick: 10, thorough: 1000))
    func alternates(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let counter = AlertRule(
            "Failing",
            when: .share(of: "failed_total", in: "all_total", within: .seconds(60)),
            is: .above(0.5),
            for: .seconds(30),
            per: ["host"]
        )
        var program = WatchedProgram([.gauge(for: .seconds(Int.random(in: 0...60, using: &random))), counter])
        var firing: Set<[String]> = []
        for _ in 0..<250 {
            for host in ["a", "b"] where Int.random(in: 0..<4, using: &random) == 0 {
                program.set("load", ["host": host], to: Double.random(in: 5...14, using: &random))
                program.add(Double.random(in: 0...40, using: &random), to: "failed_total", ["host": host])
                program.add(40, to: "all_total", ["host": host])
            }
            var step = WatchedProgram.step
            var samples: [MetricSample]?
            switch Int.random(in: 0..<40, using: &random) {
            case 0: samples = []
            case 1: program.restart()
            case 2: step = .seconds(Int.random(in: -100_000...100_000, using: &random))
            case 3: program.date += Double.random(in: -1e6...1e6, using: &random)
            case 4: samples = program.samples.filter { _ in Bool.random(using: &random) }
            default: break
            }
            for alert in program.pass(step, samples: samples) {
                let key = [alert.name, alert.labels["host"] ?? ""]
                if alert.status == .firing {
                    #expect(firing.insert(key).inserted, "\(key) began twice")
                } else {
                    #expect(firing.remove(key) != nil, "\(key) ended without a begin")
                    #expect(alert.endsAt.map { $0 >= alert.startsAt } == true)
                }
            }
            #expect(Set(program.evaluator.firing.map { [$0.name, $0.labels["host"] ?? ""] }) == firing)
        }
        #expect(program.messages.count > 2)
    }
}
