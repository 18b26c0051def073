// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient
public import HoldfastTiers

/// A bus that uses a Redis stream, which keeps the last messages.
///
/// ```swift
/// let redis = try RedisCacheConnection(url: "redis://cache.internal")
/// try await withCacheService(tier: RedisCacheTier(redis), bus: RedisStreamBus(redis)) { caches in … }
/// ```
///
/// A subscriber that was disconnected for a short time receives what it has missed, so its memory stays valid. With
/// ``RedisCacheBus``, it has to check each entry against the tier. The bus reports ``CacheBusEvent/interrupted`` only if
/// the server could not be reached within the timeout of the connection and a second, or if messages are gone: after the
/// loss of the stream, a failover to a replica that lacked the last messages, or more than ``length`` messages.
///
/// All processes that share entries need the same kind of bus. `holdfast cache` notifies both kinds.
///
/// The Redis user also needs ``RedisCachePermissions/streamCommands``.
public final class RedisStreamBus: CacheBus {
    /// The default name of the stream, after the prefix of the connections.
    public static let defaultStream = "hfc:stream"
    /// How many messages the stream keeps at least, if it had so many.
    public static let length = 4096

    /// How long a read waits for messages.
    private static let wait: Duration = .seconds(1)
    /// How many messages are read at once.
    private static let batch = 100
    /// The pause after a failure.
    private static let pause: Duration = .milliseconds(100)
    /// How long the stream stays after its last reader, in seconds, and after how many reads its time is set again: with
    /// a read each second, that is a tenth of it.
    private static let (ttlSeconds, readsPerExtension) = (86_400, 8640)

    /// An entry of the stream.
    private struct Entry: Sendable, Hashable {
        /// The field of an entry with a message.
        static let message = "message"

        let id: String
        let field: String
        let value: [UInt8]

        init?(_ reply: RedisReply) {
            guard let parts = reply.elements, parts.count == 2, let id = parts[0].text, let fields = parts[1].elements,
                fields.count == 2, let field = fields[0].text, case .string(let value) = fields[1]
            else { return nil }
            (self.id, self.field, self.value) = (id, field, value)
        }
    }

    /// The connections.
    public let connection: RedisCacheConnection
    /// The key of the stream.
    public let stream: String
    private let createsStream: Bool
    private let subscribers = BusSubscribers()

    /// Creates a bus with connections that a tier can use too; while it runs, it has one of its own.
    ///
    /// - Parameters:
    ///   - connection: The connections.
    ///   - stream: The key of the stream, the same in all processes that share entries; `nil` for ``defaultStream`` after
    ///     the prefix of the connections.
    public convenience init(_ connection: RedisCacheConnection, stream: String? = nil) {
        self.init(connection, stream: stream, createsStream: true)
    }

    /// Creates a bus for a program that only announces changes.
    ///
    /// - Parameters:
    ///   - connection: The connections.
    ///   - stream: The key of the stream.
    ///   - createsStream: Whether to create the stream. Otherwise nothing is sent if no other process uses it.
    package init(_ connection: RedisCacheConnection, stream: String? = nil, createsStream: Bool) {
        self.connection = connection
        self.stream = stream ?? connection.prefix + Self.defaultStream
        self.createsStream = createsStream
    }

    /// Delivers messages until the task is cancelled; see ``CacheBus/run()``.
    ///
    /// If the server cannot be reached, the bus keeps trying.
    ///
    /// - Throws: `CacheError` with code `tierRefused`, for example for a wrong password or a user without permission to
    ///   read the stream.
    public func run() async throws {
        var configuration = self.connection.configuration
        configuration.timeout = min(configuration.timeout + Self.wait, RedisConfiguration.timeouts.upperBound)
        // A read that waits holds up all later commands of its connection.
        let reader = try RedisCacheConnection(configuration: configuration)
        defer { self.subscribers.tell(.interrupted) }
        try await withTaskCancellationHandler {
            var last: Entry?
            var isInterrupted = false
            var reads = 0
            while !Task.isCancelled {
                do throws(CacheError) {
                    if reads % Self.readsPerExtension == 1 {
                        _ = try await self.ask(reader.client, with: ["EXPIRE", self.stream, String(Self.ttlSeconds)])
                    }
                    reads += 1
                    last = try await self.deliver(after: last, from: reader.client, everybodyIsNew: isInterrupted)
                    isInterrupted = false
                } catch {
                    guard !Task.isCancelled else { return }
                    guard error.code == .tierUnavailable else { throw error }
                    if !isInterrupted { self.subscribers.tell(.interrupted) }
                    isInterrupted = true
                    try? await Task.sleep(for: Self.pause)
                }
            }
        } onCancel: {
            reader.access.close()
        }
    }

