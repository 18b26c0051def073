// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import Metrics
package import NIOCore
import Synchronization

/// Counts the commands of Redis connections: replies, errors, time and bytes for each command.
///
/// ```swift
/// var configuration = try RedisConfiguration(url: "redis://127.0.0.1")
/// configuration.statistics = RedisCommandStatistics()
/// ```
///
/// Use one for all connections whose sum you want. The commands that open a connection are not counted. Script calls are
/// counted as `evalsha`, like in `INFO commandstats` of the server.
public final class RedisCommandStatistics: Sendable {
    /// The counts of one command.
    public struct Command: Sendable, Hashable {
        /// The number of replies, including errors.
        public var replies = 0
        /// The number of errors.
        public var errors = 0
        /// The bytes that were sent.
        public var sentBytes = 0
        /// The bytes of the replies.
        public var receivedBytes = 0
        /// The sum of the times from sending the command to its reply.
        public var time: Duration = .zero
        /// The longest of these times.
        public var longestTime: Duration = .zero
    }

    private let counts = Mutex<[String: Command]>([:])
    private let meters: RedisCommandMeters?

    /// Creates empty statistics.
    public init() {
        self.meters = nil
    }

    /// Creates statistics that are also recorded as metrics.
    ///
    /// | metric | type |
    /// |---|---|
    /// | `holdfast_redis_command_seconds` | timer |
    /// | `holdfast_redis_sent_bytes_total` | counter |
    /// | `holdfast_redis_received_bytes_total` | counter |
    ///
    /// Their dimensions are `store` and `command`.
    ///
    /// - Parameters:
    ///   - store: The value of the dimension `store`, which distinguishes servers.
    ///   - factory: The factory that creates the meters.
    public init(recordingAs store: String, with factory: any MetricsFactory = MetricsSystem.factory) {
        self.meters = RedisCommandMeters(store: store, factory: factory)
    }

    /// The counts so far, by the name of the command in small letters.
    public var commands: [String: Command] { self.counts.withLock { $0 } }

    /// Counts replies to commands.
    package func count(_ exchanges: some Sequence<(command: SentCommand, reply: RedisReply)>, at now: NIODeadline) {
        for (command, reply) in exchanges {
            let time = Duration.nanoseconds((now - command.sentAt).nanoseconds)
            let received = reply.encodedLength
            self.counts.withLock { counts in
                var count = counts.removeValue(forKey: command.name) ?? Command()
                count.replies += 1
                if case .error = reply { count.errors += 1 }
                count.sentBytes += command.length
                count.receivedBytes += received
                count.time += time
                count.longestTime = max(count.longestTime, time)
                counts[command.name] = count
            }
            self.meters?.record(command, received: received, time: time)
        }
    }
}

extension RedisCommandStatistics: Hashable {
    /// Returns whether both are the same object.
    public static func == (left: RedisCommandStatistics, right: RedisCommandStatistics) -> Bool { left === right }

    /// Hashes the identity of the object.
    public func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}

/// The metrics of Redis commands, created when a command is first used.
private final class RedisCommandMeters: Sendable {
    private struct Meters {
        let seconds: Timer
        let sent: Counter
        let received: Counter
    }

    private let store: String
    private let factory: any MetricsFactory
    private let meters = Mutex<[String: Meters]>([:])

    init(store: String, factory: any MetricsFactory) {
        self.store = store
        self.factory = factory
    }

    func record(_ command: SentCommand, received: Int, time: Duration) {
        let meters = self.meters.withLock { meters in
            if let known = meters[command.name] { return known }
            let dimensions = [("store", self.store), ("command", command.name)]
            let new = Meters(
                seconds: Timer(label: "holdfast_redis_command_seconds", dimensions: dimensions, factory: self.factory),
                sent: Counter(label: "holdfast_redis_sent_bytes_total", dimensions: dimensions, factory: self.factory),
                received: Counter(
                    label: "holdfast_redis_received_bytes_total",
                    dimensions: dimensions,
                    factory: self.factory
                )
            )
            meters[command.name] = new
            return new
        }
        meters.seconds.recordNanoseconds(time.nanoseconds)
        meters.sent.increment(by: command.length)
        meters.received.increment(by: received)
    }
}
