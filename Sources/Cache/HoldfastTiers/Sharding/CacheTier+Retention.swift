// SPDX-License-Identifier: Apache-2.0

extension CacheTier {
    /// Throws `tierRefused` unless the servers are known to keep some keys until they expire.
    package func requireRetention(of keys: [String], in namespace: String) async throws {
        var servers = self.traits.servers
        if let sharded = self as? ShardedTier {
            let indices = Set(keys.map { sharded.shardIndex(of: $0, in: namespace) })
            servers = indices.flatMap { sharded.shards[$0].tier.traits.servers }
        }
        for server in servers {
            guard let retention = server.retention else {
                throw CacheError.evictsRecords(because: "the \(server.tier.name) tier can evict them")
            }
            try await retention.retain(keys, in: namespace)
        }
    }
}
