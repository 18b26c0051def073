// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
public import HoldfastCore
public import HoldfastPostgresClient
import Synchronization

/// A bus for caches in a table of PostgreSQL, which subscribers read when they are notified.
///
/// Where notifications do not arrive, as behind a pooler, it polls every 25 ms. It works with any tier.
public final class PostgresCacheBus: CacheBus, BatchingBus {
    private static let topic = "bus"

    /// The connections.
    public let pool: PostgresPool
    private let subscribers = BusSubscribers()
    private let messages: PostgresBatcher
    /// That of the one call of ``run()`` that reads.
    private let listener = Mutex<PostgresListener?>(nil)

    /// Creates a bus without connecting yet.
    ///
    /// - Parameter pool: The connections to the database.
    public init(_ pool: PostgresPool) {
        self.pool = pool
        self.messages = PostgresBatcher(in: pool) { batch throws(PostgresFailure) in
            // Each line begins with a mark, so that an empty message is a line too.
            try await pool.call(
                "cache_send_v1('\(Self.topic)', decode(substr(line, 2), 'hex')) FROM unnest(string_to_array($1, E'\\n')) AS line",
                binding: [batch.lines],
                in: batch.turn
            )
        }
    }

    /// Delivers messages until the task is cancelled; see `CacheBus.run()`.
    ///
    /// - Throws: `CacheError` with code `tierRefused` if the first answer of the server is a refusal.
    public func run() async throws {
        let listener = PostgresListener(to: "\(self.pool.settings.schema) \(Self.topic)", in: self.pool)
        while !self.listener.withLock({ present in
            present = present ?? listener
            return present === listener
        }) {
            guard (try? await Task.sleep(for: .milliseconds(100))) != nil else { return }
        }
        var (isListening, hasListened) = (false, false)
        var cursor: String?
        defer {
            if isListening { self.subscribers.tell(.interrupted) }
            self.listener.withLock { $0 = nil }
        }
        while !Task.isCancelled {
            do {
                // A failure is an interruption, after which the messages before it are of no use.
                let page = try await MessagePage(of: Self.topic, after: cursor.take(), in: self.pool)
                let messages = page.messages
                cursor = page.cursor
                if messages == nil, isListening { self.subscribers.tell(.interrupted) }
                self.subscribers.welcome(everybody: messages == nil || !isListening)
                (isListening, hasListened) = (true, true)
                for message in messages ?? [] { self.subscribers.tell(.message(message)) }
            } catch {
                if (error as? CacheError)?.code == .tierRefused, !hasListened { throw error }
                if isListening { self.subscribers.tell(.interrupted) }
                isListening = false
                try? await Task.sleep(for: .milliseconds(250))
            }
            await listener.wait(isUrgent: true)
        }
    }

    /// Sends a message to all subscribers in one round trip; see `CacheBus.publish(_:)`.
    ///
    /// - Parameter message: The message, at most `CacheLimits.maximumMessage` bytes.
    /// - Throws: `CacheError`; it is unknown then whether the message was delivered.
    public func publish(_ message: [UInt8]) async throws { try await self.publish(all: [message]) }

    package func publish(all messages: [[UInt8]]) async throws {
        for message in messages { try CacheLimits.check(message: message) }
        _ = try await self.pool.reporting { try await self.messages.send(messages.map { "x" + Hex.text(of: $0) }) }
    }

    /// Subscribes to messages; see `CacheBus.subscribe(_:)`.
    ///
    /// - Parameter onEvent: Called in the task of ``run()``.
    /// - Returns: The subscription, which can be cancelled.
    public func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        defer { self.listener.withLock { $0 }?.wake() }
        return self.subscribers.add(onEvent)
    }
}

extension PostgresCacheBus: WarningSource {
    package func onWarning(_ handler: @escaping Handler) { self.pool.serve(CacheSchema.script, onWarning: handler) }
}
