// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The generations of a namespace as of a read.
struct KnownGenerations: Sendable, Hashable {
    /// The highest generation.
    var current: UInt64
    /// Entries below this generation are invalid: they are from another list of shards, or from before a loss of the
    /// generations.
    var start: UInt64
    /// The highest generation that this process has set since.
    var highest: UInt64 = 0
}

/// Reading entries.
extension ShardedTier {
    /// The number of namespaces whose generations are remembered.
    private static let namespaces = 1024
    /// Those of the shards.
    public var traits: TierTraits {
        var traits = TierTraits(of: self.wrapped)
        traits.readsVersions = self.wrapped.allSatisfy(\.traits.readsVersions)
        return traits
    }

    /// Reads entries and generations; see ``CacheTier/read(_:in:)``.
    ///
    /// Asks all shards at the same time. If the generations have changed since the last read, the entries are read
    /// again, which takes another round trip.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - namespace: The namespace.
    /// - Returns: An entry for each key, in order, and generations that are not newer than the entries. Keys of a shard
    ///   that is down or refuses the call have no entry, if other keys do.
    /// - Throws: ``CacheError`` if the first shard is down, or all those with the keys.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.read(keys, in: namespace, for: .unnamed)
    }

    /// Reads entries and generations, and passes the purpose on to the shards; see ``CacheTier/read(_:in:for:)``.
    public func read(_ keys: [String], in namespace: String, for purpose: TierReadPurpose) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        let name = Array(namespace.utf8)
        let before = self.known.withLock { $0[name] }
        let positions = self.positions(of: keys, in: namespace)
        let ask = { @Sendable (tier: any CacheTier, index: Int) in
            var purpose = purpose
            let canClaim = positions[index] != nil && purpose.claimant != nil && tier.traits.claims?.claims != nil
            if !canClaim { purpose.claimant = nil }
            return try await tier.read((positions[index] ?? []).map { keys[$0] }, in: namespace, for: purpose)
        }
        let others = positions.keys.filter { $0 > 0 }
        var readings = await self.callAll([0] + others, ask)
        guard var generations = try readings[0]?.get().marks else { throw CancellationError() }
        var known = KnownGenerations(current: generations.current, start: before?.start ?? 0)
        if before?.current != generations.current || generations.current < before?.highest ?? 0 {
            known = try await self.start(of: namespace, at: generations, after: before)
            self.known.withLock { all in
                if all.count >= Self.namespaces { all = [:] }
                all[name] = known
            }
            readings.merge(await self.callAll(others, ask)) { $1 }
        }
        generations.current = max(generations.current, known.current)
        if purpose.isLasting {
            // A value that cannot be loaded again is never absent because its shard is down, or removed because it is old.
            for reading in readings.values { _ = try reading.get() }
            generations.all = max(generations.all, exchange(&known.start, with: 0))
        }
        var reading = TierReading(entries: Array(repeating: .absent, count: keys.count), marks: generations)
        try self.addEntries(of: readings, at: positions, since: known.start, to: &reading)
        for case .success(let part) in readings.values { reading.claims.merge(part.claims) { $1 } }
        return reading
    }

    /// Makes sure that an operator changes entries in the shards where the services have them.
    func checkList(in namespace: String) async throws {
        if !self.mayBegin { _ = try await self.read([], in: namespace) }
    }

    private func addEntries(
        of readings: [Int: Result<TierReading, any Error>],
        at positions: [Int: [Int]],
        since start: UInt64,
        to whole: inout TierReading
    ) throws {
        for (index, positions) in positions {
            do {
                guard let reading = try readings[index]?.get() else { continue }
                for (offset, error) in reading.outages { whole.outages[positions[offset]] = error }
                for (position, entry) in zip(positions, reading.entries) {
                    whole.entries[position] = entry
                    // Bytes that are not an entry of this library are for the cache to judge.
                    // A removal is valid in every generation, and may carry a hold-off.
                    if let payload = entry.payload, let generation = Envelope.generation(of: payload),
                        generation < start, !Envelope.isTombstone(payload)
                    {
                        whole.entries[position].payload = nil
                    }
                }
            } catch let error as CacheError where error.underlying is ShardOutage || error.code == .tierRefused {
                for position in positions { whole.outages[position] = error }
            }
        }
        if whole.outages.count == whole.entries.count, let outage = whole.outages[0] { throw outage }
    }
}
