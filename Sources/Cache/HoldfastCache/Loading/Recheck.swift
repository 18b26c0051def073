// SPDX-License-Identifier: Apache-2.0

/// Why the outcome of a load may not be right for one of its callers, who then reads again.
///
/// A caller joins the load in progress even if that is known to be outdated. All who arrive during one load therefore
/// share the next one, however often its tags are invalidated.
struct Recheck: Sendable {
    enum Reason: Sendable {
        /// Messages may have been lost since the load began, so the tier has to confirm the value.
        case lostMessages
        /// Something was invalidated since, which may turn out to be a tag of the value.
        case invalidation
        /// The load is a prefetch, so only a value counts.
        case prefetch
        /// The load may only confirm a stale value, whose refresh the next read begins.
        case confirmation
    }

    /// Why a caller reads again.
    enum Rejection: Sendable {
        case unusable
        /// The outcome was invalidated before the call, and perhaps since too. The caller's timeout begins anew.
        case outdated(isChangingFast: Bool)
    }

    let reason: Reason
    /// The invalidation generation at the call.
    let generation: UInt64

    init(_ reason: Reason, at generation: UInt64) {
        self.reason = reason
        self.generation = generation
    }

    /// Returns what a caller that joins a load has to check; `nil` if any outcome will do.
    static func joining(_ load: Load, at generation: UInt64, revalidateBelow: UInt64) -> Recheck? {
        switch load.generation {
        case ..<revalidateBelow: Recheck(.lostMessages, at: generation)
        case ..<generation: Recheck(.invalidation, at: generation)
        case _ where load.purpose.isPrefetch: Recheck(.prefetch, at: generation)
        default: nil
        }
    }
}

extension Query {
    /// Returns why a read cannot use the outcome of a load; `nil` if it can.
    func rejection(of outcome: Load.Outcome, from load: Load, for read: Lookup.KeyRead, isOwn: Bool) -> Recheck
        .Rejection?
    {
        func isInvalidated(after generation: UInt64) -> Bool {
            outcome.tags?.admits(generation) == false
                || !self.core.generations.admits(generation, tags: self.tags(of: read))
        }
        // An error, too, may be the answer of the source before its change.
        if let called = read.recheck?.generation, outcome.generation < called, isInvalidated(after: outcome.generation)
        {
            return .outdated(isChangingFast: isInvalidated(after: called))
        }
        let isOfPrefetch = read.recheck != nil && load.purpose.isPrefetch
        guard case .content(let content) = outcome.ending else { return isOfPrefetch ? .unusable : nil }
        switch read.recheck?.reason {
        case .lostMessages: return .unusable
        case .confirmation where outcome.needsRefresh: return .unusable
        case _ where isOfPrefetch && content.isNegative: return .unusable
        default:
            // The load may have read the tier before this caller asked for its tags.
            let hasTags = isOwn || read.hasWaited || (outcome.tags?.names ?? []).cover(self.requiredTags(of: read))
            return hasTags ? nil : .unusable
        }
    }
}

extension CacheCore {
    /// Makes a load that waits for another process read the tier, if that can spare a new caller a further load.
    func hurry(_ load: Load, for recheck: Recheck?, isUrgent: Bool) {
        guard let tierClient = self.tierClient, recheck != nil || isUrgent else { return }
        let current = self.generations.current
        let isUpToDate = load.withState { state in
            if isUrgent { state.isUrgent = true }
            return !isUrgent && (state.tags?.admits(state.seenGeneration) ?? (state.seenGeneration == current))
        }
        if !isUpToDate { tierClient.watches.notify(load.key.name, version: 0, isChange: false) }
    }
}
