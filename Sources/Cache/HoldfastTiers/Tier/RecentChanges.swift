// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// When keys were last changed, so that no replica is read that may lack the change.
///
/// Keys share a fixed number of slots, so a time can be too late but never too early. Nothing is recorded before the
/// first question, whose time stands for all earlier changes.
package final class RecentChanges: Sendable {
    private struct Times {
        var all = ContinuousClock.now
        var slots = Array(repeating: ContinuousClock.now, count: RecentChanges.slots)
    }

    private static let slots = 1024

    private let times = Mutex<Times?>(nil)

    /// Creates an empty record.
    package init() {}

    /// Records that a key has changed by now.
    package func note(_ key: String) { self.times.withLock { $0?.slots[Self.slot(of: key)] = .now } }

    /// Records that any key may have changed by now.
    package func noteAll() { self.times.withLock { $0?.all = .now } }

    /// Records a message of another process.
    ///
    /// Call it before memory changes: a read either knows of the change, or has its value removed from memory.
    package func note(_ change: BusMessage.Change) {
        switch change {
        case .changed(let key, _), .expired(let key, _), .refreshed(let key, _): self.note(key)
        // The generations of tags are read on the master.
        case .invalidated(.tag, _): break
        case .invalidated, .unknown: self.noteAll()
        }
    }

    /// Returns a time after which none of some keys is known to have changed.
    package func last(of keys: [String]) -> ContinuousClock.Instant {
        self.times.withLock { known in
            let times = known ?? Times()
            known = times
            return keys.reduce(times.all) { max($0, times.slots[Self.slot(of: $1)]) }
        }
    }

    private static func slot(of key: String) -> Int { key.hashValue & (Self.slots - 1) }
}
