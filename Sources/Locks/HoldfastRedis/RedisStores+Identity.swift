// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastRedisClient

extension RedisLockStore: IdentifiableStore {
    package func identity() async -> LockStoreIdentity {
        let servers =
            switch self.servers {
            case .one(let master): [master.connection.report.id]
            // All processes learn the same addresses from the cluster.
            case .cluster(let cluster): (try? await cluster.masters())?.map { Optional("\($0.address)") } ?? []
            }
        return LockStoreIdentity(
            kind: self.capabilities.name,
            scope: self.configuration.scopeOfLocks,
            address: self.configuration.description,
            servers: servers.compactMap(\.self)
        )
    }
}

extension RedisQuorumLockStore: IdentifiableStore {
    package func identity() -> LockStoreIdentity {
        let servers = self.nodes.compactMap(\.connection.report.id)
        return LockStoreIdentity(
            kind: self.capabilities.name,
            scope: Set(self.configuration.servers.map(\.scopeOfLocks)).sorted().joined(separator: "\n"),
            address: self.configuration.servers.map(\.description).sorted().joined(separator: ","),
            // Two lists of which different servers answer may still be the same.
            servers: servers.count > self.nodes.count / 2 ? servers : []
        )
    }
}

extension RedisConfiguration {
    fileprivate var scopeOfLocks: String { "\(self.database) \(self.prefix)" }
}
