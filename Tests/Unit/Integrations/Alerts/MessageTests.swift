// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAlerts
import Testing

@Suite("Messages")
struct MessageTests {
    /// A store that does not answer, from 03:12 to 03:26 UTC.
    static func outage(labels: [String: String] = [:]) -> (begin: Alert?, end: Alert?) {
        var rule = AlertRule.renewalsUnanswered
        rule.calm = .zero
        var program = WatchedProgram([rule], labels: labels)
        func renewals(_ unknown: Double) -> (inout WatchedProgram) -> Void {
            {
                $0.add(100 - unknown, to: "holdfast_lock_renewals_total", ["store": "redis", "outcome": "renewed"])
                $0.add(unknown, to: "holdfast_lock_renewals_total", ["store": "redis", "outcome": "unknown"])
            }
        }
        program.run(.seconds(675), each: renewals(0))
        let begin = program.run(.seconds(795), each: renewals(62)).first
        return (begin, program.run(.seconds(600), each: renewals(0)).first)
    }

    @Test("a message says what is wrong, since when, how much, and what to do")
    func text() throws {
        let (begin, end) = Self.outage(labels: ["job": "shop"])
        #expect(
            try #require(begin).text == """
                CRITICAL HoldfastRenewalsUnanswered (job shop, store redis): The redis store does not answer renewals. \
                54.3 % (limit 20 %) since 2026-12-21 03:12 UTC (60 s). Locks are lost when about 90 % of their lease is \
                over. Next step: holdfast doctor
                """
        )
        #expect(
            try #require(end).text == """
                RESOLVED HoldfastRenewalsUnanswered (job shop, store redis): The redis store does not answer renewals. \
                It lasted from 2026-12-21 03:12 UTC to 2026-12-21 03:26 UTC (14 min).
                """
        )
    }

    @Test("a rule in one line has a text")
    func plain() throws {
        let rule = AlertRule("JobsWaiting", when: .value(of: "jobs_waiting"), is: .above(100), per: ["queue"])
        var program = WatchedProgram([rule])
        program.set("jobs_waiting", ["queue": "mail"], to: 12_345)
        let alert = try #require(program.pass().first)
        #expect(
            alert.text == """
                WARNING JobsWaiting (queue mail): jobs_waiting is above its limit. 12345 (limit 100) since 2026-12-21 \
                03:00 UTC (0 ms).
                """
        )
    }

    @Test("names from outside cannot add lines or commands")
    func foreign() throws {
        var program = WatchedProgram()
        let cache = "a'; reboot\n\u{1B}[2J"
        program.set("holdfast_cache_weight", ["cache": cache], to: 1000)
        program.set("holdfast_cache_capacity", ["cache": cache], to: 1000)
        let alert = program.run(.seconds(2400)) {
            $0.add(100, to: "holdfast_cache_requests_total", ["cache": cache, "result": "miss"])
            $0.add(100, to: "holdfast_cache_removals_total", ["cache": cache, "cause": "evicted"])
        }.first
        #expect(try #require(alert).nextStep == "holdfast cache stats 'a'\\''; reboot  [2J'")
        #expect(alert?.text.contains { $0.isNewline || $0 == "\u{1B}" } == false)
    }

    @Test("long names are cut")
    func long() throws {
        var program = WatchedProgram([.gauge()])
        program.set("load", ["host": String(repeating: "a", count: 100_000)], to: 20)
        let alert = try #require(program.pass().first)
        #expect(alert.text.count < 1000)
        #expect(alert.labels["host"]?.count == 100_000)
    }

    @Test(
        "values have units",
        arguments: [
            (AlertMeasure.value(of: "a_seconds"), 0.25, "250 ms"), (.value(of: "a_seconds"), 5.25, "5.25 s"),
            (.value(of: "a_seconds"), 600, "10 min"), (.value(of: "a_seconds"), 36_000, "10 h"),
            (.value(of: "a_seconds"), 864_000, "10 days"), (.value(of: "a_bytes"), 5_242_880, "5 MiB"),
            (.value(of: "a"), 1234.5, "1235"), (.value(of: "a"), 1e300, "1e+300"),
            (.ratio(of: "a", to: "b"), 0.9512, "95.1 %"),
        ]
    )
    func units(_ measure: AlertMeasure, _ limit: Double, _ text: String) throws {
        var program = WatchedProgram([AlertRule("A", when: measure, is: .below(limit))])
        for name in ["a", "a_seconds", "a_bytes"] { program.set(name, to: 0) }
        program.set("b", to: 1)
        #expect(try #require(program.pass().first).measured.hasSuffix("(minimum \(text))"))
    }

    @Test("many alerts become a few lines, the urgent ones first")
    func many() {
        var program = WatchedProgram()
        for number in 0..<50 {
            program.set("holdfast_lock_oldest_wait_seconds", ["store": "\(number)"], to: 1000)
            program.set("holdfast_lock_losses_total", ["store": "\(number)"], to: 0)
            program.set("holdfast_lock_outlived_total", ["store": "\(number)"], to: 0)
        }
        program.run(.seconds(45))
        for number in 0..<50 { program.set("holdfast_lock_losses_total", ["store": "\(number)"], to: 1) }
        program.set("holdfast_lock_outlived_total", ["store": "1"], to: 1)
        let alerts = program.run(.seconds(45))
        #expect(alerts.count == 101)
        let lines = AlertNotification(alerts, omitted: 3).lines(limit: 4)
        #expect(lines.count == 4)
        #expect(lines.first?.hasPrefix("CRITICAL HoldfastWorkOutlivedLease") == true)
        #expect(
            lines.last == """
                101 more alerts: HoldfastLockLost firing (48), HoldfastLockWaitLong firing (50), 3 that could not be kept
                """
        )
    }
}
