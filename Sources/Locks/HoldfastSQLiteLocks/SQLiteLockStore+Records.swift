// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// A record is granted and detached in one transaction, so that it never depends on the lifetime of its writer.
///
/// It is on the disk when the call returns, because the caller then acknowledges its message.
extension SQLiteLockStore: RecordStore {
    package func write(record request: LockRequest) async throws {
        try await self.perform(isDurable: true) { transaction in
            guard try transaction.acquire(request).isRecorded else {
                throw LockError(.storeUnavailable, "the lock file did not accept the record \(request.resource)")
            }
            try transaction.detach(request.key)
        }
    }
}
