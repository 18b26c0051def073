// SPDX-License-Identifier: Apache-2.0

/// A store that releases the locks of dead processes at once, unless a lock is detached.
public protocol DetachableStore: LockStore {
    /// Detaches a grant from the process that requested it, so that only its lease ends it.
    ///
    /// Use it in a process that acquires a lock for another one and then exits. The grant stays detached when any
    /// process renews it. The call can be repeated. It does nothing if the grant no longer exists.
    ///
    /// - Parameter grant: The grant.
    /// - Throws: ``LockError``. The grant can then still be tied to its process.
    func detach(_ grant: GrantKey) async throws
}
