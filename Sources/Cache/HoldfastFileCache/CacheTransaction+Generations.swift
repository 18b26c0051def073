// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastSQLiteClient

/// The kinds of generations in the table `marks`.
enum GenerationKind: Int64 {
    /// The highest generation of the namespace; one row with an empty `text`.
    case current = 0
    /// The generation of the last invalidation of everything; one row with an empty `text`.
    case all = 1
    /// The generation of a prefix.
    case prefix = 2
    /// The generation of a tag.
    case tag = 3
}

extension CacheTransaction {
    /// How many generations that have ended are removed with each invalidation.
    private static let generationSweep = 8

    /// The generations that concern all entries of a namespace.
    func generations(of namespace: [UInt8]) throws -> TierMarks {
        var generations = TierMarks()
        try self.database.forEachRow(
            of: "SELECT kind, text, mark FROM marks WHERE namespace = ? AND kind <= 2 AND ends > ?",
            binding: [namespace, self.now]
        ) { row in
            let generation = UInt64(bitPattern: row.integer(2))
            switch GenerationKind(rawValue: row.integer(0)) {
            case .current: generations.current = generation
            case .all: generations.all = max(generations.all, generation)
            case .prefix:
                let prefix = String(decoding: row.optionalBytes(1) ?? [], as: UTF8.self)
                // Swift's `String` can treat different bytes as equal. In this case, invalidate everything.
                if let other = generations.prefixes[prefix] {
                    generations.all = max(generations.all, generation, other)
                }
                generations.prefixes[prefix] = generation
            case .tag, nil: break
            }
            return true
        }
        return generations
    }

    /// The generation of a tag, or 0.
    func generation(of tag: String, in namespace: [UInt8]) throws -> UInt64 {
        let generation = try self.database.integer(
            "SELECT mark FROM marks WHERE namespace = ? AND kind = \(GenerationKind.tag.rawValue) AND text = ? AND ends > ?",
            binding: [namespace, Array(tag.utf8), self.now]
        )
        return UInt64(bitPattern: generation ?? 0)
    }

    /// Sets a new generation; see `CacheTier`.
    func invalidate(_ scope: InvalidationScope, in namespace: [UInt8], keepFor: Duration) throws -> UInt64 {
        try self.database.run(
            "DELETE FROM marks WHERE (namespace, kind, text) IN "
                + "(SELECT namespace, kind, text FROM marks WHERE ends <= ? LIMIT \(Self.generationSweep))",
            binding: [self.now]
        )
        let generation = Int64(bitPattern: try self.nextVersion())
        try self.set(.current, of: "", to: generation, until: .max, in: namespace)
        let end = self.end(after: keepFor)
        switch scope {
        case .all: try self.invalidateAll(generation, in: namespace)
        case .tag(let tag): try self.set(.tag, of: tag, to: generation, until: end, in: namespace)
        case .prefix(let prefix):
            try self.removePrefixes(with: prefix, in: namespace)
            let count = try self.database.integer(
                "SELECT count(*) FROM marks WHERE namespace = ? AND kind = \(GenerationKind.prefix.rawValue)",
                binding: [namespace]
            )
            if prefix.isEmpty || Int(count ?? 0) >= CacheLimits.maximumPrefixes {
                try self.invalidateAll(generation, in: namespace)
            } else {
                try self.set(.prefix, of: prefix, to: generation, until: end, in: namespace)
            }
        }
        return UInt64(bitPattern: generation)
    }

    private func set(
        _ kind: GenerationKind,
        of text: String,
        to generation: Int64,
        until end: Int64,
        in namespace: [UInt8]
    ) throws {
        try self.database.run(
            """
            INSERT INTO marks (namespace, kind, text, mark, ends) VALUES (?, ?, ?, ?, ?)
            ON CONFLICT DO UPDATE SET mark = excluded.mark, ends = max(ends, excluded.ends)
            """,
            binding: [namespace, kind.rawValue, Array(text.utf8), generation, end]
        )
    }

    /// Invalidates all entries.
    ///
    /// The generations of prefixes are then no longer needed.
    private func invalidateAll(_ generation: Int64, in namespace: [UInt8]) throws {
        try self.set(.all, of: "", to: generation, until: .max, in: namespace)
        try self.database.run(
            "DELETE FROM marks WHERE namespace = ? AND kind = \(GenerationKind.prefix.rawValue)",
            binding: [namespace]
        )
    }

    /// Removes the generations of longer prefixes, which a new one covers, and those that have ended.
    private func removePrefixes(with prefix: String, in namespace: [UInt8]) throws {
        let bytes = Array(prefix.utf8)
        let known = try self.database.rows(
            "SELECT text, ends FROM marks WHERE namespace = ? AND kind = \(GenerationKind.prefix.rawValue)",
            binding: [namespace]
        ) { ($0.optionalBytes(0) ?? [], $0.integer(1)) }
        for (text, end) in known where end <= self.now || text.starts(with: bytes) {
            try self.database.run(
                "DELETE FROM marks WHERE namespace = ? AND kind = \(GenerationKind.prefix.rawValue) AND text = ?",
                binding: [namespace, text]
            )
        }
    }
}
