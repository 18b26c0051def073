// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension LockService {
    /// Waits for a lock with a new owner, which does not re-enter the locks of enclosing scopes.
    ///
    /// Members, candidates and parties are separate owners, also within one process. Deadlock detection still takes the
    /// locks of the enclosing scopes into account.
    ///
    /// - Parameters:
    ///   - call: The lock to acquire. Its label becomes the label of the new owner.
    ///   - serial: The serial number of the new owner; `nil` for the next one.
    /// - Returns: The lease of the lock.
    /// - Throws: The same errors as ``acquire(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:options:)``.
    func acquireForNewOwner(_ call: AcquireCall, serial: UInt64? = nil) async throws -> Lease {
        let lease = try await self.requestForNewOwner(call, serial: serial)
        guard let lease else {
            throw LockError(
                .storeCorrupted,
                "the \(self.capabilities.name) store refused to queue for \(call.resource)"
            )
        }
        return lease
    }

    /// Does the same for a call that may not wait, and returns `nil` if the lock is not free then.
    func requestForNewOwner(_ call: AcquireCall, serial: UInt64? = nil) async throws -> Lease? {
        let engine = self.engine
        var separate = call
        separate.waitsForOthers = true
        separate.inherited = InheritedOwner(
            owner: engine.owner(serial: serial ?? engine.identifiers.serial(), for: call.options),
            holding: Engine.holding(in: OwnerContext.current, inherited: engine.configuration.inherited)
        )
        let request = separate
        return try await OwnerContext.$current.withValue(nil) { try await engine.acquire(request) }
    }

    /// Waits for a lock on behalf of background work, as a standby.
    func standBy(for resource: Resource, options: LockOptions, as work: BackgroundWork) async throws -> Lease {
        var call = AcquireCall(resource: resource, options: options)
        call.options.isStandby = true
        return try await work.requestingLock { try await self.acquireForNewOwner(call) }
    }
}
