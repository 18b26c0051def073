// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The values of earlier versions, each of which is on one shard until a read takes it into the table.
///
/// While there can be some, a key without a row may be on a server that is down. A row of its own tells when a
/// namespace last showed a sign of them; it has no payload if there never was one.
extension QuorumTable {
    /// The namespace of those rows, which no driver can have.
    private static let signs = ""
    private static let renewalInterval: Duration = .seconds(24 * 60 * 60)

    /// Returns the keys that the tier can read, as far as the last calls have shown.
    package func keysWithReachableShard(among keys: [String], in namespace: String) async throws -> [String] {
        let silent = self.silentServers.withLock { $0 }
        guard !silent.contains(0) else { return [] }
        if !self.preparedNamespaces.withLock({ $0.contains(namespace) }) {
            // Before this version reads the tier, which leaves the same trace.
            if try await self.sign(in: namespace).version == 0 {
                try await self.writeSign(self.tier.wasUsed(for: namespace), in: namespace, replacing: 0)
            }
            self.preparedNamespaces.withLock { _ = $0.insert(namespace) }
        }
        return keys.filter { !silent.contains(self.tier.shardIndex(of: $0, in: namespace)) }
    }

    /// Records that the tier has a change of an earlier version.
    package func noteEarlierValue(in namespace: String) async throws {
        let sign = try await self.sign(in: namespace)
        guard sign.payload == nil || sign.age > Self.renewalInterval else { return }
        try await self.writeSign(true, in: namespace, replacing: sign.version)
    }

    /// Throws `tierUnavailable` if a shard may have values that the table lacks.
    package func requireAllValues(in namespace: String) async throws {
        let sign = try await self.sign(in: namespace)
        guard sign.version == 0 || sign.payload != nil && sign.age < CacheLimits.longestLife else { return }
        throw CacheError(.tierUnavailable, "a server is down on which an earlier version may have stored the value")
    }

    private func sign(in namespace: String) async throws -> TierEntry {
        try await self.read([namespace], in: Self.signs)[0]
    }

    private func writeSign(_ isSeen: Bool, in namespace: String, replacing version: UInt64) async throws {
        let entry = TierEntry(payload: isSeen ? [1] : nil, version: version + 1)
        let row = DurableRow(entry, for: namespace, timeToLive: TierReadPurpose.longestStorage, replacing: version)
        _ = try await self.write(row, in: Self.signs)
    }
}
