// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The tags by which cache entries are invalidated when tables change.
///
/// Entries that are loaded by `value(for:from:fetch:)` get them by themselves. An entry without them follows all tables of
/// its cache. To spare it the changes of other rows, set them in the options or in the loader:
///
/// ```swift
/// let product = try await products.value(for: 42) { context in
///     context.tags.formUnion(TableTags().row(42, of: "product"))
///     return try await client.product(42)
/// }
/// ```
///
/// Write the name of a table as in SQL. Its schema, its quotes and its case make no difference.
public struct TableTags: Sendable, Hashable {
    private let prefix: String

    /// Creates the tags of a database.
    ///
    /// - Parameter database: A name that keeps databases with tables of the same names apart, such as that of a tenant;
    ///   the same in all processes that share a cache.
    public init(database: String = "") { self.prefix = database.isEmpty ? "table/" : "\(database)/table/" }

    // MARK: - Tags of entries

    /// Returns the tags of an entry that is invalid when any row of a table changes.
    ///
    /// - Parameter name: The name of the table.
    /// - Returns: Two tags.
    public func table(_ name: String) -> Set<String> { [self.anyChange, self.tag(of: TableName.canonical(name))] }

    /// Returns the tags of an entry that is invalid when one row of a table changes.
    ///
    /// - Parameters:
    ///   - id: The primary key of the row. In SQLite it must be the rowid.
    ///   - table: The name of the table.
    /// - Returns: Three tags, and a fourth if the key is an unusual spelling of a number or a UUID, such as `0042`.
    public func row(_ id: some CustomStringConvertible, of table: String) -> Set<String> {
        let table = TableName.canonical(table)
        let rows = ["*", id.description, Self.usualSpelling(of: id.description)]
        return Set([self.anyChange] + rows.map { self.tag(of: table, row: $0) })
    }

    /// Returns a key as a database prints the number or the UUID for which it takes that key; otherwise as it is.
    private static func usualSpelling(of id: String) -> String {
        let bare = id.filter { !$0.isWhitespace && $0 != "_" }
        let digits = bare.filter { !"{-}".contains($0) }
        if digits.utf8.count == 32, digits.allSatisfy(\.isHexDigit) {
            var uuid = digits == digits.uppercased() ? digits : digits.lowercased()
            for offset in [20, 16, 12, 8] { uuid.insert("-", at: uuid.index(uuid.startIndex, offsetBy: offset)) }
            return uuid
        }
        return (Int64(bare) ?? Double(bare).flatMap(Int64.init(exactly:))).map(String.init) ?? id
    }

    // MARK: - Invalidated tags

    /// Returns the tags to invalidate after changes.
    ///
    /// - Parameter changes: The changes.
    /// - Returns: One tag for each changed table, and one for each changed row.
    public func invalidated(by changes: TableChanges) -> Set<String> {
        // All entries carry this tag.
        if changes.mayBeIncomplete { return [self.anyChange] }
        var tags: Set<String> = []
        for (name, rows) in changes.tables {
            // A feed can report a name that has dots or quotes of its own.
            for table in Set([TableName.canonical(name), name.lowercased()]) {
                tags.insert(self.tag(of: table))
                switch rows {
                case .unknown: tags.insert(self.tag(of: table, row: "*"))
                case .ids(let rows): tags.formUnion(rows.map { self.tag(of: table, row: $0) })
                }
            }
        }
        return tags
    }

    /// The two tags of which each entry that is made from a table has one.
    func ofWholeTable(_ name: String) -> [String] {
        let table = TableName.canonical(name)
        return [self.tag(of: table), self.tag(of: table, row: "*")]
    }

    /// The tag of all entries that are made from tables.
    package var anyChange: String { Self.fit(self.prefix + "*") }

    private func tag(of table: String, row: String? = nil) -> String {
        let tag = self.prefix + table
        return Self.fit(row.map { tag + "/" + $0 } ?? tag)
    }

    /// Shortens a tag that is longer than a shared tier accepts.
    ///
    /// Two tags that become equal invalidate each other's entries, which is harmless.
    private static func fit(_ tag: String) -> String {
        guard tag.utf8.count > CacheLimits.maximumTag else { return tag }
        // Not Swift's own hash, because all processes must get the same number.
        let hash = FNV1a.hash(tag.utf8)
        // A character that is cut in two becomes up to three bytes.
        return String(decoding: tag.utf8.prefix(CacheLimits.maximumTag - 24), as: UTF8.self)
            + "#" + String(hash, radix: 16)
    }
}
