// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Passes the traffic of one kind of client, over all its connections in this process, to profiles and metrics.
///
/// While nobody listens, a call costs one relaxed atomic load.
package enum NetworkMeter: String, Sendable, CaseIterable {
    case hazelcast, memcached, nats, postgres, redis, zookeeper

    /// What a client has exchanged with its server.
    package struct Traffic: Sendable {
        /// Commands that the server has answered.
        package var commands = 0
        /// Writes to the socket.
        package var roundTrips = 0
        package var sentBytes = 0
        package var receivedBytes = 0
    }

    /// Gets traffic on the thread of the connection; must not block.
    package typealias Listener = @Sendable (NetworkMeter, Traffic) -> Void

    private final class Registration: Sendable {
        let listener: Listener

        init(_ listener: @escaping Listener) { self.listener = listener }
    }

    private static let registrations = Mutex<[Registration]>([])
    private static let hasListeners = Atomic(false)

    /// Passes the traffic of all clients to a listener, until the subscription is cancelled.
    package static func subscribe(_ listener: @escaping Listener) -> SignalSubscription {
        let registration = Registration(listener)
        Self.change { $0.append(registration) }
        return SignalSubscription { Self.change { $0.removeAll { $0 === registration } } }
    }

    private static func change(_ change: (inout [Registration]) -> Void) {
        Self.registrations.withLock { registrations in
            change(&registrations)
            Self.hasListeners.store(!registrations.isEmpty, ordering: .relaxed)
        }
    }

    /// Counts bytes that are sent; `roundTrips` is 0 for bytes that travel with others.
    package func sent(bytes: @autoclosure () -> Int, roundTrips: Int = 1) {
        self.count(Traffic(roundTrips: roundTrips, sentBytes: bytes()))
    }

    /// Counts bytes that were received.
    package func received(bytes: @autoclosure () -> Int) { self.count(Traffic(receivedBytes: bytes())) }

    /// Counts commands that the server has answered.
    package func answered(commands: Int) { self.count(Traffic(commands: commands)) }

    private func count(_ traffic: @autoclosure () -> Traffic) {
        guard Self.hasListeners.load(ordering: .relaxed) else { return }
        let traffic = traffic()
        for registration in Self.registrations.withLock({ $0 }) { registration.listener(self, traffic) }
    }
}
