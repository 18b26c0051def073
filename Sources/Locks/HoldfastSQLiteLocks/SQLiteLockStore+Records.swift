// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// A record is granted and detached in one transaction, so that it never depends on the lifetime of its writer.
extension SQLiteLockStore: RecordStore {
    package func record(at resource: Resource) async throws -> Holder? {
        try await self.status(of: resource).holders.first
    }

    package func write(record request: LockRequest) async throws {
        try await self.perform(isShort: true) { transaction in
            guard try transaction.acquire(request).isRecorded else {
                throw LockError(.storeUnavailable, "the lock file did not accept the record \(request.resource)")
            }
            try transaction.detach(request.key)
        }
    }

    package func keep(asRecord renewal: Renewal) async throws -> RenewReply {
        try await self.renew([renewal]).first ?? .unknown
    }
}
