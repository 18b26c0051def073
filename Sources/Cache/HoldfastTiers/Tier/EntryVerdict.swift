// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What an entry of a tier is worth: the one answer for reads, explanations and operators.
package enum EntryVerdict: Sendable {
    /// No entry.
    case nothing
    /// A removed entry, also if the removal by this process has not reached the tier.
    case tombstone
    /// Bytes that services cannot read.
    case unreadable(Envelope.Fault)
    /// An entry, and what has invalidated it; valid without an invalidation.
    case entry(Envelope, Invalidation?)

    /// The invalidation that makes an entry invalid.
    package struct Invalidation: Sendable, Hashable {
        /// The invalidated entries.
        package let scope: InvalidationScope
        /// The generation of the invalidation, higher than that of the entry; 0 if it has not reached the tier.
        package let mark: UInt64

        /// Whether the generations of the tier cannot be read, so that all entries count as invalid.
        package var isDamage: Bool { self.mark == TierMarks.unreadable }
    }

    /// The entry; `nil` if it is invalid.
    package var valid: Envelope? { if case .entry(let envelope, nil) = self { envelope } else { nil } }

    /// The entry, even if it is invalid.
    package var envelope: Envelope? { if case .entry(let envelope, _) = self { envelope } else { nil } }

    /// The verdict for a reader that need not see the invalidations after a generation.
    package func asOf(_ generation: UInt64?) -> EntryVerdict {
        guard let generation, case .entry(let envelope, let invalidation?) = self, !invalidation.isDamage,
            envelope.generation >= generation
        else { return self }
        return .entry(envelope, nil)
    }

    /// Opens an entry, without regard to invalidations.
    fileprivate init(_ entry: TierEntry, for key: String, in namespace: String, limit: Int) {
        do throws(Envelope.Fault) {
            guard let payload = entry.payload else {
                self = entry.version == 0 ? .nothing : .tombstone
                return
            }
            let envelope = try Envelope(payload, for: key, in: namespace, limit: limit)
            self = envelope.isTombstone ? .tombstone : .entry(envelope, nil)
        } catch {
            self = .unreadable(error)
        }
    }
}

/// All that is known of the invalidations of a cache at the time of a read.
package struct InvalidationView: Sendable {
    /// The generations of everything and of prefixes.
    package let marks: TierMarks
    /// What this process has removed and the tier may still have.
    package var pending: [PendingInvalidations]
    /// The generations of tags, which are compared by bytes, as a tier does.
    var tags: [[UInt8]: UInt64] = [:]

    /// Creates a view that knows no tags yet.
    package init(marks: TierMarks, pending: [PendingInvalidations] = []) {
        self.marks = marks
        self.pending = pending
    }

    /// Judges an entry, by its own tags and by those that all entries of its cache have.
    package func verdict(on envelope: Envelope, for key: String, tagsOfCache: [String] = []) -> EntryVerdict {
        if self.pending.contains(where: { $0.keys[key] != nil }) { return .tombstone }
        return .entry(
            envelope,
            self.invalidation(of: key, tags: envelope.tags + tagsOfCache, since: envelope.generation)
        )
    }

    /// Returns what makes an entry invalid: everything, else the longest prefix, else a tag, else a pending one.
    package func invalidation(of key: String, tags: [String], since generation: UInt64) -> EntryVerdict.Invalidation? {
        if let (scope, mark) = self.marks.invalidation(of: key, since: generation) {
            return .init(scope: scope, mark: mark)
        }
        for tag in tags where generation < self.generation(of: tag) {
            return .init(scope: .tag(tag), mark: self.generation(of: tag))
        }
        return self.pending.lazy.compactMap { $0.scope(covering: key, tags: tags) }.first.map {
            .init(scope: $0, mark: 0)
        }
    }

    /// The generation of the last invalidation of a tag.
    package func generation(of tag: String) -> UInt64 {
        tag == CacheLimits.anyTag ? self.marks.current : self.tags[Array(tag.utf8)] ?? 0
    }

    /// Reads the generations of tags that are not known, each once, in calls of up to ``CacheLimits/maximumBatch`` tags.
    package mutating func read(_ tags: some Sequence<String>, by ask: ([String]) async throws -> [UInt64]) async throws
    {
        let unique = Dictionary(tags.map { (Array($0.utf8), $0) }) { first, _ in first }
        for batch in Array(unique.filter { self.tags[$0.key] == nil }.values).batches {
            for (tag, generation) in zip(batch, try await ask(batch)) { self.tags[Array(tag.utf8)] = generation }
        }
    }
}

/// What a reader knows of a cache.
package struct KnownCache: Sendable {
    let namespace: String
    /// The largest value, in bytes.
    let limit: Int
    /// The tags that also count for an entry whose writer did not know them.
    let tags: [String]

    package init(_ namespace: String, limit: Int = CacheLimits.largestValue, tags: [String] = []) {
        self.namespace = namespace
        self.limit = limit
        self.tags = tags
    }
}

extension TierReading {
    /// Judges the entries, which can need one more round trip if some have tags.
    ///
    /// - Parameters:
    ///   - keys: The keys that were read.
    ///   - cache: Their cache.
    ///   - pending: The removals of this process from before the read; the tier may have got one since.
    ///   - marks: Reads the generations of tags.
    /// - Returns: A verdict for each key, in order.
    /// - Throws: The error of `marks`.
    package func verdicts(
        on keys: [String],
        in cache: KnownCache,
        pending: OutstandingInvalidations = OutstandingInvalidations(),
        marks: ([String]) async throws -> [UInt64]
    ) async throws -> [EntryVerdict] {
        let opened = zip(self.entries, keys).map { EntryVerdict($0, for: $1, in: cache.namespace, limit: cache.limit) }
        var view = InvalidationView(marks: self.marks)
        let tags = opened.compactMap(\.envelope).flatMap { $0.tags + cache.tags }
        if let known = self.generationOfTag { for tag in tags { view.tags[Array(tag.utf8)] = known(tag) } }
        if !tags.isEmpty { try await view.read(tags, by: marks) }
        view.pending = pending.unreached
        return zip(opened, keys).map { opened, key in
            opened.envelope.map { view.verdict(on: $0, for: key, tagsOfCache: cache.tags) } ?? opened
        }
    }
}
