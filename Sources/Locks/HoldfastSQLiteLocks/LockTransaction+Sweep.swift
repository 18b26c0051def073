// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient

/// The removal of expired entries whose resources are no longer requested, such as the records of `once`.
///
/// An index of the ends of leases would cost each command another page. So each sweep reads the next part of the table
/// of grants instead. The position is in the table `sweep`, which short-lived processes share. That table is not part
/// of the schema version: programs that do not know it ignore it.
extension LockTransaction {
    /// The number of new grants after which a sweep is due.
    static let grantsPerSweep: Int64 = 256
    /// The number of grants that a sweep reads.
    ///
    /// With four for each new one, about a quarter of the rows at most are expired.
    private static let sweepSize = 1024

    /// Removes the expired ones of the next grants, and some expired waiters and lock delays.
    ///
    /// - Returns: Whether so many had expired that the next sweep should follow soon.
    @discardableResult
    func sweep() throws -> Bool {
        try self.database.run(
            "CREATE TABLE IF NOT EXISTS sweep (id INTEGER PRIMARY KEY, resource TEXT NOT NULL) STRICT"
        )
        let start = try self.database.text("SELECT resource FROM sweep") ?? ""
        let end = try self.database.first(
            "SELECT resource FROM grants WHERE resource > ? ORDER BY resource LIMIT 1 OFFSET ?",
            binding: [start, Self.sweepSize]
        ) { $0.text(0) }
        if start != end ?? "" { try self.database.run("REPLACE INTO sweep VALUES (0, ?)", binding: [end ?? ""]) }
        // Grants that others wait for are removed when those ask again, or when their wait limits end.
        let removed = try self.database.run(
            """
            DELETE FROM grants WHERE resource > ?1 AND resource <= coalesce(?2, (SELECT max(resource) FROM grants))
                AND expires + rest <= ?3 AND NOT EXISTS (SELECT 1 FROM waiters WHERE resource = grants.resource)
                AND NOT EXISTS (SELECT 1 FROM grants AS other INDEXED BY updating WHERE other.resource = grants.resource
                    AND mode = 'update' AND upgrade IS NOT NULL AND expires > ?3)
            """,
            binding: [start, end, self.now.nanoseconds]
        )
        let names = try self.database.rows(
            """
            SELECT resource FROM waiters WHERE until <= ?1 UNION SELECT resource FROM rests WHERE until <= ?1 LIMIT ?2
            """,
            binding: [self.now.nanoseconds, Self.grantsPerSweep]
        ) { $0.text(0) }
        for name in names { _ = try self.settled(name) }
        return removed + names.count >= Self.sweepSize / 16
    }
}
