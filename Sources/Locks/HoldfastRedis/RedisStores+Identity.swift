// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastRedisClient

extension RedisLockStore: IdentifiableStore {
    package func identity() async -> LockStoreIdentity {
        let servers: [String]
        var nodes: [String] = []
        switch self.servers {
        case .one(let master): servers = await self.client.runID(on: master.connection).map { [$0] } ?? []
        case .cluster(let cluster):
            // The addresses are all that 0.7 compares. They depend on the kind of connection, and the ids do not.
            servers = (try? await cluster.masters())?.map { "\($0.address)" } ?? []
            nodes = Array(cluster.nodeIDs)
        }
        return LockStoreIdentity(
            kind: self.capabilities.name,
            scope: self.configuration.scopeOfLocks,
            address: self.configuration.description,
            servers: servers,
            nodes: nodes
        )
    }
}

extension RedisQuorumLockStore: IdentifiableStore {
    package func identity() async -> LockStoreIdentity {
        let servers = await withTaskGroup(of: String?.self) { group in
            for node in self.nodes { group.addTask { await node.client.runID(on: node.connection) } }
            return await group.reduce(into: [String]()) { if let id = $1 { $0.append(id) } }
        }
        return LockStoreIdentity(
            kind: self.capabilities.name,
            scope: Set(self.configuration.servers.map(\.scopeOfLocks)).sorted().joined(separator: "\n"),
            address: self.configuration.servers.map(\.description).sorted().joined(separator: ","),
            // Two lists of which different servers answer may still be the same.
            servers: servers.count > self.nodes.count / 2 ? servers : []
        )
    }
}

extension RedisClient {
    /// Asks the server, because a connection that nobody uses does not notice a restart.
    fileprivate func runID(on connection: CommandConnection) async -> String? {
        let hasRefusedInfo = connection.session != nil && connection.report.id == nil
        guard !hasRefusedInfo, let info = try? await self.read(on: connection, [["INFO", "server"]]).first?.text
        else { return nil }
        return ServerInfo(info)["run_id"]
    }
}

extension RedisConfiguration {
    fileprivate var scopeOfLocks: String { "\(self.database) \(self.prefix)" }
}
