// SPDX-License-Identifier: Apache-2.0

import ShopAPI
import Testing

@testable import HoldfastChaos

/// Each test changes a day without violations in one way: a calm from 30 s to 60 s, and an episode from 100 s to 120 s.
@Suite("The judge of the day of pressure")
struct PressureTests {
    private static let login = ShopRequest(method: "POST", path: "/sessions/7")
    private static let timeout = History.Call.Outcome.failed(status: 503, text: "", asksForRetry: true)

    private var history = History.withoutViolations
    private var broken: [String] { self.history.brokenPromises }

    /// Two logins a second take 0.1 s, a statement and five pages each.
    init() {
        self.history.calm = History.Period(time: 30...60, statements: 60, pages: 300)
        for time in stride(from: 0.25, to: 300, by: 0.5) { self.call(Self.login, at: time) }
        for job in (0..<Fleet.size).map(Shop.job(ofReplica:)) + [Shop.exportJob] {
            for time in stride(from: 0, to: 300, by: Shop.intervalOfBackOffice) {
                self.history.commits[job, default: [:]][time] = time + 0.1
            }
        }
        self.apply([.row])
    }

    @Test("A rush must leave 70 % of the best rate, and only it or a slowdown excuses a refusal")
    mutating func rush() {
        self.history.refusals = [110]
        #expect(self.broken == ["available"])
        self.apply([.rush])
        self.history.rushes = [History.Rush(time: 100...120, bestRate: 2.8)]
        #expect(self.broken == [])
        self.history.rushes = [History.Rush(time: 100...120, bestRate: 2.9)]
        #expect(self.broken == ["keeps working"])
    }

    @Test("Pressure excuses only the failure of a call that needs what hangs")
    mutating func failures() {
        self.apply([.row, .rush])
        self.call(ShopRequest(path: "/sessions/8", mayFail: true), at: 110, outcome: .unanswered)
        #expect(self.broken == [])
        self.call(Self.login, at: 110, outcome: .unanswered)
        #expect(self.broken == ["available"])
    }

    @Test("A read of a busy table takes at most four queries, and has the sales of 2 s before")
    mutating func busyTable() {
        let request = ShopRequest(path: "/sales")
        self.history.sales = [100, 105]
        self.call(request, at: 106.9, taking: 1.9, number: 1)
        #expect(self.broken == [])
        self.call(request, at: 107.1, taking: 2.1, number: 1)
        #expect(self.broken == ["fresh", "keeps working"])
        self.apply([.table, .processor])
        #expect(self.broken == ["fresh"])
    }

    @Test("A slow store delays a change by its round trips", arguments: [(false, 2.8), (true, 11.6)])
    mutating func slowChange(isOnPostgres: Bool, delay: Double) {
        self.history.isOnPostgres = isOnPostgres
        self.apply([.table, .latency])
        self.history.sales = [100, 105]
        self.call(ShopRequest(path: "/sales"), at: 105 + delay - 0.1, number: 1)
        #expect(self.broken == [])
        self.call(ShopRequest(path: "/sales"), at: 105 + delay + 0.1, number: 1)
        #expect(self.broken == ["fresh"])
    }

    @Test("A slow store excuses the timeout of a read only if its round trips take that long")
    mutating func slowRead() {
        self.apply([.latency])
        self.call(ShopRequest(path: "/pages/1"), at: 101, taking: 4, outcome: Self.timeout)
        self.call(ShopRequest(path: "/pages/1"), at: 104, taking: 1, outcome: Self.timeout)
        #expect(self.broken == [])
        self.call(ShopRequest(path: "/stock/1"), at: 107, taking: 4, outcome: Self.timeout)
        #expect(self.broken == ["available"])
        self.history.isOnPostgres = true
        #expect(self.broken == [])
        self.call(ShopRequest(path: "/pages/2"), at: 113, taking: 3, outcome: Self.timeout)
        #expect(self.broken == ["available"], "no load has reached its timeout")
    }

    @Test("Only a slow store excuses the timeout of a read of a busy table")
    mutating func slowBusyTable() {
        self.apply([.table, .rush])
        self.call(ShopRequest(path: "/sales"), at: 101, taking: 4, outcome: Self.timeout)
        #expect(self.broken.contains("available"))
        self.apply([.table, .latency])
        #expect(self.broken == [])
    }

