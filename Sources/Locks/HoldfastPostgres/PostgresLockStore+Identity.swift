// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastPostgresClient

extension PostgresLockStore: IdentifiableStore {
    /// A standby has the identifier of its primary, and a pooler can give a database another name.
    package func identity() async -> LockStoreIdentity {
        let query = "SELECT concat(system_identifier, '/', current_database()) FROM pg_control_system()"
        let isAllowed = "SELECT '' WHERE has_function_privilege('pg_control_system()', 'EXECUTE')"
        // A refusal would fill the log of the server.
        let mayAsk = (try? await self.pool.query(isAllowed, priority: .cache))?.isEmpty == false
        let servers = mayAsk ? try? await self.pool.query(query, priority: .cache) : nil
        return LockStoreIdentity(
            kind: self.capabilities.name,
            scope: self.pool.settings.schema,
            address: self.pool.description,
            servers: servers ?? []
        )
    }
}
