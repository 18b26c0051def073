// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import Synchronization

// Holdfast 0.4 and older versions keep each value on one shard. This file moves those values into the table, and can go
// with the first version that does not open their data.

/// Each driver has a *sign*: a row that has a payload while the shards may have changes that the table lacks.
extension QuorumTable {
    /// Moves the values of some keys of a driver from their shards into a table.
    package typealias Move = @Sendable (_ keys: [String], _ namespace: String, QuorumTable) async throws -> Void

    /// What the shards have of a driver.
    package enum ShardContent: Sendable {
        /// Changes that the table may lack.
        case changes
        /// The originals of values that Holdfast 0.5 has copied into the table.
        case originals
        case nothing

        fileprivate init(sign: TierEntry) {
            let isOfThisVersion = sign.version >= DurableRow.lowestVersion
            self = sign.payload != nil ? .changes : isOfThisVersion ? .nothing : .originals
        }
    }

    /// The namespace of the signs, which no driver can have.
    static let signs = ""

    /// Reads the sign of a driver, and creates it at the first use.
    package func shardContent(of namespace: String) async throws -> ShardContent {
        if self.emptiedNamespaces.withLock({ $0.contains(namespace) }) { return .nothing }
        var sign = try await self.sign(of: namespace)
        if sign.version == 0 {
            // Before this version reads the shards, which leaves the same trace.
            try await self.writeSign(of: namespace, isSet: self.tier.wasUsed(for: namespace), replacing: 0)
            sign = try await self.sign(of: namespace)
        }
        let content = ShardContent(sign: sign)
        if content == .nothing { self.emptiedNamespaces.withLock { _ = $0.insert(namespace) } }
        return content
    }

    fileprivate func sign(of namespace: String) async throws -> TierEntry {
        try await self.read([namespace], in: Self.signs)[0]
    }

    fileprivate func writeSign(of namespace: String, isSet: Bool, replacing version: UInt64) async throws {
        let entry = TierEntry(payload: isSet ? [1] : nil, version: DurableRow.version(after: version))
        let row = DurableRow(entry, for: namespace, timeToLive: TierReadPurpose.longestStorage, replacing: version)
        _ = try await self.write(row, in: Self.signs)
    }
}

extension QuorumFill {
    /// Moves the values of a driver into the table, and clears its sign; that has to wait while a server is down.
    mutating func emptyShards(of namespace: String) async throws {
        let sign = try await self.table.sign(of: namespace)
        let content = QuorumTable.ShardContent(sign: sign)
        guard content != .nothing, await self.servers.readMarkers(in: namespace).failures.isEmpty else { return }
        let all = Array(self.servers.shards.indices)
        try await self.requireRoom(on: all, for: namespace, of: all, in: namespace)
        // A shard does not list the keys that were removed there, so the keys of the table are looked up too.
        for listed in content == .changes ? [QuorumServers.cells(of: namespace), namespace] : [namespace] {
            for server in all {
                try await self.servers.forEachBatch(in: listed, on: server) { keys in
                    try await self.reportProgress()
                    try await self.move(keys, namespace, self.table)
                }
            }
        }
        try await self.table.writeSign(of: namespace, isSet: false, replacing: sign.version)
    }
}
