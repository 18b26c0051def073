// SPDX-License-Identifier: Apache-2.0

import CHoldfastSQLite
package import HoldfastCore

/// A version of the SQLite library.
package struct SQLiteVersion: Sendable, CustomStringConvertible {
    /// The version that this process uses.
    package static let linked = SQLiteVersion(number: Int(sqlite3_libversion_number()))
    /// The first version with `STRICT` tables.
    private static let minimum = SQLiteVersion(number: 3_037_000)

    private let number: Int

    /// Creates a version from SQLite's number, such as `3040001`.
    package init(number: Int) { self.number = number }

    /// The version as a string, such as `3.40.1`.
    package var description: String { "\(self.number / 1_000_000).\(self.number / 1000 % 1000).\(self.number % 1000)" }

    /// Refuses a version that is too old, which would report valid files as damaged.
    package func checkSupported() throws(LockError) {
        guard self.number < Self.minimum.number else { return }
        throw LockError(
            .storeRefused,
            "this system has SQLite \(self), but Holdfast needs \(Self.minimum) or later; install a newer libsqlite3"
        )
    }
}
