// SPDX-License-Identifier: Apache-2.0

package import HoldfastTestSupport
import HoldfastTesting

extension SharedServers {
    /// The PostgreSQL server.
    package static let postgres = SharedResource { try await PostgresServer(settings: ["fsync=off"]) }
    fileprivate static let pgbouncer = SharedResource { try await Self.postgres.value.pooler() }
}

/// The ways to the shared PostgreSQL server.
package enum PostgresRoute: Sendable, CaseIterable {
    case direct, pooled

    /// Returns a URL with a schema, by default one that no other test has.
    package func url(schema: String = SharedServers.uniqueName()) async throws -> String {
        let ports = self == .pooled ? [try await SharedServers.pgbouncer.value.running().port] : nil
        return try await SharedServers.postgres.value.url(through: ports) + "&schema=\(schema)"
    }
}
