// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Releases that their callers do not wait for; see ``LockOptions/awaitsRelease``.
///
/// Each has a task that starts on the thread of the caller, so the store usually gets the release before the caller's
/// next request. The engine owns these tasks: ``run()`` does not return before they have ended.
extension Engine {
    /// Starts to release a lock whose holder does not want to wait for that.
    ///
    /// - Returns: Whether it has started; if not, the caller has to release the lock.
    func beginBackgroundRelease(of lease: Lease) -> Bool {
        // The task would leave the executor of a simulation.
        guard #available(macOS 26.0, *), self.clockReader.isSystemClock, !lease.awaitsRelease else { return false }
        let (resource, handle) = (lease.resource, ObjectIdentifier(lease))
        let isRunning = self.state.withLock { state in
            if state.phase == .running { state.releases[resource, default: [:]][handle] = [] }
            return state.phase == .running
        }
        guard isRunning else { return false }
        self.hasBackgroundReleases.store(true, ordering: .relaxed)
        Task.immediate {
            await lease.release()
            let waiters = self.state.withLock { state in
                defer { if state.releases[resource]?.isEmpty == true { state.releases[resource] = nil } }
                return state.releases[resource]?.removeValue(forKey: handle) ?? []
            }
            for waiter in waiters { waiter.wake(.finished) }
        }
        return true
    }

    /// Waits for the releases that are in flight now, of one resource or of all.
    ///
    /// It takes at most the timeout of the store, and is not interrupted by cancellation.
    @inline(never)
    func awaitBackgroundReleases(of resource: Resource?) async {
        let events = self.state.withLock { state in
            var events: [Wakeup] = []
            for resource in resource.map({ [$0] }) ?? Array(state.releases.keys) {
                for handle in state.releases[resource]?.map(\.key) ?? [] {
                    let event = Wakeup()
                    state.releases[resource]?[handle]?.append(event)
                    events.append(event)
                }
            }
            return events
        }
        for event in events { _ = await event.waitUncancelled() }
    }
}
