// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastRedisClient
public import HoldfastTiers

/// A bus that uses a channel of Redis pub/sub to notify all processes of changes.
///
/// Redis does not store messages. A subscriber that is disconnected misses them, and learns this from the events
/// ``CacheBusEvent/interrupted`` and ``CacheBusEvent/listening``. The bus detects a silent connection after 10 s. On a
/// cluster, it subscribes and publishes at one master, and takes another one when that cannot be reached; the nodes
/// forward the messages to each other.
public final class RedisCacheBus: CacheBus, BatchingBus {
    /// How often to check whether a subscription has failed permanently.
    private static let pause: Duration = .seconds(1)

    /// The connections.
    public let connection: RedisCacheConnection

    /// Creates a bus with connections that a tier can use too.
    public init(_ connection: RedisCacheConnection) { self.connection = connection }

    /// Creates a bus with its own connections, without connecting yet.
    ///
    /// - Parameters:
    ///   - configuration: The address and options of the servers.
    ///   - channel: The channel, the same in all processes that share entries.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range.
    public convenience init(
        configuration: RedisConfiguration,
        channel: String = RedisCacheConnection.defaultChannel
    ) throws(CacheError) {
        self.init(try RedisCacheConnection(configuration: configuration, channel: channel))
    }

    /// Subscribes to the channel until the task is cancelled; see ``CacheBus/run()``.
    ///
    /// If the server cannot be reached, the bus keeps trying. If the server refuses the connection, it throws.
    ///
    /// - Throws: `CacheError` with code `tierRefused`, for example for a wrong password or a user without permission to
    ///   subscribe; with code `tierUnavailable` while a full server refuses the subscription.
    public func run() async throws {
        while !Task.isCancelled {
            self.listen()
            switch self.subscription?.finalStatus {
            case .listening: break
            case .forbidden:
                if let outage = self.subscription?.passingRefusal {
                    throw CacheError(.tierUnavailable, outage.message, underlying: outage)
                }
                throw CacheError(
                    .tierRefused,
                    """
                    the Redis user may not subscribe to the channel of the cache's bus; permit +subscribe and \
                    &\(CacheKeys.literal(self.connection.channel)) (\(CacheAdvice.permissions))
                    """
                )
            case .late, .refused, nil: try await self.connection.check()
            }
            try? await Task.sleep(for: Self.pause)
        }
    }

    private func listen() {
        switch self.connection.access.servers {
        case .one(let master): master.subscription.start()
        case .cluster(let cluster): cluster.listen()
        }
    }

    private var subscription: Subscription? {
        switch self.connection.access.servers {
        case .one(let master): master.subscription
        case .cluster(let cluster): cluster.listener?.subscription
        }
    }

    private var publisher: RedisMaster? {
        switch self.connection.access.servers {
        case .one(let master): master
        case .cluster(let cluster): cluster.publisher
        }
    }

    /// Sends a message to all subscribers; see ``CacheBus/publish(_:)``.
    ///
    /// Takes one round trip. If the reply is lost, the message is sent again, so it can arrive twice.
    ///
    /// - Parameter message: The message, at most `CacheLimits.maximumMessage` bytes.
    /// - Throws: `CacheError`; it is unknown then whether the message was delivered.
    public func publish(_ message: [UInt8]) async throws { try await self.publish(all: [message]) }

    package func publish(all messages: [[UInt8]]) async throws {
        for message in messages { try CacheLimits.check(message: message) }
        let channel = self.connection.channel
        try await withCacheErrors(channel: channel) { () async throws(LockError) in
            // The client knows which failures are worth another attempt, and where.
            for message in messages.dropFirst(await self.pipeline(messages)) {
                try await self.connection.client.publish(message, on: channel)
            }
        }
    }

    /// Sends several messages in one round trip, and returns how many were accepted before the first failure.
    private func pipeline(_ messages: [[UInt8]]) async -> Int {
        let channel = self.connection.channel
        guard messages.count > 1, let master = self.publisher, master.connection.isReady else { return 0 }
        let deadline = self.connection.client.deadline
        let commands = messages.map { message in CommandRequest.command { $0.publish(message, on: channel) } }
        let outcomes = await master.connection.send(all: commands, by: deadline)
        return outcomes.prefix { (try? $0.get())?.number != nil }.count
    }

    /// Subscribes to messages; see ``CacheBus/subscribe(_:)``.
    ///
    /// - Parameter onEvent: Called on the event loop of the connection.
    /// - Returns: The subscription, which can be cancelled.
    public func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        self.connection.hub.add(onEvent)
    }
}

extension RedisClient {
    /// Sends a message to the subscribers of a channel.
    func publish(_ message: [UInt8], on channel: String) async throws(LockError) {
        _ = try await self.send(to: .publisher) { encoder, _ in encoder.publish(message, on: channel) }
    }
}

extension CommandEncoder {
    fileprivate mutating func publish(_ message: [UInt8], on channel: String) {
        self.begin(3)
        self.part("PUBLISH")
        self.part(channel)
        self.part(message)
    }
}
