// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import ShopAPI
import Synchronization

/// The clients of the service, and the programs that change its rows.
final class Traffic: Sendable {
    /// How hard the clients are on the service.
    struct Mix {
        /// The visitors at a time; the next one comes when one goes.
        var visitors = 16
        var newVisitorsPerSecond = 0.0
        /// The mean time between two payments or messages.
        var bookingInterval = Duration.milliseconds(60)
        var editors = 2
        /// The clients of each burst.
        var burstSize = 32

        /// Returns a part of this traffic.
        func divided(by divisor: Int) -> Mix {
            func part(of count: Int) -> Int { (count + divisor - 1) / divisor }
            return Mix(
                visitors: part(of: self.visitors),
                newVisitorsPerSecond: self.newVisitorsPerSecond / Double(divisor),
                bookingInterval: self.bookingInterval * divisor,
                editors: part(of: self.editors),
                burstSize: part(of: self.burstSize)
            )
        }
    }

    private typealias RowID = History.RowID

    private let fleet: Fleet
    private let database: Administrator
    /// Whether the store has `once`, which the consumer of messages needs.
    private let sendsMessages: Bool
    private let lastNumber = Atomic(0)

    init(to fleet: Fleet, database: Administrator, sendsMessages: Bool) {
        self.sendsMessages = sendsMessages
        self.fleet = fleet
        self.database = database
    }

    /// Runs all clients during some work.
    func run(_ mix: Mix, seed: UInt64, during work: () async throws -> Void) async throws {
        var seeds = SeededGenerator(seed: seed)
        try await withThrowingDiscardingTaskGroup { group in
            func start(_ count: Int, _ client: @escaping Arrivals.Client) {
                for _ in 0..<count {
                    group.addTask { [generator = seeds.fork()] in
                        var generator = generator
                        // Clients throw only when they are cancelled.
                        while !Task.isCancelled { try? await client(&generator) }
                    }
                }
            }
            start(mix.visitors, self.visit)
            start(mix.newVisitorsPerSecond > 0 ? 1 : 0) { random in
                await Arrivals(perSecond: mix.newVisitorsPerSecond, seed: random.next()).run(self.visit)
            }
            start(mix.burstSize > 0 ? 1 : 0) { try await self.burst(of: mix.burstSize, &$0) }
            start(1) { try await self.submitPaymentsAndMessages(of: mix, &$0) }
            start(mix.editors, self.edit)
            start(1) { try await self.changeOtherRows(3, every: .milliseconds(200), &$0) }
            try await work()
            group.cancelAll()
        }
    }

    /// Returns a number that no other key or version has.
    func nextNumber() -> Int { self.lastNumber.add(1, ordering: .relaxed).newValue }

    // MARK: - Reads

    /// A visitor looks at some pages; one in three logs in, and one in five reloads what does not come at once.
    @Sendable private func visit(_ random: inout SeededGenerator) async throws {
        let (replica, user) = (random.number(in: 1...Fleet.size), random.number(in: 1...1000))
        let (end, isImpatient) = (History.now + Shop.retention / 2, random.chance(0.2))
        var login: (user: Int, session: String)?
        if random.chance(0.3) {
            let (call, answer) = await self.fleet.call(
                ShopRequest(method: "POST", path: "/sessions/\(user)"),
                at: replica
            )
            if call.outcome == .succeeded, let answer { login = (user, answer.text) }
        }
        for _ in 0..<20 where History.now < end {
            try await Task.sleep(for: random.duration(in: .milliseconds(20) ... .milliseconds(180)))
            var request = self.read(around: random.popularRow(), &random)
            request.login = request.path.hasPrefix("/pages") ? login : nil
            var outcome = History.Call.Outcome.left
            for _ in 0..<(isImpatient ? 3 : 0) where outcome == .left {
                outcome = await self.fleet.call(request, at: replica, leavingAfter: random.shortPatience()).call.outcome
            }
            if outcome == .left { outcome = await self.fleet.call(request, at: replica).call.outcome }
            guard case .failed(_, _, asksForRetry: true) = outcome else { continue }
            try await Task.sleep(for: .seconds(1))
            await self.fleet.call(request, at: replica)
        }
    }

    /// A crowd reads the whole catalogue without a pause, as after a newsletter.
    private func burst(of clients: Int, _ random: inout SeededGenerator) async throws {
        try await Task.sleep(for: random.duration(in: .seconds(2) ... .seconds(4)))
        await self.crowd(of: clients, until: History.now + 2, using: &random) { $0.number(in: 1...Servers.readRows) }
        try await Task.sleep(for: .seconds(10))
    }

    /// Runs clients that send their next read as soon as they have an answer.
    func crowd(
        of clients: Int,
        until end: Double,
        leavingAfter patience: Double = Fleet.patience,
        using random: inout SeededGenerator,
        reading row: @escaping @Sendable (inout SeededGenerator) -> Int
    ) async {
        await withDiscardingTaskGroup { group in
            for replica in 0..<clients {
                group.addTask { [generator = random.fork()] in
                    var random = generator
                    while History.now < end, !Task.isCancelled {
                        let request = self.read(around: row(&random), &random)
                        let call = await self.fleet.call(request, at: replica, leavingAfter: patience).call
                        // A refusal of the load balancer takes no time, and must not make this a busy loop.
                        if call.time.length == 0 { try? await Task.sleep(for: .milliseconds(100)) }
                    }
                }
            }
        }
    }

