// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastPostgresClient
import Synchronization

extension PostgresLockStore: IdentifiableStore {
    /// All physical copies have one system identifier, so only the start of a server tells a database from its copy.
    ///
    /// A pooler can give a database another name.
    package func identity() async -> LockStoreIdentity {
        let system = await self.ask(
            for: "(pg_control_system()).system_identifier, current_database()",
            by: "pg_control_system"
        )
        let run = await self.ask(
            for:
                "date_part('epoch', pg_postmaster_start_time())::numeric(16, 3), date_part('epoch', now()), current_database()",
            by: "pg_postmaster_start_time"
        )
        let fields = run?.parts(between: "/", most: 3) ?? []
        let node = fields.count == 3 ? "\(fields[0])/\(fields[2])" : nil
        var identity = LockStoreIdentity(
            kind: self.capabilities.name,
            scope: self.pool.settings.schema,
            address: self.pool.description,
            servers: system.map { [$0] } ?? [],
            nodes: node.map { [$0] } ?? []
        )
        guard let node, let started = Double(fields[0]), let now = Double(fields[1]) else { return identity }
        let start = self.primary.withLock { known in
            // A server that follows another one may have run as its standby until now.
            if known?.node != node { known = (node, since: known == nil ? started : now) }
            return known?.since ?? now
        }
        identity.period = LockStoreIdentity.Period(start: start, end: now)
        return identity
    }

    /// Returns values joined by slashes; `nil` if the role may not call a function, or the server does not answer.
    private func ask(for values: String, by function: String) async -> String? {
        // A refusal would fill the log of the server.
        let isAllowed = "SELECT '' WHERE has_function_privilege('\(function)()', 'EXECUTE')"
        guard (try? await self.pool.query(isAllowed, priority: .cache))?.isEmpty == false else { return nil }
        return try? await self.pool.query("SELECT concat_ws('/', \(values))", priority: .cache).first
    }
}
