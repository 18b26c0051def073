// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Limits the loaders that run in a service at a time.
final class LoaderLimit: Sendable {
    /// The loaders of one operation.
    struct Share: Sendable, ~Copyable {
        struct State {
            var running = 0
            var isExempt = false

            var counted: Int { self.isExempt ? 0 : self.running }
        }

        private let limit: LoaderLimit
        private let state = Mutex(State())

        init(of limit: LoaderLimit) { self.limit = limit }

        /// Counts a loader that begins, and returns whether it may.
        func begin() -> Bool { self.change(isOptional: true) { $0.running += 1 } }

        /// Counts a loader that has returned.
        func end() { self.change { $0.running -= 1 } }

        /// Sets whether the loaders are left out of the count.
        func setExempt(_ isExempt: Bool) { self.change { $0.isExempt = isExempt } }

        @discardableResult
        private func change(isOptional: Bool = false, _ change: (inout State) -> Void) -> Bool {
            self.state.withLock { state in
                var next = state
                change(&next)
                let added = next.counted - state.counted
                return self.limit.count.withLock { count in
                    if isOptional, added > 0, count >= self.limit.maximum { return false }
                    count += added
                    state = next
                    return true
                }
            }
        }
    }

    /// How long a loader may run after its cancellation before it counts as one that ignores it.
    static let cancellationGrace: Duration = .seconds(1)
    /// The error of a load that a limit refuses.
    static let refusal = CacheError(.bulkheadFull, "too many loads are in progress, or were abandoned and still run")

    private let maximum: Int
    private let count = Mutex(0)

    init(_ maximum: Int) { self.maximum = maximum }

    /// Whether a further loader would be refused now.
    var isReached: Bool { self.count.withLock { $0 >= self.maximum } }
}
