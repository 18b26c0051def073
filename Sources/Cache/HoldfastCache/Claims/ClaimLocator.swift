// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCore
import HoldfastSystem

/// Finds the claims of loads in a tier: beside the entries where the tier can keep them there, and otherwise as records.
package final class ClaimLocator: Sendable {
    /// `nil` if the keys of the tier belong to another program.
    let records: ClaimRecords?
    let owner: Claimant.Owner
    private let tier: any CacheTier
    private let clock: CacheClock
    private let entries: (any ClaimingTier)?
    private let shards: ShardedClaims?

    init(tier: any CacheTier, process: ProcessIdentity, clock: CacheClock) {
        let traits = tier.traits
        self.records = traits.servers.contains(where: \.hasForeignKeys) ? nil : ClaimRecords(tier: tier, clock: clock)
        self.owner = Claimant.Owner(OwnerID(process: process, serial: 0, label: TierClient.lockLabel))
        self.tier = tier
        self.clock = clock
        self.entries = traits.claims
        self.shards = (tier as? ShardedTier).map { tier in
            ShardedClaims(
                tier: tier,
                locators: tier.wrapped.map { ClaimLocator(tier: $0, process: process, clock: clock) }
            )
        }
    }

    /// Creates the locator of an operator, who knows only the tier.
    package convenience init(tier: any CacheTier) {
        self.init(tier: tier, process: .current(instance: 0), clock: CacheClock(ContinuousClock()))
    }

    /// Whether the tier can guard loads.
    var canClaim: Bool { self.tier.keepsLoadLocks && self.records != nil }

    /// Where a key is claimed now; a tier can decide on that with its first read.
    var store: any TierClaimStore {
        self.shards ?? self.entries?.claims ?? ClaimRecords(tier: self.tier, clock: self.clock)
    }

    /// Returns who has claimed a key in the tier.
    package func status(of key: String, in namespace: String) async throws -> ResourceStatus {
        if let shards = self.shards {
            let shard = shards.locators[shards.tier.shardIndex(of: key, in: namespace)]
            let status = try await shard.status(of: key, in: namespace)
            guard status.isFree else { return status }
        }
        var holder =
            try await self.entries?.visibleClaims?.holders(of: [key], in: namespace, isWaiting: false).first ?? nil
        if holder == nil {
            // Programs that wrap the tier have records where others claim the entry. A record can be on another server.
            holder = try await self.records?.holders(of: [key], in: namespace, isWaiting: false).first ?? nil
        }
        let resource = Resource(loadOf: key, in: namespace)
        return ResourceStatus(resource: resource, holders: holder.map { [$0] } ?? [], waiters: [])
    }

    /// Returns who has claimed the key of a lock in the tier; `nil` if nobody has, or if it is not the lock of a load.
    package func claim(inPlaceOf resource: Resource) async throws -> ResourceStatus? {
        guard resource.name.hasPrefix(Resource.loadPrefix), let path = resource.cachePath else { return nil }
        // Both the name of a cache and a key can contain slashes.
        for split in path.indices.dropFirst() {
            let namespace = path[..<split].joined(separator: "/")
            guard (try? CacheService.check(namespace)) != nil else { break }
            let status = try await self.status(of: path[split...].joined(separator: "/"), in: namespace)
            if !status.isFree { return status }
        }
        return nil
    }

    /// Returns all claims in the tier as the locks that they stand for; it reads through all keys of the servers.
    package func allClaims() async throws -> [ResourceStatus] {
        if let shards = self.shards {
            var claims: [ResourceStatus] = []
            for (shard, locator) in zip(shards.tier.shards, shards.locators) {
                do {
                    claims += try await locator.allClaims()
                } catch let error as CacheError where error.isTierOutage {
                    guard let listing = PartialListing.current else { throw error }
                    listing.leaveOut(shard.name)
                }
            }
            return claims
        }
        async let recorded = self.records?.claimedKeys() ?? []
        let claimed = try await (self.entries?.claimedKeys() ?? []) + recorded
        return claimed.map { ResourceStatus(resource: $0.resource, holders: [$0.holder], waiters: []) }
    }
}
