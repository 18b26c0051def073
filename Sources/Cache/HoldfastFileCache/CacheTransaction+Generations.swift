// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastSQLiteClient

/// The kinds of marks in the table `marks`.
enum MarkKind: Int64 {
    /// The highest mark of the namespace; one row without a text.
    case current = 0
    /// The mark of the last invalidation of everything; one row without a text.
    case all = 1
    /// The mark of a prefix.
    case prefix = 2
    /// The mark of a tag.
    case tag = 3
}

extension CacheTransaction {
    /// How many marks that have ended are removed with each invalidation.
    private static let markSweep = 8

    /// The marks that concern all entries of a namespace.
    func marks(of namespace: [UInt8]) throws -> TierMarks {
        var marks = TierMarks()
        try self.database.forEachRow(
            of: "SELECT kind, text, mark FROM marks WHERE namespace = ? AND kind <= 2 AND ends > ?",
            binding: [namespace, self.now]
        ) { row in
            let mark = UInt64(bitPattern: row.integer(2))
            switch MarkKind(rawValue: row.integer(0)) {
            case .current: marks.current = mark
            case .all: marks.all = max(marks.all, mark)
            case .prefix:
                let prefix = String(decoding: row.optionalBytes(1) ?? [], as: UTF8.self)
                // Swift's `String` can treat different bytes as equal. In this case, invalidate everything.
                if let other = marks.prefixes[prefix] { marks.all = max(marks.all, mark, other) }
                marks.prefixes[prefix] = mark
            case .tag, nil: break
            }
            return true
        }
        return marks
    }

    /// The mark of a tag, or 0.
    func mark(of tag: String, in namespace: [UInt8]) throws -> UInt64 {
        let mark = try self.database.integer(
            "SELECT mark FROM marks WHERE namespace = ? AND kind = \(MarkKind.tag.rawValue) AND text = ? AND ends > ?",
            binding: [namespace, Array(tag.utf8), self.now]
        )
        return UInt64(bitPattern: mark ?? 0)
    }

    /// Sets a new mark; see `CacheTier`.
    func invalidate(_ scope: InvalidationScope, in namespace: [UInt8], keepFor: Duration) throws -> UInt64 {
        try self.database.run(
            "DELETE FROM marks WHERE (namespace, kind, text) IN "
                + "(SELECT namespace, kind, text FROM marks WHERE ends <= ? LIMIT \(Self.markSweep))",
            binding: [self.now]
        )
        let mark = Int64(bitPattern: try self.nextVersion())
        try self.set(.current, of: "", to: mark, until: .max, in: namespace)
        let end = self.end(after: keepFor)
        switch scope {
        case .all: try self.invalidateAll(mark, in: namespace)
        case .tag(let tag): try self.set(.tag, of: tag, to: mark, until: end, in: namespace)
        case .prefix(let prefix):
            try self.removePrefixes(with: prefix, in: namespace)
            let count = try self.database.integer(
                "SELECT count(*) FROM marks WHERE namespace = ? AND kind = \(MarkKind.prefix.rawValue)",
                binding: [namespace]
            )
            if prefix.isEmpty || Int(count ?? 0) >= CacheLimits.maximumPrefixes {
                try self.invalidateAll(mark, in: namespace)
            } else {
                try self.set(.prefix, of: prefix, to: mark, until: end, in: namespace)
            }
        }
        return UInt64(bitPattern: mark)
    }

    private func set(_ kind: MarkKind, of text: String, to mark: Int64, until end: Int64, in namespace: [UInt8]) throws
    {
        try self.database.run(
            """
            INSERT INTO marks (namespace, kind, text, mark, ends) VALUES (?, ?, ?, ?, ?)
            ON CONFLICT DO UPDATE SET mark = excluded.mark, ends = max(ends, excluded.ends)
            """,
            binding: [namespace, kind.rawValue, Array(text.utf8), mark, end]
        )
    }

    /// Invalidates all entries.
    ///
    /// The marks of prefixes are then no longer needed.
    private func invalidateAll(_ mark: Int64, in namespace: [UInt8]) throws {
        try self.set(.all, of: "", to: mark, until: .max, in: namespace)
        try self.database.run(
            "DELETE FROM marks WHERE namespace = ? AND kind = \(MarkKind.prefix.rawValue)",
            binding: [namespace]
        )
    }

    /// Removes the marks of longer prefixes, which a new one covers, and those that have ended.
    private func removePrefixes(with prefix: String, in namespace: [UInt8]) throws {
        let bytes = Array(prefix.utf8)
        let known = try self.database.rows(
            "SELECT text, ends FROM marks WHERE namespace = ? AND kind = \(MarkKind.prefix.rawValue)",
            binding: [namespace]
        ) { ($0.optionalBytes(0) ?? [], $0.integer(1)) }
        for (text, end) in known where end <= self.now || text.starts(with: bytes) {
            try self.database.run(
                "DELETE FROM marks WHERE namespace = ? AND kind = \(MarkKind.prefix.rawValue) AND text = ?",
                binding: [namespace, text]
            )
        }
    }
}
