// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCore
import HoldfastSupport
import Synchronization

/// Knows where the loads of a service claim their keys; the first line that applies decides.
///
/// | the service has | the claim of a key is |
/// |---|---|
/// | a ``ClaimingTier`` that no other tier wraps, and that replaces the locks or ``CacheTier/keepsLoadLocks`` without any | kept with the entry |
/// | such a tier that ``CacheTier/keepsLoadLocks``, and locks in ZooKeeper | kept with the entry, and a lock; see ``PairedClaims`` |
/// | a lock service, unless it commits each grant and a wrapped ``ClaimingTier`` replaces it | a lock |
/// | a tier that ``CacheTier/keepsLoadLocks`` | one of the ``ClaimRecords`` |
/// | none of these | not taken: each process loads |
package final class ClaimLocator: Sendable {
    enum Location {
        case lockService(GuardedLocks)
        case entries(any ClaimStore)
        case entriesAndLocks(any ClaimStore, GuardedLocks)
        case records(ClaimRecords)
    }

    /// The lock service, if loads may use it.
    let locks: GuardedLocks?
    private let replacesLocks: Bool
    private let pairsLocks: Bool
    /// `nil` if the keys of the tier belong to another program.
    let records: ClaimRecords?
    let owner: Claimant.Owner
    private let tier: any CacheTier
    let entries: (any ClaimingTier)?

    init(tier: any CacheTier, locks: GuardedLocks?, process: ProcessIdentity, clock: CacheClock) {
        let servers = tier.traits.servers
        let server = servers.first?.tier.traits.claims
        self.replacesLocks = locks.flatMap { server?.replacesLocks(of: $0.capabilities) } ?? false
        let prefersRecords = self.replacesLocks && tier.keepsLoadLocks && locks?.capabilities.commitsEachGrant == true
        self.locks = prefersRecords ? nil : locks
        self.pairsLocks = locks?.locks.store is any SessionBasedStore && tier.keepsLoadLocks
        self.records = servers.contains(where: \.hasForeignKeys) ? nil : ClaimRecords(tier: tier, clock: clock)
        self.owner = Claimant.Owner(OwnerID(process: process, serial: 0, label: TierClient.lockLabel))
        self.tier = tier
        self.entries = tier.traits.claims
    }

    /// Creates the locator of an operator, who knows only the tier.
    package convenience init(tier: any CacheTier) {
        self.init(tier: tier, locks: nil, process: .current(instance: 0), clock: CacheClock(ContinuousClock()))
    }

    /// Where a key is claimed now; a tier can decide on that with its first read.
    var location: Location? {
        if self.replacesLocks || self.locks == nil && self.tier.keepsLoadLocks, let claims = self.entries?.claims {
            return .entries(claims)
        }
        if let locks = self.locks {
            guard self.pairsLocks, let claims = self.entries?.claims else { return .lockService(locks) }
            return .entriesAndLocks(claims, locks)
        }
        return self.tier.keepsLoadLocks ? self.records.map(Location.records) : nil
    }

    /// Returns who has claimed a key; `nil` if claims may be in a lock service that this locator lacks.
    package func status(of key: String, in namespace: String) async throws -> ResourceStatus? {
        let resource = Resource(loadOf: key, in: namespace)
        if let locks = self.locks {
            let status = try await locks.status(of: resource)
            guard self.replacesLocks || self.pairsLocks, status.holders.isEmpty else { return status }
        }
        // Programs that wrap the tier have records where others claim the entry.
        var holders = try await self.records?.holders(of: [key], in: namespace, isWaiting: false) ?? []
        holders += try await self.entries?.visibleClaims?.holders(of: [key], in: namespace, isWaiting: false) ?? []
        let status = ResourceStatus(resource: resource, holders: holders.compactMap(\.self), waiters: [])
        return status.holders.isEmpty && self.location == nil ? nil : status
    }

    /// Returns who has claimed the key of a lock in the tier; `nil` if nobody has, or if it is not the lock of a load.
    package func claim(inPlaceOf resource: Resource) async throws -> ResourceStatus? {
        guard resource.name.hasPrefix(Resource.loadPrefix), let path = resource.cachePath else { return nil }
        // Both the name of a cache and a key can contain slashes.
        for split in path.indices.dropFirst() {
            let namespace = path[..<split].joined(separator: "/")
            guard (try? CacheService.check(namespace)) != nil else { break }
            let status = try await self.status(of: path[split...].joined(separator: "/"), in: namespace)
            if let status, !status.holders.isEmpty { return status }
        }
        return nil
    }

    /// Returns all claims in the tier as the locks that they stand for; it reads through all keys of the server.
    package func allClaims() async throws -> [ResourceStatus] {
        let claimed: [ClaimedKey]
        if let beside = try await self.entries?.visibleClaims?.claimedKeys() {
            claimed = beside
        } else {
            claimed = try await self.records?.claimedKeys() ?? []
        }
        return claimed.map { ResourceStatus(resource: $0.resource, holders: [$0.holder], waiters: []) }
    }
}

extension CacheService {
    /// Returns where the loads of a cache claim their keys.
    ///
    /// In ZooKeeper, the lock of a dead loader would stay for the whole session. So loads get a session of their own there.
    func claims(forLease lease: Duration) -> ClaimLocator? {
        self.claimsByLease.withLock { locators in
            if locators[lease] == nil { locators[lease] = self.startShortSession(forLease: lease) ?? self.claims }
            return locators[lease]
        }
    }

    private func startShortSession(forLease lease: Duration) -> ClaimLocator? {
        // The settings of the store were checked when it was created.
        guard let tier = self.sharedTier, let usual = self.claims,
            let short = try? usual.locks?.withShortSession(forLease: lease)
        else { return nil }
        // A refusal of the store ends the user's lock service, and is only waited out here.
        self.tasks.add { try? await short.locks.runUntilStopped { _ in false } }
        self.tasks.add { await short.watch() }
        return ClaimLocator(tier: tier, locks: short, process: usual.owner.id.process, clock: self.clock)
    }

    /// The breaker of a lock service that is not closed, or else any; `nil` without a lock service.
    var worstLocks: GuardedLocks? {
        let ofLoads = self.claimsByLease.withLock { $0.values.compactMap(\.locks) }
        return ofLoads.first { $0.circuit != .closed } ?? self.writeLocks
    }
}
