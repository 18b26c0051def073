// SPDX-License-Identifier: Apache-2.0

/// A store in which the locks of a dead process stay until its session ends, whatever their leases are.
package protocol SessionBasedStore: LockStore {
    /// Returns a store of the same locks whose session ends about a lease after its process.
    ///
    /// Its holders can overlap for a moment when servers fail, so it suits only locks whose loss repeats some work.
    ///
    /// - Returns: `nil` if the session of this store is short enough.
    func withShortSession(forLease lease: Duration) throws -> (any LockStore)?
}
