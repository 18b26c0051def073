// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension ZooKeeperLockStore: IdentifiableStore {
    /// An ensemble has no identifier, but its root of the locks has a time of creation.
    package func identity() async -> LockStoreIdentity {
        let servers = await self.creation(of: self.rootNode)
        var nodes: [String] = []
        // The node `/` is the same in all ensembles.
        if self.configuration.root.isEmpty {
            let path = "/\(LockPath.ownNode)-ensemble"
            nodes = await self.creation(of: path)
            if nodes.isEmpty {
                _ = try? await self.connect().reply(to: .create(path: path, data: [], kind: .persistent))
                nodes = await self.creation(of: path)
            }
        }
        return LockStoreIdentity(
            kind: self.capabilities.name,
            scope: self.rootNode,
            address: self.configuration.description,
            servers: servers,
            nodes: nodes
        )
    }

    /// Returns the transaction and the time in which a node was created; nothing if it cannot be read.
    private func creation(of path: String) async -> [String] {
        guard let node = try? await self.connect().reply(to: .read(path: path)), node.code == .ok, let stat = node.stat
        else { return [] }
        return ["\(stat.created) \(stat.createdAt)"]
    }
}
