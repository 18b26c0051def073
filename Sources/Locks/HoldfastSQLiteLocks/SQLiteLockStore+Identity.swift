// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension SQLiteLockStore: IdentifiableStore {
    /// Tells only the kind, because containers can have one file under different paths and names of hosts.
    package func identity() -> LockStoreIdentity {
        LockStoreIdentity(kind: self.capabilities.name, scope: "", address: "", servers: [])
    }
}
