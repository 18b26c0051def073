// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastZooKeeper

@Suite("When a ZooKeeper session leaves its server")
struct SilenceWatchTests {
    private static let fresh = SilenceWatch(patience: .seconds(1.5) ... .seconds(7.5))

    /// Lets ticks of 100 ms pass, and returns those at which the server is left.
    private func departures(
        in ticks: Int,
        of watch: SilenceWatch = Self.fresh,
        replies: (Int) -> Int = { _ in 0 },
        waitingFor wait: (Int) -> SilenceWatch.Wait = { _ in .takeover }
    ) -> [Int] {
        var watch = watch
        return (1...ticks).filter { watch.pass(.milliseconds(100), replies: replies($0), waitingFor: wait($0)) }
    }

    @Test func `each silent server is left after the same time during an election`() {
        let ticks = self.departures(in: 120) { _ in
            0
        } waitingFor: {
            $0 <= 15 ? .reply : .takeover
        }
        #expect(ticks == [15, 30, 45, 60, 75, 90, 105, 120])
    }

    @Test func `a write that was not answered gets twice the time at the next server, up to a limit`() {
        #expect(self.departures(in: 260, waitingFor: { _ in .reply }) == [15, 45, 105, 180, 255])
    }

    @Test func `while writes are slow no server is left, and after a fast one a silent server is left soon again`() {
        var watch = Self.fresh
        watch.committed(after: .seconds(1.7))
        #expect(self.departures(in: 600, of: watch, replies: { $0 / 34 }, waitingFor: { _ in .reply }).isEmpty)
        watch.committed(after: .milliseconds(2))
        #expect(self.departures(in: 20, of: watch, waitingFor: { _ in .reply }) == [15])
    }

    @Test func `a server that works off a backlog is not left, nor one that is asked nothing`() {
        #expect(self.departures(in: 600, replies: { $0 / 14 }, waitingFor: { _ in .reply }).isEmpty)
        #expect(self.departures(in: 600, waitingFor: { _ in .nothing }).isEmpty)
    }

    @Test func `in a long silence, servers get more and more time`() {
        let ticks = self.departures(in: 600)
        #expect(ticks[ticks.count - 1] - ticks[ticks.count - 2] > 60)
    }

    @Test func `a reply ends the long silence`() {
        #expect(self.departures(in: 630, replies: { $0 < 600 ? 0 : 1 }).suffix(2) == [615, 630])
    }
}
