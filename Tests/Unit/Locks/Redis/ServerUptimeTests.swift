// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import Testing

/// For how long a server has been up, by what it says of its age and its clock.
@Suite("Age of a server")
struct ServerUptimeTests {
    private func report(_ id: String?, up seconds: Int, clock: Int) -> ServerUptime.Report {
        var report = ServerUptime.Report()
        report.id = id
        report.uptime = .seconds(seconds)
        report.clock = .seconds(clock)
        return report
    }

    @Test
    func `another run counts from when it was first seen, and the same never from earlier than it said first`() {
        let start = ContinuousClock.now
        func isOld(_ run: ServerUptime, after seconds: Int) -> Bool {
            ServerUptime.hasBeenUp(0, of: [run], for: .seconds(60), at: start.advanced(by: .seconds(seconds)))
        }
        var run = ServerUptime()
        #expect(!isOld(run, after: 1000), "never seen")
        run.observe(self.report("a", up: 50, clock: 0), at: start)
        #expect(!isOld(run, after: 5) && isOld(run, after: 15))
        // Connected again after its clock jumped: it is no older than that.
        run.observe(self.report("a", up: 5000, clock: 0), at: start.advanced(by: .seconds(1)))
        #expect(!isOld(run, after: 5) && isOld(run, after: 15))
        run.observe(self.report("b", up: 5000, clock: 0), at: start.advanced(by: .seconds(100)))
        #expect(!isOld(run, after: 155) && isOld(run, after: 161))
        // What does not say who it is may always be another.
        run.observe(self.report(nil, up: 5000, clock: 0), at: start.advanced(by: .seconds(300)))
        run.observe(self.report(nil, up: 5000, clock: 0), at: start.advanced(by: .seconds(400)))
        #expect(!isOld(run, after: 455))
    }

    @Test
    func `of who is seen first what its clock is ahead of the others is not believed`() {
        let start = ContinuousClock.now
        func count(_ clocks: [Int]) -> [Bool] {
            let runs = clocks.map { clock -> ServerUptime? in
                var run = ServerUptime()
                run.observe(self.report("a", up: 3700, clock: clock), at: start)
                return run
            }
            return runs.indices.map { ServerUptime.hasBeenUp($0, of: runs, for: .seconds(60), at: start) }
        }
        #expect(count([0, 0, 0]) == [true, true, true])
        #expect(count([0, 3600, 0]) == [true, true, true], "it was up for 100 s at least")
        #expect(count([0, 3650, 0]) == [true, false, true])
        #expect(count([0, -3650, 0]) == [true, true, true], "who is behind loses nothing, nor do the others")
        #expect(count([0, 9999, 0, 0, 9999]) == [true, false, true, true, false])
    }

    @Test
    func `a server under two names is found by the id of its run`() {
        let runs = ["a", nil, "b", "a", nil].map { id -> ServerUptime? in
            var run = ServerUptime()
            run.observe(self.report(id, up: 3700, clock: 0), at: .now)
            return run
        }
        #expect(runs.indices.map { ServerUptime.twin(of: $0, among: runs) } == [nil, nil, nil, 0, nil])
        #expect(ServerUptime.twin(of: 1, among: [runs[0], nil]) == nil)
    }
}