    /// Waits for messages and delivers them.
    ///
    /// - Parameters:
    ///   - last: The last entry that was read; `nil` to begin at the end of the stream.
    ///   - client: The client to read with.
    ///   - everybodyIsNew: Whether all subscribers were told of an interruption.
    /// - Returns: The last entry that was read.
    /// - Throws: `CacheError`.
    private func deliver(
        after last: Entry?,
        from client: RedisClient,
        everybodyIsNew: Bool
    ) async throws(CacheError) -> Entry {
        guard let last else { return try await self.begin(client) }
        let milliseconds = String(Self.wait.millisecondsRoundedUp)
        _ = try await self.ask(
            client,
            with: ["XREAD", "COUNT", "1", "BLOCK", milliseconds, "STREAMS", self.stream, last.id]
        )
        // The last entry is read again. If it is still there, nothing is missing after it, whatever happened to the
        // connection or the server.
        var end = last
        while true {
            let found = try await self.entries(
                client,
                with: ["XRANGE", self.stream, end.id, "+", "COUNT", String(Self.batch)]
            )
            guard found.first == end, let newest = found.last else {
                self.subscribers.tell(.interrupted)
                return try await self.begin(client)
            }
            for entry in found.dropFirst() where entry.field == Entry.message {
                self.subscribers.tell(.message(entry.value))
            }
            end = newest
            guard found.count == Self.batch else { break }
        }
        self.subscribers.welcome(everybody: everybodyIsNew)
        return end
    }

    /// Finds the end of the stream, and tells all subscribers that they listen.
    private func begin(_ client: RedisClient) async throws(CacheError) -> Entry {
        let newest = ["XREVRANGE", self.stream, "+", "-", "COUNT", "1"]
        var end = try await self.entries(client, with: newest).first
        if end == nil {
            // Without an entry, a subscriber could not tell whether messages are missing.
            try await self.append([], as: "start", options: ["*"], with: client)
            end = try await self.entries(client, with: newest).first
        }
        guard let end else { throw CacheError(.tierUnavailable, "the stream of the cache's bus is empty again") }
        self.subscribers.welcome(everybody: true)
        return end
    }

    private func ask(_ client: RedisClient, with command: [String]) async throws(CacheError) -> RedisReply {
        try await withCacheErrors(prefix: self.stream) { () async throws(LockError) in
            try await client.run(command, on: .slot(RedisSlot(of: self.stream)))
        }
    }

    private func entries(_ client: RedisClient, with command: [String]) async throws(CacheError) -> [Entry] {
        let found = (try await self.ask(client, with: command).elements ?? []).map(Entry.init)
        guard !found.contains(nil) else {
            throw CacheError(
                .tierRefused,
                "the stream '\(self.stream)' has entries of another program; use another name"
            )
        }
        return found.compactMap(\.self)
    }

    /// Sends a message to all subscribers; see ``CacheBus/publish(_:)``.
    ///
    /// Takes one round trip. If the reply is lost, the message is sent again, so it can arrive twice.
    ///
    /// - Parameter message: The message, at most `CacheLimits.maximumMessage` bytes.
    /// - Throws: `CacheError`; it is unknown then whether the message was delivered.
    public func publish(_ message: [UInt8]) async throws {
        try CacheLimits.check(message: message)
        let options = (self.createsStream ? [] : ["NOMKSTREAM"]) + ["MAXLEN", "~", String(Self.length), "*"]
        try await self.append(message, as: Entry.message, options: options, with: self.connection.client)
    }

    /// Adds an entry to the stream, also on a server without free memory.
    private func append(
        _ value: [UInt8],
        as field: String,
        options: [String],
        with client: RedisClient
    ) async throws(CacheError) {
        let (stream, target) = (self.stream, RedisClient.Destination.slot(RedisSlot(of: self.stream)))
        try await withCacheErrors(prefix: stream) { () async throws(LockError) in
            do throws(LockError) {
                _ = try await client.send(to: target) { encoder, _ in
                    encoder.begin(options.count + 4)
                    for part in ["XADD", stream] + options + [field] { encoder.part(part) }
                    encoder.part(value)
                }
            } catch {
                guard (error.underlying as? RedisErrorLine)?.kind == "OOM" else { throw error }
                _ = try await client.send(to: target) { encoder, isKnown in
                    CacheScripts.append.begin(&encoder, keys: 1, arguments: options.count + 3, isKnown: isKnown)
                    for part in [stream, String(Self.ttlSeconds)] + options + [field] { encoder.part(part) }
                    encoder.part(value)
                }
            }
        }
    }

    /// Subscribes to messages; see ``CacheBus/subscribe(_:)``.
    ///
    /// - Parameter onEvent: Called by the task that runs the bus. It can take a second until a subscriber that is added
    ///   later listens.
    /// - Returns: The subscription, which can be cancelled.
    public func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        self.subscribers.add(onEvent)
    }
}
