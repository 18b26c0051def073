// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The step with which a read of a shared cache begins if its value becomes a part of another shared value.
///
/// The tier takes the new value as valid against all invalidations from before its load. The memory of this process may
/// not have got the message of one of them yet. So the tier has to confirm the tagged entries that the loader reads. While
/// the tier is down, nothing is confirmed, and the new value is not shared either.
struct PartCheck {
    private let cache: CacheCore
    private let tierClient: TierClient

    /// Creates the step; `nil` if the read needs none.
    init?(_ cache: CacheCore, level: CacheOptions.Consistency) {
        guard let tierClient = cache.tierClient, level == .memory, RunningLoader.isOfSharedCache else { return nil }
        self.cache = cache
        self.tierClient = tierClient
    }

    /// Removes the tagged entries from memory that the tier has invalidated or replaced, in one read of the tier.
    func dropOutdatedEntries(of keys: [BoxedKey]) async {
        let tagged = keys.filter { key in
            key.fitsTier
                && self.cache.access(key) { entry, _ in entry.present?.record.tags != nil }
        }
        guard !tagged.isEmpty, !self.tierClient.tier.isDown else { return }
        var purpose = TierReadPurpose.lookup
        // An entry that the tier lacks may be too large for it, so an invalid one has to be told from none.
        purpose.oldestUsableGeneration = 0
        let lookups = await self.tierClient.lookUp(tagged.map(\.name), for: purpose, by: TimeoutBudget())
        for case (let key, .found(let found)) in zip(tagged, lookups) {
            let version = found.keyState.version
            self.cache.drop(key, olderThan: found.isInvalidated ? version + 1 : version)
        }
    }
}
