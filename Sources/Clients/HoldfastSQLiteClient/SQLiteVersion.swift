// SPDX-License-Identifier: Apache-2.0

/// The version of the SQLite library that this process uses.
package enum SQLiteVersion {
    /// The version as text, such as `3.40.1`.
    package static var text: String {
        // The number has three digits each for the minor version and the patch.
        let number = SQLiteDatabase.libraryVersion
        return "\(number / 1_000_000).\(number / 1000 % 1000).\(number % 1000)"
    }
}
