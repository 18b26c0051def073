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
    /// The tag whose generation is ``KnownGenerations/start``.
    private static let startTag = "\0shards"
    /// A tag that is never invalidated, and so has the lowest generation of all tags.
    private static let unusedTag = "\0shards/none"
    /// The TTL of the generations of ``startTag`` and ``listTag``.
    private static let year: Duration = .seconds(366 * 24 * 60 * 60)

    /// A tag of this list of shards.
    ///
    /// Its generation is higher than that of ``startTag`` if no other list was used since.
    private var listTag: String {
        var hash = FNV1a()
        for shard in self.shards { hash.add("\(shard.name.utf8.count):\(shard.name),\(shard.weight);".utf8) }
        return "\(Self.startTag)/\(Hex.text(of: hash.value))"
    }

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
        var reading = TierReading(
            entries: try self.entries(readings, at: positions, since: known.start, count: keys.count),
            marks: generations
        )
        for case .success(let part) in readings.values { reading.claims.merge(part.claims) { $1 } }
        return reading
    }

    /// Returns whether any process has read a namespace.
    func wasUsed(for namespace: String) async throws -> Bool {
        Set(try await self.marks(of: [Self.startTag, Self.unusedTag], in: namespace)).count > 1
    }

    /// Makes sure that an operator changes entries in the shards where the services have them.
    func checkList(in namespace: String) async throws {
        if !self.mayBegin { _ = try await self.read([], in: namespace) }
    }

    /// Reads the lowest valid generation, and sets a new one after a loss of generations or with another list of
    /// shards.
    private func start(
        of namespace: String,
        at generations: TierMarks,
        after before: KnownGenerations?
    ) async throws -> KnownGenerations {
        let tier = self.shards[0].tier
        let tags = [Self.startTag, self.listTag, Self.unusedTag]
        let found = try await tier.marks(of: tags, in: namespace)
        guard found.count == tags.count else {
            throw CacheError(.undecodable, "the first shard has sent no generations")
        }
        // The first shard has come back with older data, in which invalidations are missing.
        let isRolledBack = generations.current < before.map { max($0.current, $0.highest) } ?? 0
        // A process that runs with another list does not set a new start each time, or two lists would keep
        // invalidating each other's entries.
        // A shard that has lost its generations reports the same one for all tags.
        let hasStart = found[0] != 0 && found[0] != found[1]
        let hasSameList = found[1] > found[0] && found[1] != found[2]
        if hasStart, !(isRolledBack && self.mayBegin), before != nil || hasSameList {
            return KnownGenerations(current: generations.current, start: found[0])
        }
        guard self.mayBegin else {
            // Without generations, no process has used the namespace, or the entries are about to become invalid.
            guard hasStart else { return KnownGenerations(current: generations.current, start: 0) }
            throw CacheError(
                .invalidArgument,
                "the services use another list of servers for this cache; name the same ones"
            )
        }
        func invalidate(_ tag: String) async throws -> UInt64 {
            do {
                return try await tier.invalidate(.tag(tag), in: namespace, keepFor: Self.year)
            } catch let error as CacheError where error.unconfirmed != nil {
                // This is part of a read, which must not fail without replicas. A start that a failover loses is set again.
                guard let generation = try await tier.marks(of: [tag], in: namespace).first else { throw error }
                return generation
            }
        }
        let start = try await invalidate(tags[0])
        return KnownGenerations(current: try await invalidate(tags[1]), start: start)
    }

    private func entries(
        _ readings: [Int: Result<TierReading, any Error>],
        at positions: [Int: [Int]],
        since start: UInt64,
        count: Int
    ) throws -> [TierEntry] {
        var entries = [TierEntry](repeating: .absent, count: count)
        var outage: (any Error)?
        var hasAnswer = false
        for (index, positions) in positions {
            do {
                guard let reading = try readings[index]?.get() else { continue }
                hasAnswer = true
                for (position, entry) in zip(positions, reading.entries) {
                    entries[position] = entry
                    // Bytes that are not an entry of this library are for the cache to judge.
                    // A removal is valid in every generation, and may carry a hold-off.
                    if let payload = entry.payload, let generation = Envelope.generation(of: payload),
                        generation < start, !Envelope.isTombstone(payload)
                    {
                        entries[position].payload = nil
                    }
                }
            } catch let error as CacheError where error.underlying is ShardOutage || error.code == .tierRefused {
                outage = error
            }
        }
        if let outage, !hasAnswer { throw outage }
        return entries
    }
}
