// SPDX-License-Identifier: Apache-2.0

import ShopAPI
import Testing

@testable import HoldfastChaos

/// Each test changes a history without violations in one way.
@Suite("The judge of make soak")
struct JudgeTests {
    private static let row = History.RowID(table: .product, id: 7)

    private var history = History.withoutViolations
    private var broken: [String] { self.history.brokenPromises }

    @Test("A history without violations passes, and the manual has each sentence that the judge names")
    func clean() throws {
        #expect(self.broken == [])
        try Manual.verify()
    }

    @Test("A payment is booked once, even if its replica was killed before it could answer")
    mutating func payments() {
        let request = ShopRequest(method: "POST", path: "/payments/1/payment-1", key: "payment-1", account: 1)
        self.call(request, at: 100, outcome: .left)
        self.call(request, at: 105)
        self.history.calls[1].number = 0
        #expect(self.broken == ["paid once", "paid once"], "neither the booking nor its receipt exists")
        self.history.bookings = [History.Booking(key: "payment-1", call: 0, time: 100)]
        self.history.paid = [2: 1]
        #expect(self.broken == ["paid once", "paid once"], "another account has counted it")
        self.history.paid = [1: 1]
        #expect(self.broken == [])
        self.history.calls[1].number = 1
        #expect(self.broken == ["paid once"], "the repeat has got another receipt")
        self.history.bookings.append(History.Booking(key: "payment-1", call: 1, time: 105))
        self.history.paid = [1: 2]
        self.incident(.kill(replica: 0), during: 101.9...102)
        #expect(self.broken == ["paid once"], "no crash excuses a repeat")
    }

    @Test("The outcome of a payment is unknown only after a fault, or after its client has left")
    mutating func unknownOutcome() {
        let request = ShopRequest(method: "POST", path: "/payments/1/payment-1", key: "payment-1", account: 1)
        self.call(request, at: 100, outcome: .unanswered)
        self.call(request, at: 130, outcome: .failed(status: 409, text: "", asksForRetry: false))
        #expect(self.broken == ["available", "available"])
        self.incident(.kill(replica: 0), during: 100...101)
        #expect(self.broken == [])

        let other = ShopRequest(method: "POST", path: "/payments/1/payment-2", key: "payment-2", account: 1)
        self.call(other, at: 180, outcome: .failed(status: 409, text: "", asksForRetry: false))
        #expect(self.broken == ["available"])
        self.call(other, at: 170, outcome: .left)
        #expect(self.broken == [])
    }

    @Test("A short run judges no times, and still finds a repeated payment or job")
    mutating func shortRun() {
        self.history.isTimed = false
        self.history.heartbeats = []
        self.history.results = [:]
        #expect(self.broken == [])
        let request = ShopRequest(method: "POST", path: "/payments/1/payment-1", key: "payment-1", account: 1)
        for id in 0...1 {
            self.call(request, at: Double(100 + id))
            self.history.calls[id].number = id
            self.history.bookings.append(History.Booking(key: "payment-1", call: id, time: Double(100 + id)))
        }
        self.history.paid = [1: 2]
        self.history.repeatedRuns = ["shop/invoices": [11]]
        #expect(self.broken == ["paid once", "no job twice, and one leader"])
    }

    @Test("An answer is whole, is for its user, and has a version that was written before")
    mutating func answers() {
        self.history.changes[Self.row] = [History.Change(version: 5, sent: 200, acknowledged: 200.1)]
        self.read(version: 0, at: 100)
        self.read(version: 5, at: 200)
        #expect(self.broken == [])
        self.read(version: 0, at: 100, lines: ["product/7"])
        self.read(version: 0, at: 100, lines: Array(repeating: "brand/7", count: Shop.linesOfRow))
        self.read(version: 0, at: 100, user: 9)
        self.read(version: 4, at: 200)
        self.read(version: 5, at: 100)
        #expect(self.broken == Array(repeating: "whole, and one's own", count: 5))
    }

    @Test("An old version may be served for 2 s after the commit, or after an outage of the store")
    mutating func staleness() {
        self.history.changes[Self.row] = [History.Change(version: 5, sent: 99, acknowledged: 100)]
        self.read(version: 0, at: 101.5)
        #expect(self.broken == [])
        self.read(version: 0, at: 105)
        self.incident(.source(failing: []), during: 100...104)
        #expect(self.broken == ["fresh"])
        #expect(Judge(self.history).outdatedAnswers().map(\.staleness) == [5, 1.5])
        self.incident(.store(restartsSource: false), during: 100...104)
        #expect(self.broken == [])
        self.history.changes[Self.row]?[0].replica = 0
        #expect(self.broken == ["fresh"], "the replica that has removed the entry has no delay")
    }

