// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import HoldfastTiers
import Synchronization

/// The events that a subscriber of a bus has received, for tests.
public final class BusLog: Sendable {
    private final class Events: Sendable {
        let state = Mutex<[CacheBusEvent]>([])

        init() {}
    }

    /// The longest time to wait for an event.
    ///
    /// On a busy machine, the last of a hundred subscribers may wait for a long time.
    private static let patience: Duration = .seconds(20)

    private let log: Events
    private let subscription: SignalSubscription

    /// Subscribes to a bus.
    public init(_ bus: any CacheBus) {
        let log = Events()
        self.log = log
        self.subscription = bus.subscribe { event in log.state.withLock { $0.append(event) } }
    }

    deinit { self.subscription.cancel() }

    /// The events received so far, in order.
    public var events: [CacheBusEvent] { self.log.state.withLock { $0 } }

    /// Returns the messages among the given events.
    public static func messages(_ events: [CacheBusEvent]) -> [[UInt8]] {
        events.compactMap { if case .message(let bytes) = $0 { bytes } else { nil } }
    }

    /// Cancels the subscription.
    public func cancel() { self.subscription.cancel() }

    /// Waits until the received events meet a condition.
    ///
    /// - Parameters:
    ///   - what: A description of the condition for the error message.
    ///   - holds: Returns whether the events meet the condition.
    /// - Throws: ``TierContract/Violation`` when that takes too long.
    public func wait(_ what: String, _ holds: ([CacheBusEvent]) -> Bool) async throws {
        let end = ContinuousClock.now.advanced(by: Self.patience)
        while !holds(self.events) {
            guard .now < end else {
                let heard = self.events.suffix(10).map { event in
                    if case .message(let bytes) = event { "message of \(bytes.count) bytes" } else { "\(event)" }
                }
                throw TierContract.Violation(description: "waited for \(what), heard only \(heard)")
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }
}
