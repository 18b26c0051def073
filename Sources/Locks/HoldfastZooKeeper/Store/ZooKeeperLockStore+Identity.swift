// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension ZooKeeperLockStore: IdentifiableStore {
    /// An ensemble has no identifier, but its root of the locks has a time of creation.
    package func identity() async -> LockStoreIdentity {
        let root = try? await self.connect().reply(to: .read(path: self.rootNode))
        return LockStoreIdentity(
            kind: self.capabilities.name,
            scope: self.rootNode,
            address: self.configuration.description,
            servers: root?.code == .ok ? (root?.stat).map { ["\($0.created) \($0.createdAt)"] } ?? [] : []
        )
    }
}
