// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension ZooKeeperLockStore: IdentifiableStore {
    /// An ensemble has no identifier, but its root of the locks has a time of creation.
    package func identity() async -> LockStoreIdentity {
        var servers: [String] = []
        let root = try? await self.connect().reply(to: .read(path: self.rootNode))
        if let root, root.code == .ok, let stat = root.stat { servers = ["\(stat.created) \(stat.createdAt)"] }
        return LockStoreIdentity(
            kind: self.capabilities.name,
            scope: self.rootNode,
            address: self.configuration.description,
            servers: servers
        )
    }
}
