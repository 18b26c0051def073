// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient
import Synchronization

/// Follows one topic of the table `cache_messages`, for one task at a time.
final class MessageReader: Sendable {
    let listener: PostgresListener
    private let pool: PostgresPool
    private let topic: String
    private let cursor = Mutex("")

    init(of topic: String, in pool: PostgresPool) {
        (self.pool, self.topic) = (pool, topic)
        self.listener = PostgresListener(to: "\(pool.settings.schema) \(topic)", in: pool)
    }

    /// Returns the messages that were committed since the last call; `nil` at the first, or if some may be missing.
    func fetch() async throws -> [[UInt8]]? {
        let arguments = "'\(self.topic)', \(self.cursor.withLock { $0 }.sqlLiteral)"
        let rows = try await self.pool.reporting { try await self.pool.call("cache_receive_v1(\(arguments))") }
        let messages = rows.dropFirst(2).compactMap { Hex.bytes(of: $0) }
        guard rows.count == messages.count + 2 else { throw CacheSchema.unreadable }
        self.cursor.withLock { $0 = rows[0] }
        return rows[1].hasPrefix("t") ? messages : nil
    }
}
