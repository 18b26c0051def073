// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
package import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastSystem
public import Logging
public import Metrics

extension HoldfastService {
    /// Creates locks and caches in a PostgreSQL database; nothing is sent before the service runs.
    ///
    /// - Parameters:
    ///   - url: The URL of the database, or `memory:` for a test.
    ///   - logger: Gets the log of locks, jobs and caches. Without one, failures go to standard error.
    ///   - metrics: Gets their metrics, such as `MetricsSystem.factory`.
    ///   - configuration: Settings and further observers.
    /// - Throws: `LockError` or `CacheError` with code `invalidArgument` when the URL or a setting is invalid.
    public convenience init(
        postgres url: String,
        logger: Logger? = nil,
        metrics: (any MetricsFactory)? = nil,
        configuration: HoldfastConfiguration = HoldfastConfiguration()
    ) throws {
        let url = URLText.trimmed(url)
        let parts =
            url.lowercased() == "memory:"
            ? ServiceParts(inMemoryOn: ContinuousClock()) : try ServiceParts(postgres: url)
        try self.init(parts, logger: logger, metrics: metrics, configuration: configuration)
    }

    /// Returns `DATABASE_URL`, or the URL for the variables and defaults of Vapor's template.
    package static func databaseURL(in variable: (String) -> String?) -> String {
        if let url = variable("DATABASE_URL") { return url }
        func escaped(_ text: String) -> String {
            PercentEncoding.encode(text) {
                (0x30...0x39).contains($0) || (0x61...0x7A).contains($0 | 0x20) || "-._".utf8.contains($0)
            }
        }
        let user = escaped(variable("DATABASE_USERNAME") ?? "vapor_username")
        let password = escaped(variable("DATABASE_PASSWORD") ?? "vapor_password")
        let host = variable("DATABASE_HOST") ?? "localhost"
        let isIPv6 = host.contains(":") && !host.hasPrefix("/")
        let port = variable("DATABASE_PORT").flatMap { Int($0) } ?? 5432
        let database = escaped(variable("DATABASE_NAME") ?? "vapor_database")
        return "postgres://\(user):\(password)@\(isIPv6 ? "[\(host)]" : escaped(host)):\(port)/\(database)"
    }
}

extension ServiceParts {
    package init(postgres url: String) throws(LockError) {
        let pool = try PostgresPool(url: url)
        self.init(store: PostgresLockStore(pool), tier: PostgresCacheTier(pool), bus: PostgresCacheBus(pool))
    }
}
