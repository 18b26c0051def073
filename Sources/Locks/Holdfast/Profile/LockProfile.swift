// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// Where the locks of a service have spent their time, and what the process has sent and received meanwhile.
public struct LockProfile: Sendable, Hashable, CustomStringConvertible {
    /// The longest duration of a profile.
    package static let longestDuration: Duration = .seconds(3600)

    /// How long the profile was recorded.
    public var duration: Duration
    /// The time by group and step.
    public var time: TimeProfile
    /// The traffic of the process.
    public var network: NetworkProfile

    /// Tables of time and network.
    public var description: String {
        "Time, over \(self.duration.brief)\n\(self.time)\n\nNetwork, over \(self.duration.brief)\n\(self.network)"
    }

    /// Records time and network for a duration.
    ///
    /// - Parameters:
    ///   - profilers: The profilers of the services.
    ///   - duration: How long to record.
    ///   - clock: The clock to sleep on.
    ///   - ignored: The prefixes of the names of locks that are left out.
    /// - Returns: The profile.
    /// - Throws: ``LockError`` for a duration that is out of range, or `CancellationError`.
    package static func record(
        _ profilers: [TimeProfiler],
        for duration: Duration,
        on clock: any LeaseClock,
        ignoringLocks ignored: [String] = []
    ) async throws -> LockProfile {
        guard (.zero...Self.longestDuration).contains(duration) else {
            throw LockError(.invalidArgument, "the duration of a profile must be 0 to 1 h")
        }
        guard duration > .zero else {
            return LockProfile(duration: .zero, time: TimeProfile(adding: []), network: NetworkProfile(adding: []))
        }
        let start = clock.now
        let recordings = profilers.map { $0.record(ignoringLocks: ignored) }
        let traffic = TrafficSums()
        let subscription = NetworkMeter.subscribe { traffic.add($1, of: $0) }
        try? await clock.sleep(until: start + duration, tolerance: nil)
        subscription.cancel()
        let elapsed = start.duration(to: clock.now)
        let time = TimeProfile(adding: recordings.flatMap { $0.finish() })
        try Task.checkCancellation()
        return LockProfile(duration: elapsed, time: time, network: traffic.profile)
    }

    /// Creates a profile from its parts.
    package init(duration: Duration, time: TimeProfile, network: NetworkProfile) {
        (self.duration, self.time, self.network) = (duration, time, network)
    }
}

/// The traffic of each client during a profile.
private final class TrafficSums: Sendable {
    private let rows = Mutex<[NetworkMeter: NetworkProfile.Row]>([:])

    var profile: NetworkProfile { NetworkProfile(adding: self.rows.withLock { Array($0.values) }) }

    func add(_ traffic: NetworkMeter.Traffic, of client: NetworkMeter) {
        var row = NetworkProfile.Row(client: client.rawValue)
        (row.commands, row.roundTrips) = (traffic.commands, traffic.roundTrips)
        (row.sentBytes, row.receivedBytes) = (traffic.sentBytes, traffic.receivedBytes)
        row.isEstimated = client == .zookeeper
        self.rows.withLock { $0[client, default: NetworkProfile.Row(client: row.client)].add(row) }
    }
}

extension LockService {
    /// Records where the locks of this service spend their time, and what the process sends and receives.
    ///
    /// Several profiles can run at once. A step that began before the profile may be missing from it; one that outlasts
    /// the profile counts up to its end.
    ///
    /// - Parameter duration: How long to record, 0 to 1 h.
    /// - Returns: The profile.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` for another duration, or
    ///   `CancellationError`.
    public func profile(for duration: Duration) async throws -> LockProfile {
        try await LockProfile.record([self.profiler], for: duration, on: self.engine.clock)
    }

    /// Measures the steps of the locks.
    package var profiler: TimeProfiler { self.engine.profiler }
}
