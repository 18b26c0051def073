// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastTiers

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
    /// The generation of the tags without a row; one row with an empty `text`.
    case otherTags = 4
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
            case .tag, .otherTags, nil: break
            }
            return true
        }
        return generations
    }

    /// The generation of a tag.
    func generation(of tag: String, in namespace: [UInt8]) throws -> UInt64 {
        let generation = try self.database.integer(
            """
            SELECT coalesce(
                (SELECT mark FROM marks WHERE namespace = ?1 AND kind = \(GenerationKind.tag.rawValue) AND text = ?2 AND ends > ?3),
                (SELECT mark FROM marks WHERE namespace = ?1 AND kind = \(GenerationKind.otherTags.rawValue)), 0)
            """,
            binding: [namespace, Array(tag.utf8), self.now]
        )
        return UInt64(bitPattern: generation ?? 0)
    }

    /// Sets a new generation; see `CacheTier`.
    func invalidate(_ scope: InvalidationScope, in namespace: [UInt8], keepFor: Duration) throws -> UInt64 {
        try self.removeEndedGenerations(atMost: Self.generationSweep)
        let generation = Int64(bitPattern: try self.nextVersion())
        try self.set(.current, of: "", to: generation, until: .max, in: namespace)
        let end = self.end(after: keepFor)
        switch scope {
        case .all: try self.invalidateAll(generation, in: namespace)
        case .tag(let tag): try self.set(.tag, of: tag, to: generation, until: end, in: namespace)
        case .prefix(let wanted):
            let prefix = try self.makeRoom(for: wanted, in: namespace)
            if prefix.isEmpty {
                try self.invalidateAll(generation, in: namespace)
            } else {
                try self.set(.prefix, of: prefix, to: generation, until: end, in: namespace)
            }
        }
        return UInt64(bitPattern: generation)
    }

    /// Removes some generations of any namespace that have ended, and returns the time until the next one ends.
    @discardableResult
    func removeEndedGenerations(atMost count: Int) throws -> Duration {
        try self.database.run(
            "DELETE FROM marks WHERE (namespace, kind, text) IN "
                + "(SELECT namespace, kind, text FROM marks WHERE ends <= ? LIMIT \(count))",
            binding: [self.now]
        )
        return .nanoseconds(
            (try self.database.integer("SELECT ends FROM marks ORDER BY ends LIMIT 1") ?? .max) - self.now
        )
    }

    /// A tag and its generation.
    typealias InvalidatedTag = (text: [UInt8], generation: Int64)

    /// Returns the tags that are too old or too many, and the time until the next one is; see `TagTrimmingTier`.
    func oldTags(in namespace: [UInt8], olderThan age: Duration, keepingAtMost count: Int) throws
        -> (tags: [InvalidatedTag], next: Duration?)
    {
        // Caches ask for `markLife`, so the end of a generation tells its age.
        let lastEnd = self.end(after: CacheLimits.markLife - age)
        let rows = "FROM marks WHERE namespace = ?1 AND kind = \(GenerationKind.tag.rawValue) AND +ends > ?2"
        let number =
            try self.database.integer(
                "SELECT max(count(*) - ?3, count(*) FILTER (WHERE ends <= ?4)) \(rows)",
                binding: [namespace, self.now, Int64(count), lastEnd]
            ) ?? 0
        var tags: [InvalidatedTag] = []
        var next: Duration?
        try self.database.forEachRow(
            of: "SELECT text, mark, ends \(rows) ORDER BY +ends LIMIT ?3",
            binding: [namespace, self.now, number + 1]
        ) { row in
            if tags.count < number {
                tags.append((row.optionalBytes(0) ?? [], row.integer(1)))
            } else {
                next = .nanoseconds(row.integer(2) - lastEnd)
            }
            return true
        }
        return (tags, next)
    }

    /// Replaces the generations of tags by that of all other tags, and by that of everything.
    ///
    /// Holdfast 0.4 takes the generation of everything for the lowest that it may give to all other tags.
    func forget(_ tags: [InvalidatedTag], in namespace: [UInt8]) throws {
        let present = try self.generations(of: namespace)
        let highest = min(tags.map(\.generation).max() ?? 0, Int64(bitPattern: present.current))
        for kind in [GenerationKind.all, .otherTags] {
            try self.set(kind, of: "", to: max(highest, Int64(bitPattern: present.all)), until: .max, in: namespace)
        }
        for tag in tags {
            try self.database.run(
                "DELETE FROM marks WHERE namespace = ? AND kind = \(GenerationKind.tag.rawValue) AND text = ? AND mark <= ?",
                binding: [namespace, tag.text, highest]
            )
        }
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
    ///
    /// - Returns: The prefix, which is shorter if there are too many.
    private func makeRoom(for wanted: String, in namespace: [UInt8]) throws -> String {
        let known = try self.database.rows(
            "SELECT text, ends FROM marks WHERE namespace = ? AND kind = \(GenerationKind.prefix.rawValue)",
            binding: [namespace]
        ) { ($0.optionalBytes(0) ?? [], $0.integer(1)) }
        let prefix = wanted.prefix(fittingAmong: known.compactMap { text, end in end > self.now ? text : nil })
        for (text, end) in known where end <= self.now || text.starts(with: prefix.utf8) {
            try self.database.run(
                "DELETE FROM marks WHERE namespace = ? AND kind = \(GenerationKind.prefix.rawValue) AND text = ?",
                binding: [namespace, text]
            )
        }
        return prefix
    }
}