    @Test("A row is loaded again after its TTL or its change, but not after the change of another row")
    mutating func loads() {
        let other = History.RowID(table: .product, id: 8)
        let change = History.Change(version: 5, sent: 150, acknowledged: 150.1)
        self.history.loads = [100, 140].map { History.Load(time: $0, rows: [Self.row, other]) }
        #expect(self.broken == [])
        self.history.loads.append(History.Load(time: 151, rows: [Self.row]))
        self.history.changes[other] = [change]
        #expect(self.broken == ["shields the source"])
        self.history.changes[Self.row] = [change]
        #expect(self.broken == [])
        self.history.loads += [151.1, 151.2, 151.3].map { History.Load(time: $0, rows: [Self.row]) }
        #expect(self.broken == ["shields the source"], "a change allows one load for each replica")
        self.incident(.source(failing: [.brand]), during: 150...160)
        #expect(self.broken == ["shields the source"])
        self.incident(.source(failing: [.product]), during: 150...160)
        #expect(self.broken == [])
    }

    @Test("Each reason allows its load, whichever comes first")
    mutating func orderOfReasons() {
        self.history.loads = [100, 120, 120.02].map { History.Load(time: $0, rows: [Self.row]) }
        self.call(ShopRequest(path: "/product/7", rows: [Self.row]), at: 119.99, outcome: .left)
        #expect(self.broken == ["shields the source"])
        self.incident(.start, during: 105...106)
        #expect(self.broken == [])
    }

    @Test("A client that leaves allows one further load, if the query of its own comes within 2 s")
    mutating func cancelledLoads() {
        let request = ShopRequest(path: "/product/7", rows: [Self.row])
        self.history.loads = [100, 100.1].map { History.Load(time: $0, rows: [Self.row]) }
        self.call(request, at: 97.7, outcome: .left)
        #expect(self.broken == ["shields the source"])
        self.call(request, at: 97.9, outcome: .left)
        #expect(self.broken == [])
        self.history.loads.append(History.Load(time: 100.1, rows: [Self.row]))
        #expect(self.broken == ["shields the source"])
    }

    @Test("A removal that fails allows no further load")
    mutating func failedRemoval() {
        self.history.loads = [100, 101].map { History.Load(time: $0, rows: [Self.row]) }
        self.call(ShopRequest(method: "PUT", path: "/product/7/1"), at: 100, outcome: .unanswered)
        #expect(self.broken == ["shields the source", "available"])
    }

    @Test("A call may fail until 5 s after a fault, and never because of a deployment")
    mutating func failures() {
        self.call(ShopRequest(path: "/product/7"), at: 107, outcome: .unanswered)
        self.incident(.start, during: 100...110)
        self.incident(.source(failing: []), during: 90...101)
        #expect(self.broken == ["available"])
        self.incident(.source(failing: []), during: 102...103)
        #expect(self.broken == [])
    }

    @Test("Each time of a job has one result or a reported failure, and no other time has one")
    mutating func jobs() {
        let job = "shop/invoices"
        self.history.results[job]?.removeAll { $0 == 110 }
        #expect(self.broken == ["jobs"])
        self.history.failedRuns[job] = [110]
        #expect(self.broken == [])
        self.history.openTimes[job] = (askedAt: 200, listed: [], unlisted: 0)
        #expect(self.broken == ["jobs"], "holdfast jobs does not say that it is open")
        self.history.openTimes[job]?.listed = [110]
        #expect(self.broken == [])
        self.history.failedRuns = [:]
        self.history.verdicts[112].runsInProgress[job] = 99
        #expect(self.broken == [], "the previous run was still in progress")
        self.history.results[job]? += [121, 122]
        self.history.repeatedRuns[job] = [220]
        #expect(self.broken == ["jobs", "jobs", "jobs"])
        self.incident(.start, during: 219...225)
        #expect(self.broken == ["jobs", "jobs", "jobs"], "a deployment lets the run finish")
        self.incident(.kill(replica: 0), during: 219...225)
        #expect(self.broken == ["jobs", "jobs"], "a crash has interrupted the run")
    }

    @Test("A replica leads at all times, and no former leader writes")
    mutating func leaders() {
        self.history.heartbeats.removeSubrange(100..<112)
        #expect(self.broken == ["jobs"])
        self.incident(.kill(replica: 0), during: 100...102)
        #expect(self.broken == [])
        self.history.heartbeats[200] = History.Heartbeat(token: 2, time: self.history.heartbeats[200].time)
        #expect(self.broken == ["jobs"])
    }

