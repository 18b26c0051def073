// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import Metrics
import Synchronization

/// Exports the traffic of all clients of the process to one factory, for as long as an observer keeps it.
///
/// Observers with the same factory share one, so that nothing is counted twice.
package final class NetworkMetrics: Sendable {
    private struct Counters {
        let commands, roundTrips, sentBytes, receivedBytes: Counter

        init(of client: NetworkMeter, factory: any MetricsFactory) {
            func counter(_ label: String) -> Counter {
                Counter(label: label, dimensions: [(LockNames.client, client.rawValue)], factory: factory)
            }
            self.commands = counter(LockNames.networkCommandsTotal)
            self.roundTrips = counter(LockNames.networkRoundTripsTotal)
            self.sentBytes = counter(LockNames.networkSentBytesTotal)
            self.receivedBytes = counter(LockNames.networkReceivedBytesTotal)
        }

        func add(_ traffic: NetworkMeter.Traffic) {
            if traffic.commands > 0 { self.commands.increment(by: traffic.commands) }
            if traffic.roundTrips > 0 { self.roundTrips.increment(by: traffic.roundTrips) }
            if traffic.sentBytes > 0 { self.sentBytes.increment(by: traffic.sentBytes) }
            if traffic.receivedBytes > 0 { self.receivedBytes.increment(by: traffic.receivedBytes) }
        }
    }

    private struct Export {
        let subscription: SignalSubscription
        var users = 0
    }

    private static let exports = Mutex<[ObjectIdentifier: Export]>([:])

    /// Kept so that no other factory gets its address.
    private let factory: any MetricsFactory
    private let key: ObjectIdentifier

    /// Begins to export to a factory, unless that is done already.
    ///
    /// Factories that are not objects have no identity, and count as the same if they have the same type.
    package init(factory: any MetricsFactory) {
        let kind = type(of: factory)
        let key = kind is AnyClass ? ObjectIdentifier(factory as AnyObject) : ObjectIdentifier(kind)
        (self.factory, self.key) = (factory, key)
        // Created without holding the lock, because factories run foreign code.
        let counters = Dictionary(
            uniqueKeysWithValues: NetworkMeter.allCases.map { ($0, Counters(of: $0, factory: factory)) }
        )
        Self.exports.withLock { exports in
            exports[key, default: Export(subscription: NetworkMeter.subscribe { counters[$0]?.add($1) })].users += 1
        }
    }

    deinit {
        Self.exports.withLock { exports in
            exports[self.key]?.users -= 1
            if exports[self.key]?.users == 0 { exports.removeValue(forKey: self.key)?.subscription.cancel() }
        }
    }
}
