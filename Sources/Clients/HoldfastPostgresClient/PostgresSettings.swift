// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// How Holdfast uses a database.
public struct PostgresSettings: Sendable, Hashable {
    /// The schema of the tables and functions, `holdfast` by default; `schema=` in a URL.
    ///
    /// It has 1 to 48 ASCII letters, digits, underscores and dashes, and is case-sensitive. Programs share locks and
    /// caches if they use the same schema.
    public var schema = "holdfast"
    /// How long a statement may take, 2 s by default, and from 1 ms to 24 h; `timeout=` in a URL.
    ///
    /// A connection that falls silent is replaced after this time, so keep it below half of the lease and of the lock
    /// service's `outageTimeout`.
    public var timeout: Duration = .seconds(2)
    /// Whether missing tables and functions are created at their first use; `install=no` in a URL.
    public var installs = true
    /// Whether to listen for notifications, on a further connection; `listen=no` in a URL.
    ///
    /// Without them, Holdfast polls.
    public var listens = true

    /// Creates the default settings.
    public init() {}

    package func check() throws(LockError) {
        let isPlain = self.schema.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_" || $0 == "-") }
        guard isPlain, (1...48).contains(self.schema.count) else {
            throw LockError(.invalidArgument, "the name of a schema has 1 to 48 ASCII letters, digits, _ and -")
        }
        guard (Duration.milliseconds(1) ... .seconds(86_400)).contains(self.timeout) else {
            throw LockError(.invalidArgument, "the timeout of PostgreSQL must be from 1ms to 24h")
        }
    }
}
