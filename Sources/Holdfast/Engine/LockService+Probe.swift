// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension LockService {
    /// Checks that the store grants locks, by acquiring a shared lock and releasing it.
    ///
    /// Observers do not learn of the lock, so that regular checks do not change the share of requests that fail.
    ///
    /// - Parameter resource: The resource. If another client holds it exclusively, the store works too.
    /// - Throws: ``LockError`` with the reason why the store does not grant locks, or `CancellationError`.
    package func probe(_ resource: Resource) async throws {
        let engine = self.engine
        let (id, serial) = engine.identifiers.requestID(withSerial: true)
        let request = LockRequest(
            id: id,
            resource: resource,
            mode: .shared,
            owner: OwnerID(process: engine.identity, serial: serial, label: "health check"),
            lease: engine.effectiveLease(min(engine.configuration.lease, .seconds(5))),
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
