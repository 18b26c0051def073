// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// The change feeds that have not yet told a cache what was changed before the start, and the tasks that wait for them.
final class AwaitedFeeds: Sendable {
    private struct State {
        var feeds: Set<String> = []
        var waiters: [Wakeup] = []
    }

    private let state = Mutex(State())

    func add(_ feed: String) { self.state.withLock { _ = $0.feeds.insert(feed) } }

    func remove(_ feed: String) { self.change { $0.remove(feed) } }

    /// Waits for all feeds; after the timeout, no task waits for them any more.
    func wait(atMost timeout: Duration, on clock: any LeaseClock) async {
        let waiter = self.state.withLock { state -> Wakeup? in
            guard !state.feeds.isEmpty else { return nil }
            state.waiters.append(Wakeup())
            return state.waiters.last
        }
        guard let waiter else { return }
        if await waiter.wait(until: clock.now + timeout, on: clock) == .timer { self.change { $0 = [] } }
    }

    private func change(_ change: (inout Set<String>) -> Void) {
        let waiters = self.state.withLock { state in
            change(&state.feeds)
            return state.feeds.isEmpty ? exchange(&state.waiters, with: []) : []
        }
        for waiter in waiters {
            waiter.wake(.signal)
        }
    }
}