    /// Returns a request for a page, a list or one row.
    func read(around id: Int, _ random: inout SeededGenerator) -> ShopRequest {
        if random.chance(0.3) {
            return ShopRequest(path: "/pages/\(id)", rows: Shop.tablesOfPage.map { RowID(table: $0, id: id) })
        }
        let table = Shop.Table.allCases.pick(1, by: random.number(in: 0...999))[0]
        let isList = table != .report && random.chance(0.2)
        return Self.read(isList ? Array(max(1, id - 7)...max(8, id)) : [id], of: table)
    }

    private static func read(_ ids: [Int], of table: Shop.Table) -> ShopRequest {
        ShopRequest(
            path: "/\(table)/\(ids.map(String.init).joined(separator: ","))",
            rows: ids.map { RowID(table: table, id: $0) }
        )
    }

    // MARK: - Payments and messages

    /// They arrive at their own pace, however slow the service is.
    private func submitPaymentsAndMessages(of mix: Mix, _ random: inout SeededGenerator) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            while true {
                try await Task.sleep(for: random.duration(in: .zero...mix.bookingInterval * 2))
                let number = self.nextNumber()
                let account = random.number(in: 1...Servers.accounts)
                let isPayment = random.chance(0.8)
                guard isPayment || self.sendsMessages else { continue }
                let request: ShopRequest = isPayment ? .payment(number, from: account) : .message(number)
                group.addTask { [generator = random.fork()] in
                    var random = generator
                    try await self.submit(request, &random)
                }
            }
        }
    }

    /// Repeats a request when the answer says so, when none came, and sometimes after a success, as a queue does.
    private func submit(_ request: ShopRequest, _ random: inout SeededGenerator) async throws {
        let end = History.now + Shop.retention - 2 * Fleet.patience
        while History.now < end {
            let patience = random.chance(0.1) ? random.shortPatience() : random.chance(0.3) ? 1 : Fleet.patience
            switch await self.fleet.call(request, at: random.number(in: 1...Fleet.size), leavingAfter: patience).call
                .outcome
            {
            case .failed(_, _, asksForRetry: false): return
            case .succeeded where random.chance(0.9): return
            case .failed: try await Task.sleep(for: .seconds(1))
            case .succeeded, .left, .unanswered:
                try await Task.sleep(for: random.duration(in: .seconds(0.5) ... .seconds(10)))
            }
        }
    }

    // MARK: - Changes

    /// An editor looks at a popular row, changes it, and reloads it until each replica shows the change.
    private func edit(_ random: inout SeededGenerator) async throws {
        try await Task.sleep(for: random.duration(in: .milliseconds(200) ... .milliseconds(800)))
        let table = random.chance(0.4) ? .price : Shop.Table.allCases.pick(1, by: random.number(in: 0...999))[0]
        let row = RowID(table: table, id: random.popularRow())
        let request = Self.read([row.id], of: table)
        for replica in 0..<Fleet.size { await self.fleet.call(request, at: replica) }
        let version = try await self.change(row, at: random.number(in: 1...Fleet.size))
        let end = History.now + 30
        for replica in 0..<Fleet.size {
            while let seen = await self.fleet.call(request, at: replica).call.page?.rows.first, seen.version < version,
                History.now < end
            {
                try await Task.sleep(for: .milliseconds(50))
            }
        }
    }

    /// Gives a row a new version, in the database or through the service, and repeats that until it is acknowledged.
    private func change(_ row: RowID, at replica: Int) async throws -> Int {
        var change = History.Change(version: self.nextNumber(), sent: History.now)
        defer { self.fleet.history.withLock { $0.changes[row, default: []].append(change) } }
        while true {
            if row.table.isWatched {
                let update =
                    "UPDATE \(row.table) SET version = greatest(version, \(change.version)) WHERE id = \(row.id)"
                if (try? await self.database.run(update)) != nil { break }
            } else {
                let call = await self.fleet.call(
                    ShopRequest(method: "PUT", path: "/\(row)/\(change.version)"),
                    at: replica
                ).call
                change.replica = call.replica
                if call.outcome == .succeeded { break }
            }
            try await Task.sleep(for: .seconds(1))
        }
        change.acknowledged = History.now
        return change.version
    }

    /// Another program changes 100 rows a second.
    func importRows(for seconds: Int, seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        for _ in 0..<10 * seconds { try await self.changeOtherRows(10, every: .milliseconds(100), &random) }
    }

    /// Changes rows that no client reads.
    private func changeOtherRows(_ count: Int, every pause: Duration, _ random: inout SeededGenerator) async throws {
        try await Task.sleep(for: pause)
        let table = Shop.Table.allCases.filter(\.isWatched).pick(1, by: random.number(in: 0...999))[0]
        let ids = (0..<count).map { _ in "\(random.number(in: Servers.readRows + 1...Servers.rows))" }
        // A fault may refuse it.
        _ = try? await self.database.run(
            "UPDATE \(table) SET version = version + 1 WHERE id IN (\(ids.joined(separator: ",")))"
        )
    }
}

extension SeededGenerator {
    mutating func number(in range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &self) }

    /// Returns an id whose chance is inverse to its value, as by Zipf's law.
    mutating func popularRow() -> Int { Int(self.logarithmic(in: 1...Double(Servers.readRows))) }

    /// Returns the seconds after which an impatient client leaves.
    fileprivate mutating func shortPatience() -> Double { self.logarithmic(in: 0.002...0.2) }

    private mutating func logarithmic(in range: ClosedRange<Double>) -> Double {
        range.lowerBound * pow(range.upperBound / range.lowerBound, Double.random(in: 0..<1, using: &self))
    }
}
