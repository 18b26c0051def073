// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The tables whose changes invalidate one cache, so that no call of `follow` misses one of its entries.
///
/// An entry that the program has not tagged with a table of a call may be made from any of them, and gets the tags of all.
final class FollowedTables: Sendable {
    struct Table: Hashable {
        /// An entry with one of these tags follows the table, or a row of it.
        let signs: [String]
        /// The tags of an entry that follows all its rows.
        let tags: Set<String>

        func reaches(_ tags: some Collection<String>) -> Bool {
            tags.contains { $0 == CacheLimits.anyTag || self.signs.contains($0) }
        }
    }

    private let isEmpty = Atomic(true)
    /// The tables that were always named together.
    private let groups = Mutex<[Set<Table>]>([])

    /// All tables.
    var tables: [Table] { self.groups.withLock { Array($0.joined()) } }

    /// Adds the tables of a call.
    func add(_ tables: Set<Table>) {
        self.groups.withLock { groups in
            let parts = groups.flatMap { [$0.intersection(tables), $0.subtracting(tables)] }
            groups = (parts + [tables.subtracting(groups.joined())]).filter { !$0.isEmpty }
        }
        self.isEmpty.store(false, ordering: .releasing)
    }

    /// Returns the tags that an entry needs beside those that it has.
    ///
    /// - Parameters:
    ///   - own: The tags that the program has given it.
    ///   - inherited: Those of its parts, which say nothing of the other tables that its loader reads.
    /// - Returns: The tags.
    func lacking(in own: some Collection<String>, inheriting inherited: Set<String> = []) -> Set<String> {
        guard !self.isEmpty.load(ordering: .acquiring) else { return [] }
        let tables = self.groups.withLock { $0 }.filter { !$0.contains { $0.reaches(own) } }.joined()
        return Set(tables.filter { !$0.reaches(inherited) }.flatMap(\.tags))
    }

    /// Returns the tags of an entry that a call stores.
    func completing(_ tags: Set<String>) -> Set<String> {
        let lacking = self.lacking(in: tags)
        return lacking.isEmpty ? tags : tags.union(lacking).withinLimit
    }
}
