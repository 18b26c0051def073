// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient

/// The messages of one topic of the table `cache_messages` that were committed since a cursor.
struct MessagePage: Sendable {
    /// The cursor of the next page.
    let cursor: String
    /// The messages; `nil` without an earlier cursor, or if some may be missing.
    let messages: [[UInt8]]?

    /// Reads a page.
    init(of topic: String, after cursor: String?, in pool: PostgresPool) async throws {
        let rows = try await pool.reporting { try await pool.receive(topic, after: cursor ?? "") }
        let messages = rows.dropFirst(2).compactMap { Hex.bytes(of: $0) }
        guard rows.count == messages.count + 2 else { throw CacheSchema.unreadable }
        (self.cursor, self.messages) = (rows[0], rows[1].hasPrefix("t") ? messages : nil)
    }
}
