// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Holdfast
import HoldfastCommands
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastTestSupport
import HoldfastViews
import Testing

@Suite
struct TopTests {
    private static let size = TerminalSize(columns: 100, lines: 20)

    private func owner(_ pid: Int32, _ label: String? = nil) -> OwnerID {
        OwnerID(
            process: ProcessIdentity(instance: UInt64(pid), host: "vm", pid: pid, started: 1, program: "worker"),
            serial: 1,
            label: label
        )
    }

    /// A lock whose holder and waiters are numbers of processes; a waiter keeps the grants of its process.
    private func lock(_ name: String, heldBy holder: Int32, waiters: [Int32] = [], for seconds: Int = 5) throws
        -> ResourceStatus
    {
        ResourceStatus(
            resource: try Resource(name),
            holders: [
                Holder(
                    reference: "grant \(holder)",
                    owner: self.owner(holder),
                    mode: .exclusive,
                    fencingToken: FencingToken(rawValue: 7),
                    heldFor: .seconds(seconds),
                    remaining: .seconds(20)
                )
            ],
            waiters: waiters.map { waiter in
                Waiter(
                    reference: "\(name) \(waiter)",
                    owner: self.owner(waiter),
                    mode: .exclusive,
                    waitingFor: .seconds(Int(waiter)),
                    holding: ["grant \(waiter)"]
                )
            }
        )
    }

    private func page(of state: TopState, size: TerminalSize = Self.size, isUnicode: Bool = true) -> [String] {
        TopPage(store: "memory", interval: .seconds(1), style: .plain, isUnicode: isUnicode)
            .lines(of: state, size: size)
    }

    private func state(_ resources: [ResourceStatus], list: LockList = .holders) -> TopState {
        var state = TopState(list: list)
        #expect(state.handle(.tick) == [.read])
        #expect(state.handle(.read(resources, at: 1_000_000_000, clock: "12:00:01")).isEmpty)
        return state
    }

    /// Process 1 holds a, for which 2 and 3 wait; 2 holds b, for which 4 waits.
    private func chain() throws -> [ResourceStatus] {
        [try self.lock("b", heldBy: 2, waiters: [4]), try self.lock("a", heldBy: 1, waiters: [2, 3])]
    }

    @Test
    func `a blocker has all requests behind it, also those that wait for a lock of a waiter`() throws {
        let overview = LockOverview(try self.chain())
        #expect((overview.holders, overview.waiters) == (2, 3))
        #expect(overview.oldestWait == .seconds(4))
        let blocker = try #require(overview.blockers.first)
        #expect(overview.blockers.count == 1)
        #expect((blocker.resource, blocker.blocked, blocker.longestWait) == ("a", 3, .seconds(4)))
        #expect(Set(overview.chain(from: "b").map(\.resource)) == ["a", "b"])
        #expect(overview.chain(from: "a").map(\.resource) == ["a"])
    }

    @Test
    func `a semaphore has one row among the blockers, with its oldest holder`() throws {
        var busy = try self.lock("permits", heldBy: 1, waiters: [7, 8], for: 1)
        busy.holders += try (2...5).flatMap { try self.lock("permits", heldBy: $0, for: $0 == 3 ? 9 : 2).holders }
        let overview = LockOverview([busy, try self.lock("stuck", heldBy: 6, waiters: [9])])
        let rows = LockList.blockers.rows(of: overview, by: .waiters, matching: "")
        #expect(rows.map(\.status.resource) == ["permits", "stuck"])
        #expect(rows[0].cells.contains("9.0s"))
        // Alerts and the list of holders have each of them.
        #expect(overview.blockers.count == 6)
        #expect(LockList.holders.rows(of: overview, by: .name, matching: "").count == 6)
    }

    @Test
    func `in a deadlock, each member is a blocker`() throws {
        let overview = LockOverview([
            try self.lock("a", heldBy: 1, waiters: [2]), try self.lock("b", heldBy: 2, waiters: [1]),
            try self.lock("c", heldBy: 3),
        ])
        #expect(overview.deadlocks.count == 1)
        #expect(overview.blockers.map(\.resource) == ["a", "b"])
        #expect(overview.blockers.allSatisfy { $0.isDeadlocked && $0.blocked == 2 })
    }

