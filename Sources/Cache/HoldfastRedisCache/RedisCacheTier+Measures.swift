// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
package import HoldfastTiers

extension RedisCacheTier: RestartableTier {
    /// The `run_id` of a single server.
    package var serverRun: String? {
        guard case .one(let master) = self.connection.access.servers else { return nil }
        return master.connection.report.id
    }
}

extension RedisCacheTier: MeasuredTier {
    /// Returns `used_memory` and `maxmemory` of each master that reports them.
    package func memory() async throws -> [TierMemory] {
        try await self.figures().compactMap { server in
            let maximum = server.numbers["maxmemory"].flatMap { $0 > 0 ? $0 : nil }
            return server.numbers["used_memory"].map { TierMemory(used: $0, maximum: maximum, evicts: server.evicts) }
        }
    }

    /// Returns the remaining lifetime of a key; `nil` if it does not exist, or is a placeholder.
    package func lifetime(of key: String, in namespace: String) async throws -> KeyRemainder? {
        switch try await self.remainder(of: key, in: namespace) {
        case .nothing: nil
        case .forever: .forever
        case .ends(let left): .ends(left)
        }
    }
}

extension RedisCacheTier: RetainingTier {
    /// Asks the masters of the keys each time, because their policy can change while they run.
    package func retain(_ keys: [String], in namespace: String) async throws {
        let names = self.keys(namespace)
        let slots = keys.prefix(self.isCluster ? keys.count : 1).map { RedisSlot(of: names.entry($0)) }
        let policies = try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            try await self.client.atOnce(slots) { slot throws(LockError) in try await self.evictionPolicy(at: slot) }
        }
        for policy in policies where policy != "noeviction" {
            let cause = policy.map { "Redis can evict them (maxmemory-policy \($0))" }
            throw CacheError.evictsRecords(because: cause ?? "Redis does not say whether it evicts keys")
        }
    }

    private func evictionPolicy(at slot: RedisSlot) async throws(LockError) -> String? {
        do throws(LockError) {
            let info = try await self.client.run(["INFO", "memory"], on: .slot(slot))
            return ServerInfo(info.text ?? "")["maxmemory_policy"]
        } catch  where error.isLastingRefusal {
            return nil
        }
    }
}
