// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient

/// The wait graph, for deadlock detection.
extension RedisLockStore {
    /// Returns the locks that an owner waits for, and those that their holders wait for; see
    /// ``LockStore/waits(of:for:)``.
    ///
    /// Takes one round trip, in which the server follows at most 5,000 holders and waiters. On a cluster, and behind a
    /// proxy that distributes keys, it takes several round trips for each blocking owner. Waits can then end while
    /// others are read.
    ///
    /// The result contains only waits for which this function was called in the last ten minutes, by any store with the
    /// same prefix.
    ///
    /// - Parameters:
    ///   - owner: The owner.
    ///   - resource: A resource that it waits for.
    /// - Returns: The resources, at most ``Limits/maximumWaitGraph``.
    /// - Throws: ``LockError``.
    public func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus] {
        if await self.client.hasAllKeys() {
            return try await self.client.run(self.commands.waits(of: owner, for: resource))
        }
        return try await self.followWaits(of: owner, for: resource)
    }

    /// Records a wait with one round trip; see ``LockStore/recordWait(of:for:)``.
    ///
    /// - Throws: ``LockError``.
    public func recordWait(of owner: OwnerID, for resource: Resource) async throws {
        try await self.client.run(self.commands.recordWait(of: owner, for: resource))
    }

    /// Does the work of `waits.lua` with separate calls for each owner and lock, which can be on different servers.
    ///
    /// The replies are from different moments, so a search for deadlocks reads twice.
    private func followWaits(of owner: OwnerID, for resource: Resource) async throws(LockError) -> [ResourceStatus] {
        let prefix = self.configuration.prefix
        try await self.client.run(self.commands.recordWait(of: owner, for: resource))
        var statuses: [Resource: TimedStatus] = [:]
        var owners: Set = [owner.id]
        var next = [owner.id]
        while let who = next.popLast(), statuses.count < Limits.maximumWaitGraph {
            let index = WaitIndex(of: who)
            let names = try ScriptReplies.elements(
                try await self.client.run(["SMEMBERS", index.key], on: index.destination)
            )
            let resources = names.compactMap(\.text).filter { $0.hasPrefix(prefix) }
                .compactMap { try? Resource(String($0.dropFirst(prefix.count))) }
                .filter { statuses[$0] == nil }.prefix(Limits.maximumWaitGraph - statuses.count)
            guard !resources.isEmpty else { continue }
            for reading in try await self.perSlot(
                Array(resources),
                resource: \.self,
                command: { self.commands.timedStatuses($0) }
            ) {
                let status = reading.status
                guard status.waiters.contains(where: { $0.owner?.id == who }) else {
                    _ = try await self.client.run(
                        ["SREM", index.key, prefix + status.resource.name],
                        on: index.destination
                    )
                    continue
                }
                statuses[status.resource] = reading
                for one in status.holders.map(\.owner?.id) + status.waiters.map(\.owner?.id) {
                    if let one, owners.insert(one).inserted { next.append(one) }
                }
            }
        }
        return TimedStatus.aligned(statuses.values)
    }
}

/// The key of the set of locks that an owner waits for.
struct WaitIndex {
    /// Adds a lock and sets the expiry in one step, so that no fault can leave a set that never expires.
    static let add = "redis.call('SADD',KEYS[1],ARGV[1]) redis.call('PEXPIRE',KEYS[1],\(LockScripts.waitMemory))"

    let key: String

    init(of owner: String) { self.key = "hf:o:{\(owner)}" }

    var destination: RedisClient.Destination { .slot(RedisSlot(of: self.key)) }
}
