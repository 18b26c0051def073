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
    /// The reference of its grant, for the detection of deadlocks.
    let reference: String
    /// The turn inside which this one was taken; it outlasts this one even if its scope ends first.
    let enclosing: Turn?
    let depth: Int
    /// Whether the closure of the lock has taken it, and no child task of that closure.
    let isOfClosure: Bool
    let holder: Holder?
    /// Its own re-entry and the turns inside it.
    private let users = Mutex(1)

    init(_ lease: Lease, inside enclosing: Turn?, isOfClosure: Bool, holder: Holder?) {
        self.lease = lease
        self.reference = lease.core.key.id.reference
        self.enclosing = enclosing
        self.depth = (enclosing?.depth ?? 0) + 1
        self.isOfClosure = isOfClosure && enclosing?.isOfClosure != false
        self.holder = holder
    }

    /// Keeps the innermost turn that has not ended, of this one and the enclosing ones, until ``leave()``.
    func enter() -> Turn? {
        sequence(first: self, next: \.enclosing).first { turn in
            turn.users.withLock { users in
                if users > 0 { users += 1 }
                return users > 0
            }
        }
    }

    /// Releases the turns that have no user left.
    func leave() async {
        for turn in sequence(first: self, next: \.enclosing) {
            let isUsed = turn.users.withLock { users in
                users -= 1
                return users > 0
            }
            if isUsed { return }
            await turn.lease.release()
        }
    }
}
