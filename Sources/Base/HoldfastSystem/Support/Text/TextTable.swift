// SPDX-License-Identifier: Apache-2.0

/// A table with aligned columns.
package struct TextTable: Sendable {
    /// The alignment of a column.
    package enum Alignment: Sendable {
        /// Left, for text.
        case left
        /// Right, for numbers.
        case right
    }

    /// The title of a column, and the alignment of its cells.
    package typealias Column = (title: String, alignment: Alignment)

    private let columns: [Column]
    private var rows: [[String]] = []
    /// The widths of the columns so far, in a table that is printed in parts.
    private var widths: [Int]?

    /// Creates an empty table.
    package init(_ columns: [Column]) { self.columns = columns }

    /// Whether there are no rows.
    package var isEmpty: Bool { self.rows.isEmpty }

    /// Adds a row.
    ///
    /// Characters that are not safe on a terminal are escaped.
    package mutating func append(_ cells: [String]) {
        self.rows.append(cells.map(TerminalText.escaped))
    }

    /// The header and the rows, with two spaces between columns.
    ///
    /// - Parameter style: The style of the header.
    /// - Returns: The lines; at least the header.
    package func lines(style: TerminalStyle) -> [String] {
        let titles = self.columns.map(\.title)
        let widths = self.columns.indices.map { column in
            ([titles] + self.rows).map { TerminalText.width(of: $0[column]) }.max() ?? 0
        }
        let body = self.rows.map { self.line($0, widths: widths) }
        return [style.bold(self.line(titles, widths: widths))] + body
    }

    /// Returns the lines of the rows so far, and removes the rows, so that a table of any length needs little memory.
    ///
    /// The first part contains the header. Columns become wider if a later part needs it.
    ///
    /// - Parameter style: The style of the header.
    /// - Returns: The lines.
    package mutating func takeLines(style: TerminalStyle) -> [String] {
        let titles = self.columns.map(\.title)
        let isFirst = self.widths == nil
        let before = self.widths ?? titles.map { TerminalText.width(of: $0) }
        let widths = self.columns.indices.map { column in
            self.rows.reduce(before[column]) { max($0, TerminalText.width(of: $1[column])) }
        }
        let lines = self.rows.map { self.line($0, widths: widths) }
        self.widths = widths
        self.rows = []
        return isFirst ? [style.bold(self.line(titles, widths: widths))] + lines : lines
    }

    private func line(_ cells: [String], widths: [Int]) -> String {
        var line = ""
        for (column, cell) in cells.enumerated() {
            let space = String(repeating: " ", count: widths[column] - TerminalText.width(of: cell))
            switch self.columns[column].alignment {
            case .left: line += column == cells.count - 1 ? cell : cell + space
            case .right: line += space + cell
            }
            if column < cells.count - 1 { line += "  " }
        }
        return line
    }
}
