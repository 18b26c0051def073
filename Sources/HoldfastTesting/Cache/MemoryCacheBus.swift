// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastTiers
import Synchronization

/// A bus in memory for tests of caches, which can simulate faults.
///
/// All subscribers receive the events in the same order. Several caches that share a bus behave like several processes.
///
/// ```swift
/// bus.isInterrupted = true     // subscribers are notified, and then miss all messages
/// bus.isInterrupted = false    // subscribers are notified again
/// ```
public final class MemoryCacheBus: CacheBus {
    private struct Delivery {
        let event: CacheBusEvent
        /// The subscriber that receives the event; `nil` for all.
        let subscriber: Int?
    }

    private struct State {
        var next = 0
        var handlers: [Int: @Sendable (CacheBusEvent) -> Void] = [:]
        var due: [Delivery] = []
        var isDelivering = false
        var isInterrupted = false
        var losses = 0
        var published = 0
    }

    private let gate: FaultGate
    private let state = Mutex(State())

    /// Creates a bus without faults.
    ///
    /// - Parameter clock: The clock that measures delays.
    public init(clock: any LeaseClock = ContinuousClock()) { self.gate = FaultGate("the memory bus", clock: clock) }

    /// The current fault of ``publish(_:)``.
    public var fault: CacheFault {
        get { self.gate.fault }
        set { self.gate.fault = newValue }
    }

    /// Whether subscribers miss all messages.
    ///
    /// They are notified when an interruption starts and when it ends.
    public var isInterrupted: Bool {
        get { self.state.withLock { $0.isInterrupted } }
        set {
            self.deliver { state in
                guard state.isInterrupted != newValue else { return nil }
                state.isInterrupted = newValue
                return Delivery(event: newValue ? .interrupted : .listening, subscriber: nil)
            }
        }
    }

    /// The number of messages published so far, including those that no subscriber received.
    public var published: Int { self.state.withLock { $0.published } }

    /// Loses the given number of following messages without an error.
    public func lose(next count: Int) { self.state.withLock { $0.losses += count } }

    // MARK: - CacheBus

    /// Returns at once.
    ///
    /// The bus has no background work.
    public func run() async throws {}

    /// See `CacheBus`.
    public func publish(_ message: [UInt8]) async throws {
        try CacheLimits.check(message: message)
        try await self.gate.pass {
            self.deliver { state in
                state.published += 1
                if state.isInterrupted { return nil }
                if state.losses > 0 {
                    state.losses -= 1
                    return nil
                }
                return Delivery(event: .message(message), subscriber: nil)
            }
        }
    }

    /// See `CacheBus`.
    public func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        let number = self.state.withLock { state in
            state.next += 1
            state.handlers[state.next] = onEvent
            return state.next
        }
        self.deliver { state in
            state.isInterrupted ? nil : Delivery(event: .listening, subscriber: number)
        }
        return SignalSubscription { [weak self] in self?.state.withLock { _ = $0.handlers.removeValue(forKey: number) }
        }
    }

    /// Adds an event and delivers all pending ones, unless another thread is already delivering.
    ///
    /// All subscribers therefore receive the events in the same order.
    private func deliver(_ event: (inout State) -> Delivery?) {
        let isOurs = self.state.withLock { state in
            if let delivery = event(&state) { state.due.append(delivery) }
            guard !state.isDelivering, !state.due.isEmpty else { return false }
            state.isDelivering = true
            return true
        }
        guard isOurs else { return }
        while let (event, handlers) = self.nextDelivery() {
            for handler in handlers { handler(event) }
        }
    }

    private func nextDelivery() -> (CacheBusEvent, [@Sendable (CacheBusEvent) -> Void])? {
        self.state.withLock { state in
            guard !state.due.isEmpty else {
                state.isDelivering = false
                return nil
            }
            let delivery = state.due.removeFirst()
            let handlers = state.handlers.filter { delivery.subscriber == nil || delivery.subscriber == $0.key }
            return (delivery.event, Array(handlers.values))
        }
    }
}
