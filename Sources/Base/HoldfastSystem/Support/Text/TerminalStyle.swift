// SPDX-License-Identifier: Apache-2.0

/// Formats text with escape sequences, if the output supports them.
package struct TerminalStyle: Sendable {
    /// Whether escape sequences are used.
    package let isStyled: Bool

    /// Creates a style.
    package init(isStyled: Bool) { self.isStyled = isStyled }

    /// No escape sequences.
    package static let plain = TerminalStyle(isStyled: false)

    /// Bold text.
    package func bold(_ text: String) -> String { self.isStyled ? "\u{1B}[1m\(text)\u{1B}[0m" : text }
    /// Dimmed text.
    package func dim(_ text: String) -> String { self.isStyled ? "\u{1B}[2m\(text)\u{1B}[0m" : text }
    /// Green text, for success.
    package func green(_ text: String) -> String { self.isStyled ? "\u{1B}[32m\(text)\u{1B}[0m" : text }
    /// Red text, for problems.
    package func red(_ text: String) -> String { self.isStyled ? "\u{1B}[31m\(text)\u{1B}[0m" : text }
    /// Yellow text, for warnings.
    package func yellow(_ text: String) -> String { self.isStyled ? "\u{1B}[33m\(text)\u{1B}[0m" : text }
    /// Text on a bar, such as the selected row of a list.
    package func reversed(_ text: String) -> String { self.isStyled ? "\u{1B}[7m\(text)\u{1B}[0m" : text }
    /// Moves the cursor up, and clears the screen from there.
    package func redraw(lines: Int) -> String { self.isStyled && lines > 0 ? "\u{1B}[\(lines)A\u{1B}[J" : "" }
}
