// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// The state of the search for invalidations whose messages a shared cache has missed.
///
/// Its own entries are checked against the tier when they are read. Entries that other shared caches have made of them
/// cannot be, and all processes use those. So the cache asks its tier which of their tags were invalidated, and acts as
/// if the messages had arrived. Where it cannot tell, it invalidates all that this process has made.
final class MissedInvalidations: Sendable {
    /// The generation of the tier before which this process knew no entry; `UInt64.max` before the first read.
    ///
    /// No atomic, because `Atomic<UInt64>.min` of Swift 6.3.1 compares with a sign.
    fileprivate let first = Mutex(UInt64.max)
    /// The number of losses, and of those that were searched.
    fileprivate let losses = Mutex((known: 0, searched: 0))
    fileprivate let wakeup = Wakeup()

    /// Records the generation that a read has found; `nil` if it has failed, so that the key is loaded without one.
    func noteRead(of generation: UInt64?) {
        self.first.withLock { $0 = min($0, generation ?? ($0 == .max ? 0 : $0)) }
    }
}

extension Cache {
    /// Handles a known loss of messages.
    func messagesWereLost() {
        guard self.tierClient != nil || self.peers != nil else { return }
        self.requireRevalidation()
        guard let tierClient = self.tierClient, !tierClient.tier.traits.hasFallback else {
            return self.dependents.invalidate(tag: self.service.sourceTag, from: .message)
        }
        self.dependents.invalidate(tag: self.service.sourceTag, from: .suspicion)
        tierClient.missed.losses.withLock { $0.known += 1 }
        tierClient.missed.wakeup.wake(.signal)
    }

    /// Searches after each loss of messages, until the task is cancelled.
    func searchMissedInvalidations(in tierClient: TierClient) async {
        while await !tierClient.missed.wakeup.wait().contains(.cancelled) {
            let losses = tierClient.missed.losses.withLock { $0.known }
            let isComplete = try? await CacheLimits.pausesOfRecovery.retrying(
                while: { ($0 as? CacheError)?.isTierOutage == true },
                sleep: self.service.clock.sleep,
                { try await self.applyMissedInvalidations(in: tierClient) }
            )
            if isComplete != true { self.dependents.invalidate(tag: self.service.sourceTag, from: .message) }
            tierClient.missed.losses.withLock { $0.searched = losses }
        }
    }

    /// Does without the search that has not ended, because the service stops.
    func abandonSearch() {
        guard self.tierClient?.missed.losses.withLock({ $0.searched < $0.known }) == true else { return }
        self.dependents.invalidate(tag: self.service.sourceTag, from: .message)
    }

    /// - Returns: Whether all of them are known.
    private func applyMissedInvalidations(in tierClient: TierClient) async throws -> Bool {
        guard let tags = self.dependents.tagsInTiers() else { return false }
        guard !tags.isEmpty else { return true }
        let (namespace, first) = (tierClient.namespace, tierClient.missed.first.withLock { $0 })
        var view = InvalidationView(
            marks: try await tierClient.tier.probe { try await $0.read([], in: namespace, for: .lookup).marks }
        )
        guard view.marks.current > first else { return view.marks.current == first }
        try await view.read(tags.flatMap(UnicodeNormalization.forms)) { tags in
            try await tierClient.tier.probe { try await $0.marks(of: tags, in: namespace) }
        }
        for tag in tags.union([self.service.sourceTag]) {
            let generation =
                tag == self.service.sourceTag
                ? view.marks.all : UnicodeNormalization.forms(tag).map(view.generation).max() ?? 0
            guard generation > max(first, self.generations.applied(of: tag)) else { continue }
            self.invalidate(.tag(tag), generation: generation, from: .message)
        }
        return true
    }
}
