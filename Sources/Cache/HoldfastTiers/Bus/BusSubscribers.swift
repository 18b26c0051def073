// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// The subscribers of a bus whose events one task delivers.
package final class BusSubscribers: Sendable {
    private struct State {
        var next = 0
        var handlers: [Int: @Sendable (CacheBusEvent) -> Void] = [:]
        /// The subscribers that were not yet told that they listen.
        var new: Set<Int> = []
    }

    private let state = Mutex(State())

    /// Creates a list without subscribers.
    package init() {}

    /// Adds a subscriber, which gets no event before ``welcome(everybody:)``.
    package func add(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        let number = self.state.withLock { state in
            state.next += 1
            state.handlers[state.next] = onEvent
            state.new.insert(state.next)
            return state.next
        }
        return SignalSubscription { [weak self] in
            self?.state.withLock { state in
                state.handlers[number] = nil
                state.new.remove(number)
            }
        }
    }

    /// Delivers an event to all subscribers that listen.
    package func tell(_ event: CacheBusEvent) {
        let handlers = self.state.withLock { state in
            state.handlers.filter { !state.new.contains($0.key) }.sorted { $0.key < $1.key }.map(\.value)
        }
        for handler in handlers { handler(event) }
    }

    /// Tells new subscribers, or everybody, that messages arrive from now on.
    package func welcome(everybody: Bool) {
        let handlers = self.state.withLock { state in
            defer { state.new = [] }
            return state.handlers.filter { everybody || state.new.contains($0.key) }.map(\.value)
        }
        for handler in handlers { handler(.listening) }
    }
}
