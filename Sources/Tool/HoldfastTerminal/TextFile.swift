// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Reads the text files that people have saved.
package enum TextFile {
    /// Reads a regular file in UTF-8, or in UTF-16 or UTF-32 with a byte order mark.
    ///
    /// - Throws: ``CommandFailure`` with the status.
    package static func text(at path: String, failingWith status: Int32) throws -> String {
        var encoding = String.Encoding.utf8
        do { return try String(contentsOfFile: path, usedEncoding: &encoding) } catch {
            let message = "\(TerminalText.escaped(path)) cannot be read as text; save it as UTF-8"
            throw CommandFailure(status, message: message)
        }
    }
}
