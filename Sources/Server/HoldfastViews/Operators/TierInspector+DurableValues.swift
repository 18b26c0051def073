// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
package import HoldfastOperators
import HoldfastQuorumTable

extension TierInspector {
    /// Throws if an invalidation of everything has left sessions or codes, because their table has no generations.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/tierRefused``, or that of an outage.
    package func checkNothingOutlastsInvalidation() async throws {
        guard try await self.hasDurableValues() else { return }
        throw CacheError(
            .tierRefused,
            "cached entries were invalidated, but the sessions, codes and idempotency keys of '\(self.namespace)' stay in "
                + "their table; to end sessions and codes, call removeAll() of their persistDriver, or "
                + "removeAllHoldfastSessions() in Vapor"
        )
    }

    private func hasDurableValues() async throws -> Bool {
        if let shards = self.tier as? ShardedTier { return await QuorumTable.isInUse(for: self.namespace, on: shards) }
        guard let table = try await self.tier.traits.durability?.existingDurableTable() else { return false }
        do {
            return try await !table.keys(in: self.namespace, from: "").isEmpty
        } catch let error as CacheError where error.code == .tierRefused {
            // A role that may use only caches must still be able to invalidate them.
            return false
        }
    }
}
