// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastPostgresClient

/// What the triggers have reported between two cursors.
struct ChangePage: Sendable {
    /// The cursor of the next page.
    private(set) var cursor: String
    /// The changes; `nil` without an earlier cursor, or if some may be missing.
    private(set) var changes: TableChanges?

    /// Changes when all messages are lost.
    var epoch: Substring { self.cursor.prefix { $0 != " " } }

    /// Reads a page.
    init(after cursor: String?, in pool: PostgresPool) async throws {
        let page = try await MessagePage(of: "changes", after: cursor, in: pool)
        self.cursor = page.cursor
        self.changes = page.messages?.reduce(into: TableChanges()) { $0.formUnion(TableChanges(message: $1)) }
    }

    /// Adds the page that follows this one.
    mutating func append(_ next: ChangePage) {
        self.cursor = next.cursor
        if let changes = next.changes { self.changes?.formUnion(changes) } else { self.changes = nil }
    }
}

extension TableChanges {
    /// Reads the message of a trigger.
    fileprivate init(message: [UInt8]) {
        let fields = message.split(separator: 0, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        self.init(table: fields[0], rows: fields.count == 1 ? nil : Set(fields.dropFirst()))
    }
}
