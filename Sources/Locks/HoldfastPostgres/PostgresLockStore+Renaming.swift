// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastPostgresClient

extension PostgresLockStore: HolderRenamingStore {
    /// Needs no function, and so also works in a schema that has not been migrated.
    package func renameHolder(of grant: GrantKey, to owner: OwnerID) async throws {
        // The owner begins at the 13th field of the command; see parse.sql.
        let ofPlainHold = """
            UPDATE \(self.schema).lock_resources
            SET plain_command = array_to_string((string_to_array(plain_command, E'\\t'))[1:12] || $3::text, E'\\t')
            WHERE name = $1 AND plain = $2::uuid RETURNING ''::text
            """
        let ofRequest = """
            UPDATE \(self.schema).lock_requests SET owner = substr($3, strpos($3, E'\\t') + 1)
            WHERE name = $1 AND id = $2::uuid RETURNING ''::text
            """
        // A hold moves only from the first table to the second, so this order cannot miss it.
        for text in [ofPlainHold, ofRequest] {
            let statement = PostgresStatement(text, binding: [grant.resource.name, grant.id.secret, owner.line])
            do {
                if try await !self.pool.run(statement).isEmpty { return }
            } catch {
                throw self.error(for: error)
            }
        }
    }
}
