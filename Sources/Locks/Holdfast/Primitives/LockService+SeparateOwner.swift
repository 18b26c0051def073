// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension LockService {
    /// Waits for a lock with a new owner, which does not re-enter the locks of enclosing scopes.
    ///
    /// Members, candidates and parties are separate owners, also within one process. Deadlock detection still takes the
    /// locks of the enclosing scopes into account.
    ///
    /// - Parameter call: The lock to acquire. Its label becomes the label of the new owner.
    /// - Returns: The lease of the lock.
    /// - Throws: The same errors as ``acquire(_:mode:options:)``.
    func acquireForNewOwner(_ call: AcquireCall) async throws -> Lease {
        let engine = self.engine
        var separate = call
        separate.inherited = InheritedOwner(
            owner: OwnerID(process: engine.identity, serial: engine.identifiers.serial(), label: call.options.label),
            holding: Engine.holding(in: OwnerContext.current, inherited: engine.configuration.inherited)
        )
        let request = separate
        let lease = try await OwnerContext.$current.withValue(nil) { try await engine.acquire(request) }
        guard let lease else {
            throw LockError(
                .storeCorrupted,
                "the \(self.capabilities.name) store refused to queue for \(call.resource)"
            )
        }
        return lease
    }
}