    @Test("A slow store excuses no failed login, and nothing if over a fifth of the calls fail")
    mutating func manyTimeouts() {
        self.history.isOnPostgres = true
        self.apply([.latency])
        self.call(Self.login, at: 101, taking: 4, outcome: Self.timeout)
        for _ in 0..<9 { self.call(ShopRequest(path: "/pages/1"), at: 101, taking: 4, outcome: Self.timeout) }
        #expect(self.broken.count { $0 == "available" } == 1)
        self.call(ShopRequest(path: "/pages/1"), at: 101, taking: 4, outcome: Self.timeout)
        #expect(self.broken.count { $0 == "available" } == 11)
    }

    @Test("On a slow Redis, an account is busy for too long only if three payments want it")
    mutating func slowAccount() {
        self.apply([.latency])
        self.call(.payment(1, from: 1), at: 101, taking: 3, outcome: Self.timeout)
        self.call(.payment(2, from: 1), at: 101, taking: 1, outcome: .left)
        #expect(self.broken == ["available"])
        self.call(.payment(3, from: 1), at: 101, taking: 1, outcome: .left)
        #expect(self.broken == [])
    }

    @Test("A slow store excuses one further load after the refresh of a stale row")
    mutating func slowRefresh() {
        func loads(at times: Double...) -> [History.Load] {
            times.map { History.Load(time: $0, rows: [History.RowID(table: .stock, id: 1)]) }
        }
        self.history.loads = loads(at: 65, 108, 110)
        #expect(self.broken == ["shields the source"], "the store is not slow")
        self.apply([.latency])
        #expect(self.broken == ["shields the source"], "on Redis, the round trips fit into the timeout")
        self.history.isOnPostgres = true
        #expect(self.broken == [])
        self.history.loads = loads(at: 65, 108, 110, 112)
        #expect(self.broken == ["shields the source"], "a refresh excuses one load")
        self.history.loads = loads(at: 40, 108, 110)
        #expect(self.broken == ["shields the source"], "a client has waited for that load")
    }

    @Test("A slow store excuses one further load after a late change, and after a gap that a replica has logged")
    mutating func slowFeed() {
        let row = History.RowID(table: .review, id: 1)
        self.history.isOnPostgres = true
        self.history.loads = [108, 110].map { History.Load(time: $0, rows: [row]) }
        self.history.gapsOfFeed = [109]
        #expect(self.broken == ["shields the source"], "the store is not slow")
        self.apply([.latency])
        #expect(self.broken == [])
        self.history.gapsOfFeed = []
        #expect(self.broken == ["shields the source"])
        self.history.changes[row] = [History.Change(version: 1, sent: 102, acknowledged: 102.1)]
        #expect(self.broken == [])
        self.apply([.row])
        #expect(self.broken == ["shields the source"], "the change has arrived by 104.1 s")
    }

    @Test("On a slow store, an attempt that its client has left turns away the next one")
    mutating func slowRepeat() {
        self.apply([.latency])
        self.call(.payment(1, from: 1), at: 102, taking: 0.3, outcome: Self.timeout)
        #expect(self.broken == ["available"])
        self.call(.payment(1, from: 1), at: 101, outcome: .left)
        #expect(self.broken == [])
        self.apply([.row])
        #expect(self.broken == ["available"])
    }

    @Test("All tasks of a job finish; a slowdown excuses those that are late, and none that fail")
    mutating func tasks() {
        var batch = Shop.Batch()
        batch.finished = Shop.Batch.tasks
        self.history.batches = [(self.call(ShopRequest(path: "/restocking"), at: 100, taking: 20), batch)]
        #expect(self.broken == [])
        self.history.batches[0].outcome?.finished -= 1
        #expect(self.broken == ["keeps working"])
        self.apply([.tasks, .processor])
        #expect(self.broken == [])
        self.history.batches[0].outcome?.errors = ["storeUnavailable": 1]
        #expect(self.broken == ["keeps working"])
        self.history.batches[0].outcome = Shop.Batch()
        #expect(self.broken == ["keeps working"], "no task has finished")
        self.history.batches[0].outcome = nil
        #expect(self.broken == ["keeps working"])
    }

    @Test("Readers do not keep overtaking a writer")
    mutating func writers() {
        self.call(ShopRequest(path: "/floor-plan"), at: 105, number: 16)
        #expect(self.broken == [])
        self.call(ShopRequest(path: "/floor-plan"), at: 110, number: 17)
        #expect(self.broken == ["keeps working"])
    }

