// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAlerts
import Synchronization

/// The metrics of a program, and an evaluator that looks at them every 15 s.
struct WatchedProgram {
    static let step: Duration = .seconds(15)

    var evaluator: AlertEvaluator
    var instant = ContinuousClock.now
    var date = Date(timeIntervalSince1970: 1_797_822_000)  // 2026-12-21 03:00 UTC
    /// All messages so far.
    private(set) var messages: [Alert] = []
    private var values: [MetricSample.Series: Double] = [:]

    init(_ rules: [AlertRule] = AlertRule.builtIn, labels: [String: String] = [:]) {
        self.evaluator = AlertEvaluator(rules: rules, interval: Self.step, labels: labels)
    }

    var samples: [MetricSample] {
        self.values.map { MetricSample($0.key.name, labels: $0.key.labels, value: $0.value) }
    }

    mutating func set(_ name: String, _ labels: [String: String] = [:], to value: Double) {
        self.values[.init(name: name, labels: labels)] = value
    }

    mutating func add(_ amount: Double, to name: String, _ labels: [String: String] = [:]) {
        self.values[.init(name: name, labels: labels), default: 0] += amount
    }

    /// Records a time in a histogram.
    mutating func record(_ seconds: Double, in name: String, _ labels: [String: String] = [:], count: Double = 1) {
        for limit in [0.1, 1, 5, 10, 30, .infinity] {
            let label = limit.isFinite ? "\(limit)" : "+Inf"
            self.add(seconds <= limit ? count : 0, to: name + "_bucket", labels.merging(["le": label]) { $1 })
        }
    }

    /// All counters start at 0, as after a restart.
    mutating func restart() { self.values = [:] }

    /// Lets time pass, with one evaluation.
    @discardableResult
    mutating func pass(_ duration: Duration = Self.step, samples: [MetricSample]? = nil) -> [Alert] {
        self.instant += duration
        self.date += duration / .seconds(1)
        let changes = self.evaluator.evaluate(samples ?? self.samples, at: self.instant, date: self.date)
        self.messages += changes
        return changes
    }

    /// Lets time pass, with an evaluation after each step.
    ///
    /// - Returns: The messages in that time.
    @discardableResult
    mutating func run(_ duration: Duration, each change: (inout WatchedProgram) -> Void = { _ in }) -> [Alert] {
        let count = self.messages.count
        for _ in 0..<Int(duration / Self.step) {
            change(&self)
            self.pass()
        }
        return Array(self.messages[count...])
    }
}

extension MetricSample {
    struct Series: Hashable {
        let name: String
        let labels: [String: String]
    }
}

/// A sink that remembers what it got, and does what a test says.
final class TestSink: AlertSink {
    let name: String
    let grouping: AlertGrouping
    let refreshInterval: Duration?
    private let received = Mutex<[AlertNotification]>([])
    private let action: @Sendable (Int) async throws -> Void

    /// - Parameters:
    ///   - name: The name.
    ///   - grouping: Which alerts come together.
    ///   - refreshInterval: How often it needs firing alerts again.
    ///   - action: Called with the number of the delivery, from 1.
    init(
        _ name: String = "test",
        grouping: AlertGrouping = .together,
        refreshInterval: Duration? = nil,
        action: @escaping @Sendable (Int) async throws -> Void = { _ in }
    ) {
        self.name = name
        self.grouping = grouping
        self.refreshInterval = refreshInterval
        self.action = action
    }

    var notifications: [AlertNotification] { self.received.withLock { $0 } }

    func deliver(_ notification: AlertNotification) async throws {
        let count = self.received.withLock { received in
            received.append(notification)
            return received.count
        }
        try await self.action(count)
    }
}

/// A rule for a gauge, with short times.
extension AlertRule {
    static func gauge(_ name: String = "Busy", for duration: Duration = .zero, calm: Duration = .seconds(60))
        -> AlertRule
    {
        var rule = AlertRule(name, when: .value(of: "load"), is: .above(10), for: duration, per: ["host"])
        rule.calm = calm
        return rule
    }
}
