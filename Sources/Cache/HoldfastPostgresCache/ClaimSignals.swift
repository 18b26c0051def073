// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgresClient
import Synchronization

/// Wakes the loads that wait when a claim has ended in the database; it sends nothing while none waits.
final class ClaimSignals: Sendable {
    private let listener: PostgresListener
    private let waiters = Mutex<[ObjectIdentifier: Wakeup]>([:])
    /// Woken by each new waiter.
    private let demand = Wakeup()
    private let isRunning = Atomic(false)

    init(in pool: PostgresPool) { self.listener = PostgresListener(to: "\(pool.settings.schema) claims", in: pool) }

    /// Whether notifications reach the waiters.
    var areArriving: Bool { self.isRunning.load(ordering: .relaxed) && self.listener.isListening }

    func subscribe(_ event: Wakeup) -> SignalSubscription {
        self.waiters.withLock { $0[ObjectIdentifier(event)] = event }
        self.demand.wake(.signal)
        return SignalSubscription { self.waiters.withLock { $0[ObjectIdentifier(event)] = nil } }
    }

    /// Passes notifications on until the task is cancelled.
    func run() async {
        self.isRunning.store(true, ordering: .relaxed)
        while await !self.demand.wait().contains(.cancelled) {
            while !Task.isCancelled, self.waiters.withLock({ !$0.isEmpty }) {
                // Waiters poll by themselves once they have learnt that nothing arrives.
                let wasListening = self.listener.isListening
                await self.listener.wait(isUrgent: true)
                if wasListening || self.listener.isListening { self.wakeAll() }
            }
        }
        self.isRunning.store(false, ordering: .relaxed)
        self.wakeAll()
    }

    private func wakeAll() { for event in self.waiters.withLock({ Array($0.values) }) { event.wake(.finished) } }
}
