// SPDX-License-Identifier: Apache-2.0

public import HoldfastSystem

/// Watches the metrics of a program, and tells people when something is wrong.
///
/// It needs no Prometheus and no configuration:
///
/// ```swift
/// let metrics = PrometheusMetrics()
/// MetricsSystem.bootstrap(metrics)
///
/// let alerts = AlertService(sinks: [LogAlertSink { line in logger.warning("\(line)") }]) {
///     MetricSample.samples(in: metrics.text())
/// }
/// await alerts.run()      // until the task is cancelled
/// ```
///
/// Each sink has a queue of its own. A sink that is slow or fails delays neither other sinks nor the evaluation.
public struct AlertService: Sendable {
    private let rules: [AlertRule]
    private let sinks: [any AlertSink]
    private let configuration: AlertConfiguration
    private let samples: @Sendable () async throws -> [MetricSample]

    /// Creates a service.
    ///
    /// - Parameters:
    ///   - rules: The rules. Of several rules with one name, the last one counts.
    ///   - sinks: Where alerts are delivered.
    ///   - configuration: Times, limits and labels.
    ///   - samples: Reads all metrics. The next evaluation waits for it, so it needs a time limit of its own where it asks
    ///     another program.
    public init(
        rules: [AlertRule] = AlertRule.builtIn,
        sinks: [any AlertSink],
        configuration: AlertConfiguration = AlertConfiguration(),
        samples: @escaping @Sendable () async throws -> [MetricSample]
    ) {
        self.rules = rules
        self.sinks = sinks
        self.configuration = configuration
        self.samples = samples
    }

    /// Watches until the task is cancelled.
    ///
    /// Alerts that wait for delivery are then dropped.
    public func run() async { await self.run(clock: ContinuousClock()) { Date.now } }

    /// Watches with a clock of its own, for tests.
    ///
    /// - Parameters:
    ///   - clock: Measures all times. It must continue to run while the machine sleeps.
    ///   - date: Returns the time of day.
    public func run<C: Clock>(clock: C, date: @escaping @Sendable () -> Date) async
    where C.Instant == ContinuousClock.Instant {
        let deliveries = self.sinks.map { AlertDelivery(to: $0, configuration: self.configuration) }
        await withTaskGroup(of: Void.self) { group in
            for delivery in deliveries {
                group.addTask { await delivery.run(clock: clock) }
                group.addTask { await delivery.refresh(clock: clock) }
            }
            await self.evaluate(clock: clock, date: date) { alerts in
                for delivery in deliveries { delivery.add(alerts) }
            }
            group.cancelAll()
        }
    }

    private func evaluate<C: Clock>(
        clock: C,
        date: @Sendable () -> Date,
        report: ([Alert]) -> Void
    ) async where C.Instant == ContinuousClock.Instant {
        let interval = min(max(self.configuration.interval, .milliseconds(100)), .seconds(86_400))
        var evaluator = AlertEvaluator(rules: self.rules, interval: interval, labels: self.configuration.labels)
        var reminders = AlertReminders(interval: self.configuration.repeatInterval)
        while !Task.isCancelled {
            var samples: [MetricSample] = []
            do {
                samples = try await self.samples()
            } catch {
                if Task.isCancelled { return }
                self.configuration.onFailure("alerts: the metrics cannot be read: \(error)")
            }
            let changes = evaluator.evaluate(samples, at: clock.now, date: date())
            let repeated = reminders.due(firing: evaluator.firing, at: evaluator.observed)
            if !changes.isEmpty || !repeated.isEmpty { report(changes + repeated) }
            do { try await clock.sleep(until: clock.now.advanced(by: interval), tolerance: nil) } catch { return }
        }
    }
}
