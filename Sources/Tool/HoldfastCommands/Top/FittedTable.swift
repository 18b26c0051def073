// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A table that fits into the width of a terminal.
///
/// Optional columns are left out first. Then names are shortened, so that different ones still look different.
struct FittedTable {
    /// The columns whose cells can be shortened, with their shares of the room.
    private static let shares = [
        "RESOURCE": 5, "HOLDER": 2, "WAITER": 2, "HOST": 2, "LABEL": 2, "CACHE": 3, "PROCESS": 4,
    ]
    /// The width of a share below which an optional column is left out instead.
    private static let comfortableShare = 6

    let columns: [TextTable.Column]
    /// The cells, which are safe for a terminal.
    let rows: [[String]]
    /// The titles of the columns that can be left out, the least important first.
    let optional: [String]
    /// What stands for the missing parts of a name.
    let ellipsis: Character

    /// The header and the rows, which are wider than asked for only if the titles are.
    func lines(width: Int) -> [String] {
        let titles = self.columns.map(\.title)
        let shares = titles.map { Self.shares[$0] ?? 0 }
        var widths = titles.indices.map { column in
            self.rows.reduce(titles[column].count) { max($0, TerminalText.width(of: $1[column])) }
        }
        var shown = Array(titles.indices)
        func fits(_ widths: [Int]) -> Bool { shown.reduce(-2) { $0 + widths[$1] + 2 } <= width }

        if !fits(widths) { shown.removeAll { column in self.rows.allSatisfy { $0[column].isEmpty } } }
        let comfortable = zip(widths, shares).map { $1 == 0 ? $0 : min($0, $1 * Self.comfortableShare) }
        for title in self.optional where !fits(comfortable) { shown.removeAll { titles[$0] == title } }
        while !fits(widths) {
            let shrinkable = shown.filter { shares[$0] > 0 && widths[$0] > titles[$0].count }
            guard let widest = shrinkable.max(by: { widths[$0] * shares[$1] < widths[$1] * shares[$0] }) else { break }
            widths[widest] -= 1
        }

        let cells = shown.map { column in
            Self.shortened(self.rows.map { $0[column] }, to: widths[column], ellipsis: self.ellipsis)
        }
        var table = TextTable(shown.map { self.columns[$0] })
        for row in self.rows.indices { table.append(cells.map { $0[row] }) }
        return table.lines(style: .plain)
    }

    /// Shortens strings in the middle; those that would then look the same also keep the indices where they differ.
    static func shortened(_ texts: [String], to width: Int, ellipsis: Character) -> [String] {
        let distinct = Set(texts).map(Array.init)
        let alike = Dictionary(grouping: distinct) {
            Self.excerpt(of: $0, around: [], width: width, ellipsis: ellipsis)
        }
        var short: [String: String] = [:]
        for (excerpt, group) in alike {
            for text in group {
                guard group.count > 1 else {
                    short[String(text)] = excerpt
                    continue
                }
                let differences = Set(distinct.map { zip($0, text).prefix { $0 == $1 }.count })
                let indices = differences.filter { $0 < text.count }.sorted(by: >)
                short[String(text)] = Self.excerpt(of: text, around: indices, width: width, ellipsis: ellipsis)
            }
        }
        return texts.map { short[$0] ?? $0 }
    }

    /// As many characters as fit, from those nearest to some indices and to both ends.
    private static func excerpt(of text: [Character], around indices: [Int], width: Int, ellipsis: Character) -> String
    {
        guard TerminalText.width(of: String(text)) > width else { return String(text) }
        var (kept, excerpt): (Set<Int>, String) = ([], String(ellipsis))
        for distance in 0..<width {
            for index in (indices + [0, text.count - 1]).flatMap({ [$0 - distance, $0 + distance] }) {
                guard text.indices.contains(index), kept.insert(index).inserted else { continue }
                var longer = kept.contains(0) ? "" : String(ellipsis)
                for index in kept.sorted() {
                    longer.append(text[index])
                    if index + 1 < text.count, !kept.contains(index + 1) { longer.append(ellipsis) }
                }
                guard TerminalText.width(of: longer) <= width else { return excerpt }
                excerpt = longer
            }
        }
        return excerpt
    }
}
