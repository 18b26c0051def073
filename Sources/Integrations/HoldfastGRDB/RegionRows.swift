// SPDX-License-Identifier: Apache-2.0

/// A parser for the rowids to which a `DatabaseRegion` is limited.
///
/// GRDB provides them only in the description of the region, such as `player(*)[1,2],team(id,name)`.
enum RegionRows {
    /// Returns the rowids of each table that is limited to certain rows.
    ///
    /// - Parameter description: The description of a region.
    /// - Returns: The rowids by the name of the table. If the description has an unknown format, the result is empty,
    ///   and the caller uses the whole table, which is always correct.
    static func ids(in description: String) -> [String: Set<String>] {
        var ids: [String: Set<String>] = [:]
        var rest = description[...]
        while let open = rest.firstIndex(of: "("), let close = rest[open...].firstIndex(of: ")") {
            let table = String(rest[..<open])
            rest = rest[close...].dropFirst()
            if rest.first == "[", let end = rest.firstIndex(of: "]") {
                let rows = rest[..<end].dropFirst().split(separator: ",").map(String.init)
                guard rows.allSatisfy({ Int64($0) != nil }) else { return [:] }
                ids[table] = Set(rows)
                rest = rest[end...].dropFirst()
            }
            if rest.isEmpty { return ids }
            guard rest.first == "," else { return [:] }
            rest = rest.dropFirst()
        }
        return [:]
    }

    /// Returns whether the rowids in the region of a request are all that its filter can match.
    ///
    /// GRDB leaves out keys that SQLite converts from text, and elements of a list that are expressions. It also takes
    /// a common table expression for the table of the same name.
    ///
    /// - Parameter sql: The SQL of the request with the values of its arguments.
    /// - Returns: `false` if the SQL may contain any of these.
    static func areComplete(for sql: String) -> Bool {
        let hasNumericText = sql.split(separator: "'").contains { text in
            let words = text.split(whereSeparator: \.isWhitespace)
            return words.count == 1 && Double(words[0]) != nil
        }
        let hasOnlyIntegerLists = sql.split(separator: " IN (").dropFirst().allSatisfy { rest in
            rest.prefix { $0 != ")" }.split(separator: ", ").allSatisfy { Int64($0) != nil }
        }
        return sql.hasPrefix("SELECT ") && !hasNumericText && hasOnlyIntegerLists
    }
}
