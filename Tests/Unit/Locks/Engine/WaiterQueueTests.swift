// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Testing

@Suite("The queue of waiters")
struct WaiterQueueTests {
    @Test(arguments: 0..<20 as Range<UInt64>)
    func `it keeps the order of those who stay`(seed: UInt64) {
        var generator = SplitMix64(seed: seed)
        var queue = WaiterQueue<Wakeup>()
        var model: [(waiter: Wakeup, ticket: WaiterQueue<Wakeup>.Ticket)] = []
        for _ in 0..<300 {
            switch Int.random(in: 0..<4, using: &generator) {
            case 0 where !model.isEmpty:
                let leaver = model.remove(at: Int.random(in: model.indices, using: &generator))
                let results = [queue.remove(leaver.ticket) != nil, queue.remove(leaver.ticket) != nil]
                #expect(results == [true, false])
            case 1 where !model.isEmpty:
                let (expected, found) = (model.removeFirst(), queue.popFirst())
                let wasWaiting = queue.remove(expected.ticket) != nil
                #expect(found === expected.waiter && !wasWaiting)
            default:
                let waiter = Wakeup()
                model.append((waiter, queue.append(waiter)))
            }
            #expect(queue.first === model.first?.waiter && queue.isEmpty == model.isEmpty)
        }
    }
}
