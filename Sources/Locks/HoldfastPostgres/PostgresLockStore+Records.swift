// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastPostgresClient

extension PostgresLockStore: RecordStore {
    package func write(record request: LockRequest) async throws {
        if request.isRecordOfOnce {
            _ = try await self.send(LockCommand.record(request))
        } else if try await !self.acquire(request).isRecorded {
            throw LockError(.storeUnavailable, "PostgreSQL did not accept the record \(request.resource)")
        }
    }
}
