// SPDX-License-Identifier: Apache-2.0

import HoldfastCache

extension CacheHistoryChecker {
    /// Some time after the commit of a write-through, no process returns an older value, also if the writer has died.
    ///
    /// A commit promises nothing if its process could not reach the tier, or if the tier may have lost the entry.
    package struct CommitRule: Sendable {
        /// The `loadLease` of the cache and its longest load, without ``CacheHistoryChecker/delay``.
        package var bound: Duration
        /// The times in which the tier has dropped entries.
        package var evictions: [ClosedRange<Duration>]
        /// Whether a dead writer may leave the old value for `staleIfError`, which only reads without a level never get.
        package var keepsStaleValues: Bool

        /// Creates the rule.
        package init(bound: Duration, evictions: [ClosedRange<Duration>] = [], keepsStaleValues: Bool) {
            self.bound = bound
            self.keepsStaleValues = keepsStaleValues
            self.evictions = evictions
        }
    }

    /// Returns the first read after each commit that has missed it.
    func readsAfterCommits(of key: IndexedHistory.Key, in history: IndexedHistory) -> [Violation] {
        guard let rule = self.commits else { return [] }
        return key.begun.filter { $0.event.isWriteThrough == true }.compactMap { version, call in
            guard let commit = key.stored.first(where: { $0.version == version && $0.event.process != nil })?.event
            else { return nil }
            let start = call.time.lowerBound
            let due = commit.time.upperBound + rule.bound + self.delay
            let time = (start - self.delay)...(commit.time.upperBound + self.delay)
            guard history.faults([.tierDown], of: call.process, in: time).isEmpty,
                !(rule.evictions + self.losses).contains(where: time.overlaps)
            else { return nil }
            let mayLoseMessage =
                !history.faults([.busDown, .messagesLost], of: call.process, in: time).isEmpty
            let miss = key.reads.first { seen, read in
                let isFromMemory = read.consistency ?? .memory == .memory
                let begin = read.time.lowerBound
                guard !rule.keepsStaleValues || read.consistency == nil,
                    begin > due + (isFromMemory && mayLoseMessage ? self.revalidationInterval : .zero),
                    seen ?? key.lastRemoval(at: read.time.upperBound, isInSource: false) < version,
                    seen.flatMap(key.endOfSet).map({ $0 < start }) ?? true
                else { return false }
                return history.faults([.tierDown], of: read.process, in: (begin - self.delay)...read.time.upperBound)
                    .isEmpty
            }
            return miss.map { Violation(.deadWriter, events: [call, commit, $0.event]) }
        }
    }
}
