// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Why the result of a load may not be right for one of its callers, who then reads again.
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

    let reason: Reason
    /// The invalidation generation at the call.
    let generation: UInt64

    /// Returns what a caller that joins a load has to check; `nil` if any result will do.
    static func joining(_ load: InFlightLoad, at generation: UInt64, revalidateBelow: UInt64) -> Recheck? {
        switch load.generation {
        case ..<revalidateBelow: Recheck(reason: .lostMessages, generation: generation)
        case ..<generation: Recheck(reason: .invalidation, generation: generation)
        case _ where load.isPrefetch: Recheck(reason: .prefetch, generation: generation)
        default: nil
        }
    }

    /// Returns how a read goes on that cannot use an outcome; `nil` if it can.
    func rejection(of outcome: InFlightLoad.Outcome, from load: InFlightLoad, for read: KeyRead) -> KeyRead.Ending? {
        func isInvalidated(after generation: UInt64) -> Bool {
            load.tags?.admits(generation) == false
                || !read.cache.generations.admits(generation, tags: read.options.tags)
        }
        // An error, too, may be the answer of the source before its change.
        let resultGeneration = load.resultGeneration.load(ordering: .relaxed)
        if resultGeneration < self.generation, isInvalidated(after: resultGeneration) {
            return .outdated(isChangingFast: isInvalidated(after: self.generation))
        }
        guard case .content(let content) = outcome else { return load.isPrefetch ? .readAgain : nil }
        switch self.reason {
        case .lostMessages: return .readAgain
        case .confirmation: return load.needsRefresh.load(ordering: .relaxed) ? .readAgain : nil
        case .invalidation, .prefetch: return load.isPrefetch && content.isNegative ? .readAgain : nil
        }
    }
}
