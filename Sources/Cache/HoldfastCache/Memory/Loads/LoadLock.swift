// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// The lock under which a load runs.
///
/// It is released when the load has ended, was abandoned or must not be stored.
final class LoadLock: Sendable {
    private struct State {
        var lease: Lease?
        /// How often the key had been changed when the lock was acquired.
        var since: Int?
        var isOver = false
    }

    private let state = Mutex(State())
    /// Woken when the load has a result, or its key has changed.
    let event = Wakeup()

    /// How often the key had been changed when the lock was acquired; `nil` before that.
    var since: Int? { self.state.withLock { $0.since } }

    /// Keeps a lock until ``release()``.
    ///
    /// Releases it at once when that was called before.
    ///
    /// - Parameters:
    ///   - lease: The lock.
    ///   - since: How often the key has been changed during the load.
    /// - Returns: Whether the lock is kept.
    func keep(_ lease: Lease, since: Int) async -> Bool {
        let isOver = self.state.withLock { state in
            if !state.isOver { (state.lease, state.since) = (lease, since) }
            return state.isOver
        }
        if isOver { _ = await lease.release() }
        return !isOver
    }

    /// Releases the lock if it was acquired before the last change of the key.
    func release(before supersessions: Int) async {
        let lease = self.state.withLock { state in
            state.since.map { $0 < supersessions } ?? false ? state.lease.take() : nil
        }
        _ = await lease?.release()
    }

    /// Releases the lock, and every lock that is passed to ``keep(_:since:)`` later.
    func release() async {
        let lease = self.state.withLock { state in
            state.isOver = true
            return state.lease.take()
        }
        _ = await lease?.release()
    }
}
