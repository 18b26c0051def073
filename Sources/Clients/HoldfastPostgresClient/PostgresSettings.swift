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
    /// The largest number of connections, 4 by default, and from 2 to 100; `pool_size=` in a URL.
    ///
    /// Of 3 or more, one is for notifications.
    public var poolSize = 4
    /// Whether to listen for notifications, on one of the connections; `listen=no` in a URL.
    ///
    /// Without them, Holdfast polls.
    public var listens = true
    /// The most bytes of cached entries, at least 1 MB; `cache_size=` in a URL.
    ///
    /// With `nil`, the limit is the one that another program of the schema has set within the last hour, or else 256 MiB.
    public var cacheSize: Int?

    /// Creates the default settings.
    public init() {}

    package func check() throws(LockError) {
        let isPlain = self.schema.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_" || $0 == "-") }
        guard isPlain, (1...48).contains(self.schema.count) else {
            throw LockError(.invalidArgument, "the name of a schema has 1 to 48 ASCII letters, digits, _ and -")
        }
        guard (2...100).contains(self.poolSize) else {
            throw LockError(.invalidArgument, "the pool_size of PostgreSQL must be a number from 2 to 100")
        }
        guard (Duration.milliseconds(1) ... .seconds(86_400)).contains(self.timeout) else {
            throw LockError(.invalidArgument, "the timeout of PostgreSQL must be from 1ms to 24h")
        }
        guard self.cacheSize ?? .max >= 1_000_000 else {
            throw LockError(.invalidArgument, "the size of the cache in PostgreSQL must be at least 1MB")
        }
    }
}
