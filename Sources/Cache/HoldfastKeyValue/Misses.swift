// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The reads of this process that found nothing at a key, until a value is written there.
///
/// A load begins with such a read. If nothing is there when it ends either, the key may still have been removed
/// meanwhile, and the tombstone evicted. Of many reads, only the last ones are remembered.
final class Misses: Sendable {
    struct Miss: Sendable {
        /// The time of the server before the read.
        let time: Duration
        /// The revision of the generation table that was read with the key.
        let tableRevision: [UInt8]?
    }

    /// The number of reads after which the older half is forgotten.
    private static let half = 16_384

    private let state = Mutex<(young: [UInt64: Miss], old: [UInt64: Miss])>(([:], [:]))

    /// Remembers a read, unless an earlier one of the item is remembered.
    func note(_ miss: Miss, at name: String) {
        let hash = FNV1a.hash(name.utf8)
        self.state.withLock { state in
            guard state.young[hash] == nil, state.old[hash] == nil else { return }
            if state.young.count >= Self.half { state = ([:], state.young) }
            state.young[hash] = miss
        }
    }

    /// Returns the earliest read of an item, and forgets it.
    func take(_ name: String) -> Miss? {
        let hash = FNV1a.hash(name.utf8)
        return self.state.withLock { $0.young.removeValue(forKey: hash) ?? $0.old.removeValue(forKey: hash) }
    }
}
