// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastPostgresClient

extension PostgresLockStore: RecordStore {
    /// Whether the locks were last seen with the table `once_records`.
    var hasVersion3: Bool { self.pool.lastInstallation(of: LockSchema.script)?.has(LockSchema.version3) == true }

    package func write(record request: LockRequest) async throws {
        if request.isRecordOfOnce, self.hasVersion3 {
            _ = try await self.send(LockCommand.record(request))
        } else if try await !self.acquire(request).isRecorded {
            throw LockError(.storeUnavailable, "PostgreSQL did not accept the record \(request.resource)")
        }
    }
}
