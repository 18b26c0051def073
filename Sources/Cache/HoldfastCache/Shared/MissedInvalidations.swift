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
    fileprivate struct State {
        /// The generation of the tier up to which nothing is left to search; `UInt64.max` before the first read.
        var searchedUpTo = UInt64.max
        /// The number of losses, and of those that were searched.
        var losses = 0
        var searchedLosses = 0
        /// The highest generation in messages: now, at the last sweep, and at the one before.
        ///
        /// Messages of different processes overtake each other, so only the last one says that none before it is missing.
        var heard: UInt64 = 0
        var settling: UInt64 = 0
        var settled: UInt64 = 0
    }

    fileprivate let state = Mutex(State())
    fileprivate let wakeup = Wakeup()

    /// Records the generation that a read has found; `nil` if it has failed, so that the key is loaded without one.
    func noteRead(of generation: UInt64?) {
        self.state.withLock { state in
            if generation != nil || state.searchedUpTo == .max {
                state.searchedUpTo = min(state.searchedUpTo, generation ?? 0)
            }
        }
    }

    /// Records the changes in a message of any process, this one included.
    func noteMessage(_ changes: [BusMessage.Change]) {
        for case .invalidated(_, let generation) in changes where generation != .max {
            self.state.withLock { $0.heard = max($0.heard, generation) }
        }
    }

    /// Follows a sweep of the service.
    func settle() {
        self.state.withLock { state in
            guard state.searchedLosses == state.losses else { return }
            state.settled = exchange(&state.settling, with: state.heard)
        }
    }
}

extension CacheCore {
    /// Handles a known loss of messages.
    func messagesWereLost(_ loss: BusPort.Loss) {
        guard self.tierClient != nil || self.peers != nil else { return }
        self.requireRevalidation()
        guard let tierClient = self.tierClient else {
            return self.dependents.invalidate(tag: self.service.sourceTag, from: .message)
        }
        self.dependents.invalidate(tag: self.service.sourceTag, from: .suspicion)
        tierClient.missed.state.withLock { state in
            state.losses += 1
            if loss == .gap { state.settled = 0 }
        }
        tierClient.missed.wakeup.wake(.signal)
    }

    /// Searches after each loss of messages, until the task is cancelled.
    func searchMissedInvalidations(in tierClient: TierClient) async {
        while await !tierClient.missed.wakeup.wait().contains(.cancelled) {
            let losses = tierClient.missed.state.withLock { $0.losses }
            let isComplete = try? await CacheLimits.pausesOfRecovery.retrying(
                while: { ($0 as? CacheError)?.isTierOutage == true },
                sleep: self.service.clock.sleep,
                { try await self.applyMissedInvalidations(in: tierClient) }
            )
            if isComplete != true { self.dependents.invalidate(tag: self.service.sourceTag, from: .message) }
            tierClient.missed.state.withLock { $0.searchedLosses = losses }
        }
    }

    /// Does without the search that has not ended, because the service stops.
    func abandonSearch() {
        guard self.tierClient?.missed.state.withLock({ $0.searchedLosses < $0.losses }) == true else { return }
        self.dependents.invalidate(tag: self.service.sourceTag, from: .message)
    }

    /// - Returns: Whether all of them are known.
    private func applyMissedInvalidations(in tierClient: TierClient) async throws -> Bool {
        guard let tags = self.dependents.tagsInTiers() else { return false }
        guard !tags.isEmpty else { return true }
        let namespace = tierClient.namespace
        let known = tierClient.missed.state.withLock { $0 }
        var view = InvalidationView(
            marks: try await tierClient.tier.probe { try await $0.read([], in: namespace, for: .lookup).marks }
        )
        guard view.marks.current > known.searchedUpTo else { return view.marks.current == known.searchedUpTo }
        // The tier reports the highest generation that it has forgotten for any tag without one of its own.
        let unusedTag = self.service.sourceTag + "/unused"
        for names in [tags.map(UnicodeNormalization.nfc), [unusedTag]] {
            try await view.read(names) { tags in
                try await tierClient.tier.probe {
                    try await $0.marks(of: tierClient.storedNames(of: tags), in: namespace)
                }
            }
        }
        let forgotten = max(view.generation(of: unusedTag), view.marks.all)
        let applied = max(known.searchedUpTo, min(forgotten, known.settled))
        for tag in tags.union([self.service.sourceTag]) {
            let generation =
                tag == self.service.sourceTag
                ? view.marks.all : view.generation(of: UnicodeNormalization.nfc(tag))
            guard generation > max(applied, self.generations.applied(of: tag)) else { continue }
            self.invalidate(.tag(tag), generation: generation, from: .message)
        }
        tierClient.missed.state.withLock { $0.searchedUpTo = view.marks.current }
        return true
    }
}
