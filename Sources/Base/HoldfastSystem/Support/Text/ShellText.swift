// SPDX-License-Identifier: Apache-2.0

/// Quotes words for a shell, in messages that contain commands.
package enum ShellText {
    /// Quotes a word.
    ///
    /// Characters that are not safe on a terminal are escaped as in ``TerminalText``.
    package static func quoted(_ word: String) -> String {
        "'\(TerminalText.escaped(word).replacing("'", with: "'\\''"))'"
    }
}
