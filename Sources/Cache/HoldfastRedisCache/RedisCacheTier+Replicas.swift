// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import HoldfastRedisClient
public import HoldfastTiers
import Synchronization

/// Changes that wait for replicas.
extension RedisCacheTier {
    /// Throws if too few replicas have confirmed one of the commands of a call.
    func requireConfirmations(of answers: [RedisClient.Answer], removing keys: [String] = []) throws(LockError) {
        var receipts: [String: UnconfirmedChange.Receipt] = [:]
        for case let receipt? in answers.map(\.unconfirmed) {
            receipts[receipt.id] = .init(
                isAtMaster: { receipt.isAtMaster },
                isConfirmed: { await receipt.isConfirmed() }
            )
        }
        guard !receipts.isEmpty else { return }
        throw self.shortfall(
            answers.map(\.confirmations).min() ?? 0,
            of: UnconfirmedChange(keys: keys, receipts: receipts)
        )
    }

    /// Returns the error for a change that only some replicas have confirmed.
    func shortfall(_ confirmations: Int, of change: UnconfirmedChange) -> LockError {
        let configuration = self.connection.configuration
        return LockError(
            .storeUnavailable,
            """
            the master has the change, but \(confirmations) of \(configuration.replicas) replicas had it within \
            \(configuration.replicaTimeout.brief), so a failover can undo it; check the replicas of \(configuration) and \
            that the user may run WAIT, or lower replicas=
            """,
            underlying: change
        )
    }
}

/// Reads from replicas.
extension RedisCacheTier: ReplicaReadingTier {
    /// The commands for the replica of one master.
    private struct Part: Sendable {
        let master: RedisMaster
        let replica: RedisReplicas.Choice?
        /// The indices of the keys.
        var indices: [Int] = []
    }

    /// The replicas that this tier reads, and why it does not read others.
    ///
    /// Empty without ``RedisConfiguration/readsFromReplicas``, and before the first read that may use a replica.
    public var replicas: [RedisReplicaStatus] {
        let masters: [RedisMaster] =
            switch self.connection.access.servers {
            case .one(let master): [master]
            case .cluster(let cluster): cluster.knownNodes
            }
        return masters.flatMap { $0.replicas?.statuses ?? [] }.sorted { $0.server < $1.server }
    }

    package func replicaRead(
        of keys: [String],
        in namespace: String,
        withChangesUpTo time: ContinuousClock.Instant
    ) -> ReplicaRead? {
        let names = self.keys(namespace)
        // The first read of a namespace goes to the master, which may have to write its generations.
        guard (try? CacheLimits.check(keys, in: namespace)) != nil,
            self.seen.withLock({ $0[Array(names.generations.utf8)] }) != nil
        else { return nil }
        let all = [names.generations] + keys.map { names.entry($0) }
        let time = max(time, self.changes.last(of: all))
        var parts: [Part] = []
        for (index, key) in all.enumerated() {
            guard let master = self.connection.access.knownMaster(of: key), self.losses.trusts(master) else {
                return nil
            }
            if let known = parts.firstIndex(where: { $0.master === master }) {
                parts[known].indices.append(index)
            } else {
                parts.append(
                    Part(master: master, replica: master.replicas?.choose(withWritesUpTo: time), indices: [index])
                )
            }
        }
        // The generations and at least one entry must have a replica.
        let usable = parts.filter { $0.replica != nil }
        guard parts[0].replica != nil, usable.contains(where: { $0.indices != [0] }) else { return nil }
        return { try? await self.read(all, in: namespace, from: usable) }
    }

    /// Reads the generations at the first key and the entries at the others; the first part has the generations.
    private func read(_ keys: [String], in namespace: String, from parts: [Part]) async throws(LockError)
        -> TierReading?
    {
        let replies = try await self.client.atOnce(parts) { part throws(LockError) in
            await part.replica?.read(part.indices.map { $0 == 0 ? ["GET", keys[0]] : Self.get(keys[$0]) }) ?? []
        }
        guard case .string(let bytes)? = replies[0].first, let generations = GenerationRecord.parse(bytes),
            let time = parts[0].replica?.masterTime, generations.lasts(from: time),
            generations.minimum >= self.losses.minimum(in: namespace)
        else { return nil }
        var entries = Array(repeating: TierEntry.absent, count: keys.count - 1)
        for (part, replies) in zip(parts, replies) {
            for case (let index, .string(let bytes)) in zip(part.indices, replies) where index > 0 {
                // Only the master can tell whether an entry that was written over a tombstone has ended.
                guard let record = CacheRecord(bytes), record.kind == .entry else { continue }
                entries[index - 1] = record.entry(at: time, isForLoad: false)
            }
        }
        return generations.reading(entries, minimum: generations.minimum)
    }
}
