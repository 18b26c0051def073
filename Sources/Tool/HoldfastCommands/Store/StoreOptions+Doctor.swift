// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastOperators
import HoldfastQuorumTable
import HoldfastRedis
import HoldfastRedisCache
package import HoldfastStoreCommands
import HoldfastViews

extension StoreOptions {
    /// Lets a doctor examine the locks and the caches of the URL.
    package func examine(by doctor: Doctor) async throws -> Doctor.Examination {
        let url = try self.url()
        let missingFile = StoreFactory.missingFile(of: url)
        let second = try self.secondURL()
        var own: [Finding] = []
        if second == nil, url.scheme == "file" || !url.keepsLocks { own.append(try await Self.checkTier(at: url)) }
        let caches = own.contains { $0.severity == .problem } ? nil : try self.cacheOperator(bus: nil)
        if let second, let caches { own.append(try await Self.check(caches.tier, at: second)) }
        if let caches { own += try self.singleServer(of: caches.tier) + (await Self.masters(of: caches)) }
        if self.lacksStore {
            own.append(Finding(name: "locks", value: "no store", severity: .warning, advice: Self.adviceWithoutStore))
        }
        var found: Doctor.Examination
        if url.keepsLocks, !self.lacksStore, url.scheme != "file" || missingFile == nil {
            let store = try StoreFactory.make(url)
            var notes = (store as? RedisLockStore).map { [Self.permissionsOfService(on: $0.configuration)] } ?? []
            if store is RedisQuorumLockStore, let shards = caches?.tier as? ShardedTier {
                notes += await QuorumTable.diagnose(shards)
            }
            found = try await doctor.checkLocks(in: store, caches: caches, after: own, adding: notes)
            if second != nil { found = await doctor.judge(caches: caches, during: found) }
        } else {
            found = await doctor.judge(locks: nil, caches: caches, after: own)
            if second == nil { found.outage = own.first { $0.severity == .problem } }
        }
        if let missingFile, StoreFactory.missingFile(of: url) == nil {
            let (value, advice) = ("\(missingFile) was made just now", "check the path if locks should be in it")
            found.findings.insert(Finding(name: "file", value: value, severity: .warning, advice: advice), at: 0)
        }
        if case .cacheServer(let server) = second ?? url, server.kind == .hazelcast {
            found.findings.append(Self.hazelcastWarning)
        }
        return found
    }

    /// Reads from the store of the second URL.
    private static func check(_ tier: any CacheTier, at url: StoreURL) async throws -> Finding {
        do {
            try await tier.checkAccess()
            return Finding(name: "caches", value: url.description)
        } catch let error as CacheError {
            return Finding(name: "caches", value: url.description, severity: .problem, advice: error.message)
        }
    }

    /// Names the one Redis server without which shards are down, or the caches of a second URL.
    private func singleServer(of tier: any CacheTier) throws -> [Finding] {
        var server = (tier as? ShardedTier)?.shards.first?.name
        if try self.secondURL() != nil, let redis = (tier as? RedisCacheTier)?.connection.configuration,
            redis.sentinels == nil, redis.cluster == nil
        {
            server = redis.displayAddress
        }
        guard let server else { return [] }
        let advice = "to survive its loss, give the services a Redis Sentinel or Cluster as the URL of their caches"
        return [Finding(name: "shared caches", value: "depend on the single server \(server)", advice: advice)]
    }

    /// Names the masters of a cluster that have the generations of caches, which each read of those caches needs.
    private static func masters(of caches: TierOperator) async -> [Finding] {
        guard let tier = caches.tier as? RedisCacheTier, tier.connection.configuration.cluster != nil else { return [] }
        let names = await PartialListing().run { await caches.namesOfSharedCaches() }
        let byMaster = Dictionary(grouping: names) { tier.masterOfGenerations(in: $0) ?? "that has no node" }
        return byMaster.sorted { $0.key < $1.key }.map { master, names in
            Finding(name: "shared caches", value: "\(names.joined(separator: ", ")) depend on the master \(master)")
        }
    }

    /// The ACL rule of a user that takes locks and keeps caches.
    private static func permissionsOfService(on redis: RedisConfiguration) -> Finding {
        let isCluster = redis.cluster != nil
        let locks = RedisPermissions.rules(prefix: redis.prefix, isCluster: isCluster, database: redis.database)
        let caches = RedisCachePermissions.rules(isCluster: isCluster)
        // A second reset would undo the rules for locks, whose keys include those of caches.
        let rules = locks + caches.filter { !locks.contains($0) && !$0.hasPrefix("~") }
        return Finding(name: "permissions of a service", value: "ACL SETUSER NAME \(rules.joined(separator: " "))")
    }

    /// A client cannot read whether a map has split-brain protection.
    private static let hazelcastWarning = Finding(
        name: "hazelcast",
        value: "the tier is experimental",
        severity: .warning,
        advice: "give the map split-brain-protection; without it, a cluster that was split can undo removals"
    )

    /// Reads from a store that keeps only caches, which also checks the settings of a bucket or a map.
    private static func checkTier(at url: StoreURL) async throws -> Finding {
        do {
            let tier = try CacheParts.make(url, timeout: CacheParts.operatorTimeout, mayCreate: false).tier
            _ = try await tier.read([], in: ClaimRecords.namespace)
            return Finding(name: "reachable", value: "yes, for caches")
        } catch let error as CacheError {
            let name = error.code == .tierRefused ? "usable" : "reachable"
            return Finding(name: name, value: "no", severity: .problem, advice: error.message)
        }
    }
}
