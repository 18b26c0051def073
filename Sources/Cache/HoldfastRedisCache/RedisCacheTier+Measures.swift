// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastRedisClient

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
