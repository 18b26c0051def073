// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What SQL of this package defines, read from the way in which it is laid out.
///
/// A definition begins a line and names its schema. The body of a function stands between `$$`, and the primary key of
/// a table has a line of its own.
struct SQLOutline {
    struct Function {
        let name: String
        let isDefiner: Bool
        let hasSearchPath: Bool
        let body: String

        /// The digest that `defects.sql` computes of an installed body.
        var digest: String {
            Hex.text(of: SHA256.start(self.body.utf8.filter { $0 != 0x20 && $0 != 0x09 && $0 != 0x0D }))
        }
    }

    struct Index {
        let table: String
        let isPrimaryKey: Bool
        let columns: String
        /// The clause `WHERE` after a space, or nothing.
        let condition: String
    }

    private let text: String

    init(_ text: String) { self.text = text }

    /// Returns the names in the lines that begin with `CREATE … KIND schema.name`.
    func names(of kinds: Set<String>) -> [String] {
        self.text.parts(between: "\n").compactMap { Self.name(definedIn: $0, of: kinds) }
    }

    var functions: [Function] {
        let pieces = self.text.parts(around: "$$")
        return stride(from: 1, to: pieces.count, by: 2).compactMap { index in
            let lines = pieces[index - 1].parts(between: "\n")
            guard let start = lines.lastIndex(where: { $0.hasPrefix("CREATE ") }),
                let name = Self.name(definedIn: lines[start], of: ["FUNCTION"])
            else { return nil }
            let words = lines[start...].flatMap { $0.parts(between: " ") }
            return Function(
                name: name,
                isDefiner: words.contains("DEFINER"),
                hasSearchPath: words.contains("search_path"),
                body: pieces[index]
            )
        }
    }

    var indexes: [Index] {
        var table = ""
        return self.text.parts(between: "\n").compactMap { line in
            table = Self.name(definedIn: line, of: ["TABLE", "INDEX"]) ?? table
            let isPrimaryKey = line.hasPrefix("    PRIMARY KEY (")
            guard isPrimaryKey || line.hasPrefix("CREATE INDEX ") else { return nil }
            let rest = line.drop { $0 != "(" }.dropFirst()
            let columns = rest.prefix { $0 != ")" }
            let condition = rest.dropFirst(columns.count + 1).prefix { $0 != ";" }
            return Index(
                table: table,
                isPrimaryKey: isPrimaryKey,
                columns: String(columns),
                condition: String(condition)
            )
        }
    }

    private static func name(definedIn line: String, of kinds: Set<String>) -> String? {
        guard line.utf8.starts(with: "CREATE ".utf8) else { return nil }
        let halves = line.parts(between: ".", most: 2)
        guard halves.count == 2, !kinds.isDisjoint(with: halves[0].parts(between: " ")) else { return nil }
        return String(halves[1].prefix { !"( ;".contains($0) })
    }
}
