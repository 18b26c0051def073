// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// The decisions of the guard: which signals it forwards, and which processes belong to the command.
@Suite
struct JobTests {
    private static let millisecond: Int64 = 1_000_000

    /// The result for signals that holdfast and the witness receive at these times, in milliseconds.
    private func passed(_ received: [(Int32, Int64)], witnessed: [(Int32, Int64)] = []) -> [Int32] {
        var passing = hf_passing()
        var times = [Int64](repeating: 0, count: Int(HF_SIGNAL_COUNT))
        var passed: [Int32] = []
        for now in Int64(1)...400 {
            for (number, time) in witnessed where time == now { times[Int(number)] = now * Self.millisecond }
            for (number, time) in received where time == now {
                hf_passing_received(&passing, number, now * Self.millisecond)
            }
            while true {
                let verdict = hf_passing_take(&passing, now * Self.millisecond, times)
                guard verdict.number != 0 else { break }
                if verdict.reached == 0 { passed.append(verdict.number) }
            }
        }
        #expect(hf_passing_next(&passing) == .max)
        return passed
    }

    @Test
    func `a signal for holdfast alone is forwarded once`() {
        #expect(self.passed([(SIGTERM, 10)]) == [SIGTERM])
        #expect(self.passed([(SIGTERM, 10), (SIGTERM, 11)]) == [SIGTERM])
        #expect(self.passed([(SIGTERM, 10), (SIGTERM, 200)]) == [SIGTERM, SIGTERM])
        #expect(self.passed([(SIGTERM, 10), (SIGUSR1, 12)]) == [SIGTERM, SIGUSR1])
    }

    @Test(arguments: [5, 10, 30] as [Int64])
    func `a signal that the command received as well is not forwarded, whichever process received it first`(
        witnessed: Int64
    ) {
        #expect(self.passed([(SIGINT, 10)], witnessed: [(SIGINT, witnessed)]).isEmpty)
        // `timeout` signals holdfast and then its group, which contains holdfast.
        #expect(self.passed([(SIGINT, 10), (SIGINT, 12)], witnessed: [(SIGINT, witnessed)]).isEmpty)
        #expect(self.passed([(SIGINT, 10)], witnessed: [(SIGTERM, witnessed)]) == [SIGINT])
    }

    @Test
    func `a signal that the command received earlier does not prevent a later one`() {
        #expect(self.passed([(SIGHUP, 10), (SIGHUP, 200)], witnessed: [(SIGHUP, 10)]) == [SIGHUP])
    }

    @Test
    func `signals are forwarded in their order, also by a delayed guard`() {
        var passing = hf_passing()
        let witnessed = [Int64](repeating: 0, count: Int(HF_SIGNAL_COUNT))
        for (time, number) in [SIGTERM, SIGUSR1, SIGHUP].enumerated() {
            hf_passing_received(&passing, number, Int64(time + 1))
        }
        let passed = (0..<4).map { _ in hf_passing_take(&passing, 1_000_000_000, witnessed).number }
        #expect(passed == [SIGTERM, SIGUSR1, SIGHUP, 0])
    }

    @Test
    func `all signal numbers stay within the table`() {
        var passing = hf_passing()
        for number in [-1, 0, 65, Int32.max] { hf_passing_received(&passing, number, 1) }
        #expect(hf_passing_next(&passing) == .max)
    }

    /// The processes with ids below 100, a guard in session 1, and the command 200; a minus marks daemons.
    private func below(_ table: [(pid: Int32, parent: Int32, session: Int32)]) -> [Int32] {
        var table = table.map {
            hf_process(pid: $0.pid, parent: $0.parent, group: 1, session: $0.session, is_daemon: 0)
        }
        let count = hf_select_below(&table, Int32(table.count), 100, 1, 200)
        return table.prefix(Int(count)).map { $0.is_daemon == 0 ? $0.pid : -$0.pid }.sorted()
    }

    @Test
    func `the processes of the command are found by their parents, in any order`() {
        #expect(self.below([(1, 0, 1), (100, 1, 1), (200, 100, 1), (201, 200, 1), (300, 1, 1)]) == [200, 201])
        // Process ids begin again after the end of their range.
        #expect(self.below([(3, 2, 1), (2, 200, 1), (200, 100, 1)]) == [2, 3, 200])
        #expect(self.below([]).isEmpty)
    }

    @Test
    func `a daemon has left its parent and the session, and its children belong to it`() {
        #expect(self.below([(200, 100, 1), (201, 100, 201), (202, 201, 201)]) == [-202, -201, 200])
        // An orphan of the session is not a daemon, nor is a process that `su` or `setsid --wait` runs in the
        // foreground.
        #expect(self.below([(200, 100, 1), (201, 100, 1), (202, 200, 202)]) == [200, 201, 202])
        // On a terminal, the command itself can create its own session.
        #expect(self.below([(200, 100, 200), (201, 200, 200)]) == [200, 201])
    }
}