    @Test("Connections keep to the pool, and sizes do not grow with the traffic")
    mutating func bounds() {
        self.incident(.store(restartsSource: false), during: 200...203)
        self.history.connections = [History.Connections(process: "serve", count: 5, time: 201)]
        #expect(self.broken == [])
        self.history.connections = [History.Connections(process: "serve", count: 5, time: 100)]
        self.history.sizes[1] = History.Size(partsOfStore: ["entries": 200_000], replicas: 40_000_000)
        #expect(self.broken == ["bounded", "bounded", "bounded"])
    }

    @Test("The check of the address allows one connection beyond the pool", arguments: [(5, []), (6, ["bounded"])])
    mutating func checkOfAddress(count: Int, broken: [String]) {
        self.history.connections = [History.Connections(process: "serve", count: count, time: 100, includesCheck: true)]
        #expect(self.broken == broken)
    }

    @Test("The store may keep an entry for each key that the service has removed, and no more")
    mutating func removedKeys() {
        self.history.calm.time = 0...100
        for id in 1...400 {
            let removals = (1...2).map { History.Change(version: $0, sent: 50, replica: 0) }
            self.history.changes[History.RowID(table: .price, id: id)] = removals
            self.history.changes[History.RowID(table: .product, id: id)] = [History.Change(version: 1, sent: 50)]
        }
        self.history.sizes[1] = History.Size(partsOfStore: ["entries": 390_000], replicas: 20_000_000)
        #expect(self.broken == [])
        self.history.sizes[1] = History.Size(partsOfStore: ["entries": 400_000], replicas: 20_000_000)
        #expect(self.broken == ["bounded"])
    }

    @Test("The verdict notices within 15 s that more than a twentieth of the calls fail, and recovers")
    mutating func verdicts() {
        self.incident(.source(failing: []), during: 100...104)
        for _ in 0..<19 { self.read(version: 0, at: 101) }
        self.call(ShopRequest(path: "/product/7"), at: 101, outcome: .unanswered)
        #expect(self.broken == [])
        self.call(ShopRequest(path: "/product/7"), at: 101, outcome: .unanswered)
        self.history.warn(at: 117)
        #expect(self.broken == ["honest"])
        self.history.warn(at: 116)
        #expect(self.broken == [])
        self.history.warn(at: 190)
        #expect(self.broken == ["honest"])
    }

    @Test("On an orderly day, no incident excuses a repeated effect, a warning or an alert")
    mutating func orderlyDay() {
        self.incident(.store(restartsSource: false), during: 100...101)
        self.history.repeatedRuns = ["shop/upload": [100]]
        self.history.interruptedRuns = ["shop/upload": [100]]
        self.history.warn(at: 105)
        self.history.alerts = [("calls fail", 150)]
        #expect(self.broken == [])
        self.history.isOrderly = true
        #expect(self.broken == ["undisturbed", "undisturbed", "undisturbed"])
    }

    @Test("Each fault may send two alerts")
    mutating func alertsOfFault() {
        self.incident(.kill(replica: 0), during: 10...12)
        self.incident(.store(restartsSource: false), during: 150...160)
        self.history.alerts = [("the store is down", 180), ("a lock is lost", 190)]
        #expect(self.broken == [])
        self.history.alerts.append(("loads fail", 200))
        #expect(self.broken == ["honest"], "the kill is too long ago")
        self.incident(.kill(replica: 0), during: 170...172)
        #expect(self.broken == [])
    }

    private mutating func call(
        _ request: ShopRequest,
        at time: Double,
        outcome: History.Call.Outcome = .succeeded,
        page: Shop.Page? = nil
    ) {
        let id = self.history.calls.count
        self.history.calls.append(
            History.Call(id: id, request: request, replica: 0, time: time...time + 0.2, outcome: outcome, page: page)
        )
    }

    private mutating func read(version: Int, at time: Double, lines: [String]? = nil, user: Int? = nil) {
        var row = Shop.Row(Self.row.id, of: Self.row.table)
        row.version = version
        row.lines = lines ?? Array(repeating: "product/7", count: Shop.linesOfRow)
        self.call(ShopRequest(path: "/product/7", rows: [Self.row]), at: time, page: Shop.Page(user: user, rows: [row]))
    }

    private mutating func incident(_ kind: History.Incident.Kind, during time: ClosedRange<Double>) {
        self.history.incidents.append(History.Incident(name: "\(kind)", kind: kind, time: time))
    }
}
