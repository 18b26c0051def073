// SPDX-License-Identifier: Apache-2.0

/// A tier that can keep entries until they expire, even when it is full.
package protocol RetainingTier: Sendable {
    /// Throws `tierRefused` unless the tier will evict none of some keys.
    func retain(_ keys: [String], in namespace: String) async throws
}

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

extension QuorumTable {
    /// Throws `tierRefused` if a server may evict, and an error unless a majority says that it does not.
    package func requireRetention() async throws {
        let servers = self.servers
        let answers = await servers.ask(
            until: { $0.count >= servers.majority },
            call: { try await servers.shards[$0].tier.requireRetention(of: [""], in: Self.namespacePrefix) }
        )
        if let refusal = answers.failures.first(where: { ($0 as? CacheError)?.underlying is UnsafeStore }) {
            throw refusal
        }
        if answers.replies.count < servers.majority, let failure = answers.failures.first { throw failure }
    }
}

extension CacheError {
    /// The error of a tier that could forget a payment.
    package static func evictsRecords(because cause: String) -> CacheError {
        CacheError(
            .tierRefused,
            """
            records of idempotency keys are refused, because \(cause); keep them in PostgreSQL, in a directory, or in a \
            Redis that answers INFO and has maxmemory-policy noeviction. For a store beside that of your caches, take \
            the driver or the middleware from a second HoldfastService
            """,
            underlying: UnsafeStore()
        )
    }
}

/// The cause of a refusal that no retry changes: the store could lose what it is asked to keep.
package struct UnsafeStore: Error {
    package init() {}
}
