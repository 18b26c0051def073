// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A flag that records whether a handle has released its hold.
struct HoldFlag: ~Copyable, Sendable {
    private let ended = Atomic(false)

    /// Whether the hold has ended.
    var hasEnded: Bool { self.ended.load(ordering: .acquiring) }

    /// Ends the hold.
    ///
    /// - Returns: Whether this call ended it.
    func end() -> Bool { !self.ended.exchange(true, ordering: .acquiringAndReleasing) }
}
