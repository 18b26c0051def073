// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Delivers alerts to one sink, one notification after the other.
final class AlertDelivery: Sendable {
    private enum Outcome: Sendable {
        case delivered
        case refused(String)
        case failed(String)
        case timedOut
    }

    private let sink: any AlertSink
    private let onFailure: @Sendable (String) -> Void
    private let queue: Mutex<AlertDeliveryQueue>
    private let additions: AsyncStream<Void>
    private let wake: AsyncStream<Void>.Continuation

    init(to sink: any AlertSink, configuration: AlertConfiguration) {
        self.sink = sink
        self.onFailure = configuration.onFailure
        self.queue = Mutex(AlertDeliveryQueue(grouping: sink.grouping, capacity: configuration.maximumWaiting))
        (self.additions, self.wake) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    /// Adds alerts.
    ///
    /// Returns at once.
    func add(_ alerts: [Alert]) {
        self.queue.withLock { $0.add(alerts) }
        self.wake.yield()
    }

    /// Repeats the firing alerts as often as the sink needs them, until the task is cancelled.
    func refresh<C: Clock>(clock: C) async where C.Instant == ContinuousClock.Instant {
        guard let interval = self.sink.refreshInterval.map({ max($0, .seconds(1)) }) else { return }
        while (try? await clock.sleep(until: clock.now.advanced(by: interval), tolerance: nil)) != nil {
            self.queue.withLock { $0.refresh() }
            self.wake.yield()
        }
    }

    /// Delivers until the task is cancelled.
    func run<C: Clock>(clock: C) async where C.Instant == ContinuousClock.Instant {
        for await _ in self.additions {
            while !Task.isCancelled, let notification = self.queue.withLock({ $0.next() }) {
                let problem: String
                switch await self.deliver(notification, clock: clock) {
                case .delivered:
                    self.queue.withLock { $0.finish() }
                    continue
                case .refused(let reason):
                    self.queue.withLock { $0.finish() }
                    self.onFailure("alerts: \(self.sink.name) refused a notification: \(reason)")
                    continue
                case .failed(let reason): problem = reason
                case .timedOut: problem = "no end after \(AlertText.duration(self.sink.timeLimit.inSeconds))"
                }
                let pause = self.queue.withLock { $0.retry() }
                if Task.isCancelled { return }
                self.onFailure(
                    "alerts: \(self.sink.name) failed, and tries again in \(AlertText.duration(pause.inSeconds)): \(problem)"
                )
                try? await clock.sleep(until: clock.now.advanced(by: pause), tolerance: nil)
            }
        }
    }

    private func deliver<C: Clock>(_ notification: AlertNotification, clock: C) async -> Outcome
    where C.Instant == ContinuousClock.Instant {
        let sink = self.sink
        return await withTaskGroup(of: Outcome.self) { group in
            group.addTask {
                do {
                    try await sink.deliver(notification)
                    return .delivered
                } catch let error as AlertRefusal {
                    return .refused(error.description)
                } catch {
                    return Task.isCancelled ? .timedOut : .failed("\(error)")
                }
            }
            group.addTask {
                try? await clock.sleep(until: clock.now.advanced(by: sink.timeLimit), tolerance: nil)
                return .timedOut
            }
            let first = await group.next() ?? .timedOut
            group.cancelAll()
            // A sink can succeed or refuse at the moment of its timeout.
            guard case .timedOut = first, let last = await group.next() else { return first }
            return last
        }
    }
}
