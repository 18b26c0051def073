// SPDX-License-Identifier: Apache-2.0

extension FollowedTables {
    /// Adds the tables of a feed; without names, it may report any table.
    func add(_ names: [String], tags: TableTags) {
        var tables = Set(names.map { Table(signs: tags.ofWholeTable($0), tags: tags.table($0)) })
        if names.isEmpty { tables = [Table(signs: [tags.anyChange], tags: [tags.anyChange, CacheLimits.anyTag])] }
        self.add(tables)
    }

    /// Returns changes without the rows of the tables that the cache does not follow, which a tier would keep one by one.
    func narrowing(_ changes: TableChanges, tags: TableTags) -> TableChanges {
        let tables = self.tables
        guard !tables.isEmpty else { return changes }
        var narrowed = changes
        for name in changes.tables.keys {
            let signs = tags.ofWholeTable(name) + [tags.anyChange]
            if !tables.contains(where: { $0.reaches(signs) }) { narrowed.insert(table: name) }
        }
        return narrowed
    }
}
