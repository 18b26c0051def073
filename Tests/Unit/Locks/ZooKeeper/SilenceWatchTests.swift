// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastZooKeeper

@Suite("When a ZooKeeper session leaves its server")
struct SilenceWatchTests {
    /// Lets ticks of 100 ms pass with a patience of 1.5 s, and returns those at which the server is left.
    private func departures(
        in ticks: Int,
        replies: (Int) -> Int = { _ in 0 },
        isWaiting: (Int) -> Bool = { _ in true }
    ) -> [Int] {
        var watch = SilenceWatch()
        return (1...ticks).filter { tick in
            watch.pass(.milliseconds(100), replies: replies(tick), isWaiting: isWaiting(tick), patience: .seconds(1.5))
        }
    }

    @Test func `each silent server is left after the same time during an election`() {
        #expect(self.departures(in: 120) == [15, 30, 45, 60, 75, 90, 105, 120])
    }

    @Test func `a server that works off a backlog is not left, nor one that is asked nothing`() {
        #expect(self.departures(in: 600, replies: { $0 / 14 }).isEmpty)
        #expect(self.departures(in: 600, isWaiting: { _ in false }).isEmpty)
    }

    @Test func `in a long silence, servers get more and more time`() {
        let ticks = self.departures(in: 600)
        #expect(ticks[ticks.count - 1] - ticks[ticks.count - 2] > 60)
    }

    @Test func `a reply ends the long silence`() {
        #expect(self.departures(in: 630, replies: { $0 < 600 ? 0 : 1 }).suffix(2) == [615, 630])
    }
}
