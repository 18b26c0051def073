// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Lets the calls of this process that keep losing the race for an item take turns.
///
/// Of all calls that read an item together only one can replace it, so their work would grow with their square.
final class ContendedItems: Sendable {
    /// The waiters of each item for which a call has its turn.
    private let queues = Mutex<[String: [CheckedContinuation<Void, Never>]]>([:])

    /// Waits for the turn of the caller, which must end it with ``leave(_:)``.
    func enter(_ name: String) async {
        await withCheckedContinuation { (caller: CheckedContinuation<Void, Never>) in
            let waits = self.queues.withLock { queues in
                if queues[name]?.append(caller) != nil { return true }
                queues[name] = []
                return false
            }
            if !waits { caller.resume() }
        }
    }

    func leave(_ name: String) {
        let next = self.queues.withLock { queues -> CheckedContinuation<Void, Never>? in
            if queues[name]?.isEmpty == false { return queues[name]?.removeFirst() }
            queues[name] = nil
            return nil
        }
        next?.resume()
    }
}