    @Test("Waits and rates have 10 s to recover")
    mutating func recovery() {
        for _ in 0..<3 { self.call(Self.login, at: 129, taking: 0.4) }
        #expect(self.broken == [])
        for _ in 0..<3 { self.call(Self.login, at: 131, taking: 0.4) }
        #expect(self.broken == ["recovers"])
        self.history.calls.removeAll { (130...132).contains($0.time.lowerBound) }
        #expect(self.broken == ["recovers"], "6 of 10 answers are left")
        self.history.commits[Shop.exportJob]?[132] = nil
        #expect(self.broken == ["recovers", "recovers"])
    }

    @Test("Only the job whose transaction is open may lose its lock, and a logged failure is a missed time")
    mutating func locks() {
        self.history.lostLocks = [History.LostLock(resource: Shop.exportJob, reason: "expired", time: 110)]
        #expect(self.broken == ["keeps its locks"])
        self.apply([.transaction])
        #expect(self.broken == [])
        self.history.lostLocks.append(History.LostLock(resource: "shop/indexer", reason: "expired", time: 110))
        self.history.results["shop/invoices"]?.removeAll { $0 == 110 }
        self.history.failedRuns["shop/invoices"] = [110]
        #expect(self.broken == ["keeps its locks", "keeps its locks"])
    }

    @Test("A hang delays no other kind of call and no other job")
    mutating func containment() {
        for _ in 0..<20 { self.call(ShopRequest(path: "/sessions/8", mayFail: true), at: 110, taking: 2) }
        for _ in 0..<10 { self.call(Self.login, at: 110, taking: 0.4) }
        self.history.commits[Shop.job(ofReplica: 1)]?[111] = 112.9
        #expect(self.broken == [])
        self.call(Self.login, at: 110, taking: 1, outcome: .left)
        self.history.commits[Shop.job(ofReplica: 1)]?[111] = 113.1
        self.history.commits[Shop.job(ofReplica: 2)]?[102] = nil
        #expect(self.broken == ["contained", "contained", "contained"])
        self.apply([.row, .latency])
        #expect(self.broken == [])
    }

    @Test("The store has at most twice the work for a request, and a refusal is no request")
    mutating func work() {
        self.apply([.rush], pages: 400)
        #expect(self.broken == [])
        self.apply([.rush], pages: 401)
        self.history.refusals = [110]
        #expect(self.broken == ["proportionate"])
        self.apply([.rush, .row], statements: 80, pages: 401)
        #expect(self.broken == [], "an open transaction keeps old versions of rows")
        self.apply([.rush, .row], statements: 81)
        #expect(self.broken == ["proportionate"])
    }

    @Test("The verdict notices within 15 s that three calls have hung for 5 s")
    mutating func hangs() {
        let request = ShopRequest(path: "/deliveries", mayFail: true)
        for _ in 0..<2 { self.call(request, at: 100, taking: 20) }
        #expect(self.broken == [])
        self.call(request, at: 101, taking: 19)
        self.history.warn(at: 122)
        self.history.verdicts[110] = History.Verdict(time: 110, status: "missing")
        #expect(self.broken == ["seen"])
        self.history.warn(at: 121)
        #expect(self.broken == [])
    }

    @Test("A single failed call may show in the verdict, and sends no alert")
    mutating func alerts() {
        self.history.warn(at: 45)
        #expect(self.broken == ["honest"])
        self.call(ShopRequest(path: "/sales", mayFail: true), at: 5, outcome: .unanswered)
        self.history.alerts = [("calls hang", 110)]
        #expect(self.broken == [])
        self.history.alerts = [("calls fail", 50)]
        #expect(self.broken == ["honest"])
    }

    @Test mutating func `a hang that lasts must send an alert`() {
        let period = History.Period(time: 100...190, statements: 0, pages: 0)
        self.history.episodes = [History.Episode(pressures: [.writer], period: period, end: 190)]
        #expect(self.broken.contains("seen"))
        self.history.alerts = [("calls hang", 170)]
        #expect(!self.broken.contains("seen"))
    }

    private mutating func apply(_ pressures: [Pressure], statements: Int = 40, pages: Int = 200) {
        let period = History.Period(time: 100...120, statements: statements, pages: pages)
        self.history.episodes = [History.Episode(pressures: pressures, period: period, end: 120)]
    }

    @discardableResult
    private mutating func call(
        _ request: ShopRequest,
        at start: Double,
        taking seconds: Double = 0.1,
        outcome: History.Call.Outcome = .succeeded,
        number: Int? = nil
    ) -> History.Call {
        let id = self.history.calls.count
        var call = History.Call(id: id, request: request, replica: 0, time: start...start + seconds, outcome: outcome)
        call.number = number
        self.history.calls.append(call)
        return call
    }
}
