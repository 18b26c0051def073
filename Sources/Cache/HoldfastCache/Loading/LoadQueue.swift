// SPDX-License-Identifier: Apache-2.0

/// Begins the loads of one call whose loader takes one key, a few at a time.
///
/// A load for which a caller begins to wait does not wait for its turn. That caller may be the loader of an earlier key,
/// and no reader is delayed by the other keys of somebody else's call.
struct LoadQueue {
    private enum Event {
        /// The load at an index has a caller that waits for it, or has no use for a turn any more.
        case due(Int)
        case ended
    }

    /// The number of loads of one call that run at the same time.
    static let width = 8

    /// The loads, in the order of their turns.
    let loads: [InFlightLoad]
    /// When the first load times out, so that further turns would only begin loads that are about to be cancelled.
    let deadline: Int64
    let clock: CacheClock

    /// Calls a closure once with the index of each load, also of those that were abandoned before their turn.
    func run(_ perform: @escaping @Sendable (Int) async -> Void) async {
        let (events, input) = AsyncStream.makeStream(of: Event.self)
        for (index, load) in self.loads.enumerated() {
            load.whenComplete { input.yield(.due(index)) }
            load.whenAwaited { input.yield(.due(index)) }
        }
        await withDiscardingTaskGroup { group in
            var waiting = Set(self.loads.indices)
            var turns = self.loads.indices.makeIterator()
            var running = 0
            func begin(_ index: Int) {
                guard waiting.remove(index) != nil else { return }
                running += 1
                group.addTask {
                    await perform(index)
                    input.yield(.ended)
                }
            }
            func giveTurns() {
                while running < Self.width, self.clock.now < self.deadline, let index = turns.next() { begin(index) }
            }
            giveTurns()
            var iterator = events.makeAsyncIterator()
            while !waiting.isEmpty, let event = await iterator.next() {
                switch event {
                case .due(let index): begin(index)
                case .ended: running -= 1
                }
                giveTurns()
            }
            // Loads are left only if this task was cancelled, and then they end at once.
            for index in waiting { begin(index) }
        }
    }
}
