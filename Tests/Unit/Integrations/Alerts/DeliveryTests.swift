// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastAlerts

/// An alert service in a simulation.
private final class Watch: Sendable {
    let clock: ManualClock
    let loads = Mutex<[String: Double]>(["a": 20])
    let failures = Mutex<[String]>([])

    init(_ clock: ManualClock) { self.clock = clock }

    /// Runs a service until a function returns.
    func run(
        _ sinks: [TestSink],
        configuration: AlertConfiguration = AlertConfiguration(),
        while body: @Sendable () async throws -> Void
    ) async throws {
        var configuration = configuration
        configuration.onFailure = { text in self.failures.withLock { $0.append(text) } }
        let service = AlertService(rules: [.gauge()], sinks: sinks, configuration: configuration) {
            self.loads.withLock { loads in loads.map { MetricSample("load", labels: ["host": $0.key], value: $0.value) }
            }
        }
        let start = Date(timeIntervalSince1970: 1_797_822_000)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                await service.run(clock: self.clock) { start + self.clock.elapsed / .seconds(1) }
            }
            try await body()
            group.cancelAll()
        }
    }
}

@Suite("Delivery", .timeLimit(.minutes(2)))
struct DeliveryTests {
    private struct Broken: Error {}

    @Test("a sink that hangs or fails delays no other one")
    func independent() throws {
        try simulate { clock in
            let good = TestSink("good")
            let hanging = TestSink("hanging") { _ in
                for await _ in AsyncStream<Never>.makeStream().stream {}  // until it is cancelled
                throw CancellationError()
            }
            let broken = TestSink("broken") { _ in throw Broken() }
            let watch = Watch(clock)
            try await watch.run([hanging, broken, good]) {
                try await clock.wait { good.notifications.count == 1 }
                watch.loads.withLock { $0["b"] = 20 }
                try await clock.wait { good.notifications.count == 2 }
                try await clock.wait { hanging.notifications.count >= 2 && broken.notifications.count >= 3 }
            }
            #expect(good.notifications.map { $0.alerts.map(\.labels["host"]) } == [["a"], ["b"]])
            #expect(Set(hanging.notifications.last?.alerts.map(\.labels["host"]) ?? []) == ["a", "b"])
        }
    }

    @Test("a failed delivery is repeated after longer and longer pauses")
    func backOff() throws {
        try simulate { clock in
            let watch = Watch(clock)
            let times = Mutex<[Duration]>([])
            let sink = TestSink { count in
                times.withLock { $0.append(clock.elapsed) }
                if count < 9 { throw Broken() }
            }
            try await watch.run([sink]) { try await clock.wait { sink.notifications.count == 9 } }
            let pauses = [1, 2, 4, 8, 16, 32, 60, 60]
            let passed = times.withLock { times in zip(times.dropFirst(), times).map { $0 - $1 } }
            #expect(passed == pauses.map { .seconds($0) })
            let failures = watch.failures.withLock { $0 }
            #expect(failures.count == pauses.count)
            #expect(zip(failures, pauses).allSatisfy { $0.contains("test failed, and tries again in \($1) s:") })
        }
    }

    @Test("a sink that forgets alerts gets them again until they end, and no other one does")
    func refresh() throws {
        try simulate { clock in
            let (forgetful, other) = (TestSink(refreshInterval: .seconds(60)), TestSink())
            let watch = Watch(clock)
            try await watch.run([forgetful, other]) {
                try await clock.sleep(for: .seconds(310))
                #expect(forgetful.notifications.count == 6 && other.notifications.count == 1)
                watch.loads.withLock { $0["a"] = 0 }
                try await clock.sleep(for: .seconds(600))
            }
            let statuses = forgetful.notifications.map(\.status)
            #expect(statuses == Array(repeating: .firing, count: 7) + [.resolved])
        }
    }

    @Test("a refused alert is not repeated, and the next one is delivered")
    func refusal() throws {
        try simulate { clock in
            let watch = Watch(clock)
            let sink = TestSink { if $0 == 1 { throw AlertRefusal("no") } }
            try await watch.run([sink]) {
                try await clock.sleep(for: .seconds(600))
                #expect(sink.notifications.count == 1)
                watch.loads.withLock { $0["b"] = 20 }
                try await clock.wait { sink.notifications.count == 2 }
            }
            #expect(sink.notifications.last?.alerts.map(\.labels["host"]) == ["b"])
            #expect(sink.notifications.last?.ongoing.map(\.labels["host"]) == ["a"])
            #expect(watch.failures.withLock { $0 } == ["alerts: test refused a notification: no"])
        }
    }

