// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem

// The start of a namespace: the generation below which entries are from another list of shards, or from before a loss.
extension ShardedTier {
    /// The generations of the tags that record the start.
    private struct StartTags {
        let start: UInt64
        let list: UInt64
        let unused: UInt64

        /// A shard that has lost its generations reports the same one for all tags.
        var hasStart: Bool { self.start != 0 && self.start != self.list }
        var hasSameList: Bool { self.list > self.start && self.list != self.unused }
    }

    /// How long a process that has died while it set a start keeps the others waiting, and how often they look.
    private static let startLease: Duration = .seconds(2)
    private static let startPoll: Duration = .milliseconds(10)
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

    /// Returns whether any process has read a namespace.
    package func wasUsed(for namespace: String) async throws -> Bool {
        Set(try await self.marks(of: [Self.startTag, Self.unusedTag], in: namespace)).count > 1
    }

    /// Reads the start, and sets a new one after a loss of generations or with another list of shards.
    func start(of namespace: String, at generations: TierMarks, after before: KnownGenerations?) async throws
        -> KnownGenerations
    {
        let found = try await self.startTags(of: namespace)
        // The first shard has come back with older data, in which invalidations are missing.
        let isRolledBack = generations.current < before.map { max($0.current, $0.highest) } ?? 0
        // A process that runs with another list does not set a new start each time, or two lists would keep
        // invalidating each other's entries.
        if found.hasStart, !(isRolledBack && self.mayBegin), before != nil || found.hasSameList {
            // Another process can have set the start since the generations were read.
            return KnownGenerations(current: max(generations.current, found.start), start: found.start)
        }
        guard self.mayBegin else {
            // Without generations, no process has used the namespace, or the entries are about to become invalid.
            guard found.hasStart else { return KnownGenerations(current: generations.current, start: 0) }
            throw CacheError(
                .invalidArgument,
                "the services use another list of servers for this cache; name the same ones"
            )
        }
        return try await self.setStartOnce(of: namespace, after: isRolledBack ? found.start : nil)
    }

    private func startTags(of namespace: String) async throws -> StartTags {
        let found = try await self.shards[0].tier.marks(
            of: [Self.startTag, self.listTag, Self.unusedTag],
            in: namespace
        )
        guard found.count == 3 else { throw CacheError(.undecodable, "the first shard has sent no generations") }
        return StartTags(start: found[0], list: found[1], unused: found[2])
    }

    /// Sets a start unless this list has one by now, and returns it.
    ///
    /// Each further start would invalidate what was loaded after the first. So the processes that find none together
    /// take a claim on the first shard, and all but one only read.
    private func setStartOnce(of namespace: String, after rolledBack: UInt64?) async throws -> KnownGenerations {
        let tier = self.shards[0].tier
        let claims =
            tier.traits.servers.contains(where: \.hasForeignKeys) ? nil : ClaimRecords(tier: tier, clock: self.clock)
        let process = ProcessIdentity.current(instance: .random(in: 0 ... .max))
        let claimant = Claimant(
            id: RequestID(high: .random(in: 0 ... .max), low: process.instance),
            owner: Claimant.Owner(OwnerID(process: process, serial: 0, label: "start of shards")),
            namespace: namespace,
            lease: Self.startLease,
            hardTimeout: Self.startLease
        )
        let request = ClaimRequest(key: Self.startTag, seen: nil, readAt: self.clock.now)
        let limit = self.clock.now.after(Self.startLease)
        while true {
            var reply: ClaimReply?
            do {
                reply = try await claims?.claim([request], for: claimant).first
            } catch let error as CacheError where error.code == .tierRefused {
                // A full shard has no room for a claim, and still takes invalidations.
            }
            let found = try await self.startTags(of: namespace)
            var known = KnownGenerations(current: found.list, start: found.start)
            if !found.hasStart || !found.hasSameList || found.start == rolledBack {
                if case .held? = reply, self.clock.now < limit {
                    try await self.clock.sleep(for: Self.startPoll)
                    continue
                }
                known.start = try await self.invalidate(Self.startTag, in: namespace)
                known.current = try await self.invalidate(self.listTag, in: namespace)
            }
            if case .granted? = reply { _ = try? await claims?.end([request.key], for: claimant, with: .stored) }
            return known
        }
    }

    private func invalidate(_ tag: String, in namespace: String) async throws -> UInt64 {
        let tier = self.shards[0].tier
        do {
            return try await tier.invalidate(.tag(tag), in: namespace, keepFor: Self.year)
        } catch let error as CacheError where error.unconfirmed != nil {
            // This is part of a read, which must not fail without replicas. A start that a failover loses is set again.
            guard let generation = try await tier.marks(of: [tag], in: namespace).first else { throw error }
            return generation
        }
    }
}
