// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The right of one re-entry to be inside a lock, beside the other tasks of its owner.
///
/// A turn is a lock in a store in memory, named after the grant and the depth of the re-entry. So the re-entries of
/// one scope exclude each other as their modes say, and a re-entry within one of them has another name and does not
/// wait. Wait limits, cancellation and the detection of deadlocks are those of any lock.
final class Turn: Sendable {
    /// The task that has re-entered a lock without a closure, and so without a task-local owner.
    struct Holder: Hashable {
        let grant: RequestID
        let task: TaskID
    }

    let lease: Lease
    /// Further holds of the enclosing turns, so that those outlast this one even if their scopes end first.
    let enclosing: [Lease]
    let holder: Holder?

    init(_ lease: Lease, inside enclosing: [Lease], holder: Holder?) {
        self.lease = lease
        self.enclosing = enclosing
        self.holder = holder
    }

    /// The reference of its grant, for the detection of deadlocks.
    var reference: String { self.lease.core.key.id.reference }

    /// Returns further holds of this turn and the enclosing ones; `nil` if it has ended.
    func addHolds() -> [Lease]? { try? ([self.lease] + self.enclosing).map { try $0.addHold() } }
}