    @Test("after an outage a sink gets the present state, in one message")
    func outage() throws {
        try simulate { clock in
            let isDown = Mutex(true)
            let sink = TestSink { _ in if isDown.withLock({ $0 }) { throw Broken() } }
            let watch = Watch(clock)
            try await watch.run([sink]) {
                try await clock.wait { sink.notifications.count == 1 }
                watch.loads.withLock { $0 = ["a": 0, "b": 20, "c": 20] }
                try await clock.sleep(for: .seconds(300))
                watch.loads.withLock { $0["b"] = 0 }
                try await clock.sleep(for: .seconds(300))
                let attempts = sink.notifications.count
                isDown.withLock { $0 = false }
                try await clock.sleep(for: .seconds(600))
                #expect(sink.notifications.count == attempts + 1)
            }
            let states = sink.notifications.last?.alerts.map { "\($0.labels["host"] ?? "") \($0.status)" }
            #expect(states == ["c firing", "a resolved", "b resolved"])
        }
    }

    @Test("an alert that still fires is repeated after 4 hours, or never", arguments: [true, false])
    func reminders(isOn: Bool) throws {
        try simulate { clock in
            var configuration = AlertConfiguration()
            configuration.interval = .seconds(600)
            if !isOn { configuration.repeatInterval = nil }
            let sink = TestSink()
            let watch = Watch(clock)
            try await watch.run([sink], configuration: configuration) {
                try await clock.wait { sink.notifications.count == 1 }
                try await clock.sleep(for: .seconds(30_000))
            }
            let alerts = sink.notifications.flatMap(\.alerts)
            #expect(alerts.map(\.isReminder) == (isOn ? [false, true, true] : [false]))
            #expect(alerts.allSatisfy { $0.startsAt == alerts[0].startsAt })
            if isOn {
                #expect(alerts[1].updatedAt.timeIntervalSince(alerts[0].updatedAt) == 14_400)
                #expect(alerts[1].text.hasPrefix("STILL WARNING"))
            }
        }
    }

    @Test("an alert that nobody got yet is not a reminder")
    func undelivered() throws {
        var queue = AlertDeliveryQueue(grouping: .together, capacity: 10)
        var alert = Alert.test(at: Date(timeIntervalSince1970: 0))
        queue.add([alert])
        alert.isReminder = true
        queue.add([alert])
        #expect(queue.next()?.alerts.map(\.isReminder) == [false])
        queue.add([alert])
        #expect(queue.retry() == .seconds(1))
        #expect(queue.next()?.alerts.map(\.isReminder) == [false])
        queue.finish()
        queue.add([alert])
        #expect(queue.next()?.alerts.map(\.isReminder) == [true])
        #expect(queue.next() == nil)
    }

    @Test("alerts that begin together arrive together")
    func together() throws {
        try simulate { clock in
            let watch = Watch(clock)
            watch.loads.withLock { loads in for host in 0..<40 { loads["\(host)"] = 20 } }
            let (all, byRule) = (TestSink(), TestSink(grouping: .byRule))
            try await watch.run([all, byRule]) {
                try await clock.wait { all.notifications.count == 1 && byRule.notifications.count == 1 }
            }
            #expect(all.notifications.first?.alerts.count == 41)
            #expect(all.notifications.first?.groupLabels == [:])
            #expect(byRule.notifications.first?.groupLabels == ["alertname": "Busy"])
        }
    }

    @Test("a queue is bounded, and says what it left out")
    func bounded() throws {
        try simulate { clock in
            var configuration = AlertConfiguration()
            configuration.maximumWaiting = 5
            let watch = Watch(clock)
            watch.loads.withLock { loads in for host in 0..<40 { loads["\(host)"] = 20 } }
            let sink = TestSink()
            try await watch.run([sink], configuration: configuration) {
                try await clock.wait { sink.notifications.count == 1 }
            }
            #expect(sink.notifications.first?.alerts.count == 5)
            #expect(sink.notifications.first?.omitted == 36)
        }
    }

    @Test("metrics that cannot be read are reported, and do not end the service")
    func unreadable() throws {
        try simulate { clock in
            let calls = Mutex(0)
            let failures = Mutex<[String]>([])
            var configuration = AlertConfiguration()
            configuration.onFailure = { text in failures.withLock { $0.append(text) } }
            let sink = TestSink()
            let service = AlertService(rules: [.gauge()], sinks: [sink], configuration: configuration) {
                let count = calls.withLock { calls in
                    calls += 1
                    return calls
                }
                if count < 3 { throw Broken() }
                return [MetricSample("load", value: 20)]
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { await service.run(clock: clock) { Date(timeIntervalSince1970: 0) } }
                defer { group.cancelAll() }
                try await clock.wait { !sink.notifications.isEmpty }
            }
            #expect(failures.withLock { $0.count } == 2)
        }
    }
}
