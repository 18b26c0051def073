// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

extension Resource {
    /// Reads a name that the user typed, or copied from the output of this program.
    ///
    /// Names cannot contain braces, so `\u{…}` is always an escape of this program.
    ///
    /// - Parameter text: The name.
    /// - Throws: `LockError` if the name is not valid.
    package init(shown text: String) throws(LockError) { try self.init(TerminalText.unescaped(text)) }
}

extension ResourcePattern {
    /// Reads a pattern as ``Resource/init(shown:)`` reads a name.
    package init(shown text: String) { self.init(TerminalText.unescaped(text)) }
}
