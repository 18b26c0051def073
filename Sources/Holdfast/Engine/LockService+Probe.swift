// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension LockService {
    /// Checks that the store grants locks, by acquiring a lock and releasing it.
    ///
    /// The lock is exclusive, because a Redis without free memory still grants shared ones. Observers do not learn of
    /// it, so that regular checks do not change the share of requests that fail.
    ///
    /// - Parameter resource: The resource. If another client holds it, the store works too.
    /// - Throws: ``LockError`` with the reason why the store does not grant locks, or `CancellationError`.
    package func probe(_ resource: Resource) async throws {
        let engine = self.engine
        let (id, serial) = engine.identifiers.requestID(withSerial: true)
        let lease = min(max(.seconds(5), engine.capabilities.minimumLease), engine.capabilities.maximumLease)
        let request = LockRequest(
            id: id,
            resource: resource,
            owner: OwnerID(process: engine.identity, serial: serial, label: "health check"),
            lease: engine.effectiveLease(lease),
            contention: .fail
        )
        do {
            if case .granted = try await engine.store.acquire(request) {
                _ = try await engine.store.release(request.key)
            }
        } catch {
            engine.cleanUpLater(request.key, until: engine.now.advanced(by: request.lease))
            throw error
        }
    }
}