    @Test
    func `keys are read also when a sequence arrives in parts`() {
        var reader = TerminalKeyReader()
        #expect(
            reader.keys(in: Array("j\u{1B}[A\u{1B}[6~\u{1B}OP\r\u{7F}é".utf8)) == [
                .character("j"), .up, .pageDown, .function(1), .enter, .backspace, .character("é"),
            ]
        )
        #expect(reader.keys(in: [0x1B]).isEmpty)
        #expect(reader.keys(in: Array("[B".utf8)) == [.down])
        #expect(reader.keys(in: [0x1B]).isEmpty)
        #expect(reader.keys(in: []) == [.escape])
        #expect(reader.keys(in: [0xC3]).isEmpty)
        #expect(reader.keys(in: [0xA9]) == [.character("é")])
        #expect(reader.keys(in: Array("\u{1B}[200~x".utf8)) == [.character("x")])
    }

    @Test
    func `the selection stays with its lock while others come and go`() throws {
        var state = self.state([try self.lock("b", heldBy: 1), try self.lock("c", heldBy: 2)])
        _ = state.handle(.key(.down))
        #expect(state.rows[state.selected].status.resource == "c")
        let more = [try self.lock("a", heldBy: 3), try self.lock("b", heldBy: 1), try self.lock("c", heldBy: 2)]
        _ = state.handle(.read(more, at: 3_000_000_000, clock: "12:00:03"))
        #expect(state.rows[state.selected].status.resource == "c")
        _ = state.handle(.read([], at: 4_000_000_000, clock: "12:00:04"))
        #expect(state.selected == 0 && state.rows.isEmpty)
        #expect(self.page(of: state).contains("no holders"))
    }

    @Test
    func `lists, orders and the filter change what is shown`() throws {
        var state = self.state([
            try self.lock("new", heldBy: 1, for: 1), try self.lock("old", heldBy: 2, waiters: [9], for: 90),
        ])
        #expect(state.rows.map(\.status.resource) == ["new", "old"])
        _ = state.handle(.key(.character("s")))
        #expect(state.rows.map(\.status.resource) == ["old", "new"])
        for key in "/N*W" { _ = state.handle(.key(.character(key))) }
        #expect(state.isTyping && state.rows.map(\.status.resource) == ["new"])
        _ = state.handle(.key(.enter))
        #expect(!state.isTyping)
        _ = state.handle(.key(.escape))
        #expect(state.rows.count == 2)
        _ = state.handle(.key(.character("2")))
        #expect(state.list == .waiters && state.rows.count == 1)
        #expect(state.handle(.key(.character("q"))) == [.quit])
    }

    @Test
    func `a slow read delays the next one, and a pause keeps the page`() throws {
        var state = TopState(list: .holders)
        #expect(state.handle(.tick) == [.read])
        #expect(state.handle(.tick).isEmpty)
        _ = state.handle(.failed("no answer"))
        #expect(self.page(of: state).last == "no answer")
        #expect(state.handle(.tick) == [.read])
        _ = state.handle(.key(.character(" ")))
        _ = state.handle(.read([try self.lock("a", heldBy: 1)], at: 1, clock: "12:00:01"))
        #expect(state.rows.isEmpty && state.isPaused && state.problem == nil)
        #expect(state.handle(.tick).isEmpty)
        _ = state.handle(.key(.character(" ")))
        #expect(state.handle(.tick) == [.read])
    }

    @Test
    func `a lock has a page with its changes and the reason`() throws {
        var state = self.state([try self.lock("b", heldBy: 2)])
        _ = state.handle(.read(try self.chain(), at: 3_000_000_000, clock: "12:00:03"))
        _ = state.handle(.key(.end))
        _ = state.handle(.key(.enter))
        let lines = self.page(of: state, size: TerminalSize(columns: 200, lines: 40))
        #expect(lines.contains { $0.contains("'b' is held by worker[2]@vm") && $0.contains("waits for 'a'") })
        #expect(lines.contains { $0.hasPrefix("12:00:03  waiting  worker[4]@vm") })
        #expect(lines[1].hasSuffix("0.5 acquired/s"))
        _ = state.handle(.key(.escape))
        #expect(self.page(of: state).contains { $0.hasPrefix("> b") })
    }

    @Test(arguments: [(1, 1), (10, 3), (40, 8), (200, 60)])
    func `the page fits into every terminal`(_ columns: Int, _ lines: Int) throws {
        let size = TerminalSize(columns: columns, lines: lines)
        var state = self.state(try (0..<100).map { try self.lock("世界 \($0)", heldBy: Int32($0)) })
        for key in [TerminalKey.end, .enter, .escape, .character("?"), .escape, .character("3")] {
            _ = state.handle(.key(key))
            let page = self.page(of: state, size: size)
            #expect(page.count == lines)
            #expect(page.allSatisfy { TerminalText.width(of: $0) <= columns })
        }
    }

    @Test(arguments: LockList.allCases, [true, false])
    func `on 80 columns, rows with long names say who and for how long, and differ`(
        list: LockList,
        isUnicode: Bool
    ) throws {
        let names = [(1, 26), (1, 27), (2, 26), (2, 27)].map { tenant, day in
            "tenants/3f2504e0-4f89-11d3-9a0c-0305e82c330\(tenant)/exports/2026-12-\(day)/customers.parquet"
        }
        let locks = try (names + [String(repeating: "世界🚀", count: 15), "nightly"]).map { name in
            var status = try self.lock(name, heldBy: 1, waiters: [42], for: 42)
            let process = ProcessIdentity(
                instance: 1,
                host: "ip-10-0-12-7.eu-central-1.compute.internal",
                pid: 4_194_303,
                started: 1,
                program: "com.example.billing.ExportWorker"
            )
            let owner = OwnerID(process: process, serial: 1, label: String(repeating: "月次 report ", count: 8) + "end")
            (status.holders[0].owner, status.waiters[0].owner) = (owner, owner)
            return status
        }
        var state = self.state(locks, list: list)
        let size = TerminalSize(columns: 80, lines: 40)
        let page = self.page(of: state, size: size, isUnicode: isUnicode)
        let rows = page[4..<10].map { String($0.dropFirst(2)) }
        #expect(Set(rows).count == 6 && rows.contains { $0.contains("nightly ") }, "\(rows)")
        for row in rows {
            #expect(["com", "ip-", "4194303", "42s"].allSatisfy { row.contains($0) } && row.hasSuffix("nd"), "\(row)")
        }
        #expect(Set(rows.map { TerminalText.width(of: $0) }).count == 1 && TerminalText.width(of: "🚀") == 2)

        _ = state.handle(.key(.character("/")))
        for key in "2/exports/*27" { _ = state.handle(.key(.character(key))) }
        for _ in 0..<2 { _ = state.handle(.key(.enter)) }
        let lock = self.page(of: state, size: size, isUnicode: isUnicode)
        #expect(lock.joined().contains(names[3]) && lock.contains { $0.contains("TOKEN") && $0.contains("LABEL") })
    }

    @Test
    func `a long name of the store leaves room for the time and the pause`() {
        var state = self.state([])
        _ = state.handle(.key(.character(" ")))
        let page = TopPage(
            store: String(repeating: "/var", count: 40),
            interval: .seconds(1),
            style: .plain,
            isUnicode: true
        )
        #expect(page.lines(of: state, size: Self.size)[0].hasSuffix("12:00:01   every 1.0s   PAUSED"))
    }

    @Test
    func `names of other programs cannot control the terminal`() throws {
        var status = try self.lock("a", heldBy: 1)
        status.holders[0].owner = nil
        status.holders[0].note = "\u{1B}[2J\u{202E}evil"
        var state = self.state([status])
        _ = state.handle(.key(.enter))
        for isUnicode in [true, false] {
            let text = self.page(of: state, size: TerminalSize(columns: 300, lines: 40), isUnicode: isUnicode)
                .joined()
            #expect(text.contains(#"\u{1B}[2J"#) && !text.contains("\u{1B}") && !text.contains("\u{202E}"))
        }
    }

    @Test
    func `a time line shows who held a lock when, without an overlap at a hand-over`() throws {
        var history = LockHistory()
        let second: Int64 = 1_000_000_000
        history.add(LockOverview([try self.lock("a", heldBy: 1, for: 5)]), at: 10 * second, clock: "10")
        history.add(LockOverview([try self.lock("a", heldBy: 2, for: 3)]), at: 14 * second, clock: "14")
        // The lease of process 2 had 20 s left, and was not renewed.
        history.add(LockOverview([]), at: 40 * second, clock: "40")
        let spans = history.spans(of: "a")
        #expect(spans.map(\.start) == [35, 29])
        #expect(spans.map(\.end) == [29, 0])
        #expect(spans.map(\.isLost) == [false, true])
    }
}
