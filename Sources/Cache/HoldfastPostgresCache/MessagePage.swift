// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient

/// The messages of one topic of the table `cache_messages` that were committed since a cursor.
struct MessagePage: Sendable {
    /// The cursor of the next page.
    let cursor: String
    /// The messages; `nil` without an earlier cursor, or if some may be missing.
    let messages: [[UInt8]]?

    /// Changes when all messages are lost.
    var epoch: Substring { self.cursor.prefix { $0 != " " } }

    /// Reads a page.
    init(of topic: String, after cursor: String?, in pool: PostgresPool) async throws {
        let arguments = [topic, cursor ?? ""]
        let rows = try await pool.reporting { try await pool.call(newest: "cache_receive", with: arguments) }
        let messages = rows.dropFirst(2).compactMap { Hex.bytes(of: $0) }
        guard rows.count == messages.count + 2 else { throw CacheSchema.unreadable }
        (self.cursor, self.messages) = (rows[0], rows[1].hasPrefix("t") ? messages : nil)
    }
}
