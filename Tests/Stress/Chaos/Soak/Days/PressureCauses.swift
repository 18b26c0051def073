// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import ShopAPI
import Synchronization

/// The programs, operators and clients that cause each ``Pressure``.
struct PressureCauses: Sendable {
    let fleet: Fleet
    let traffic: Traffic
    let database: Administrator
    let network: StoreNetwork
    let hasSessionsInDatabase: Bool

    /// Applies some pressures together, for long enough that the verdict can notice a hang.
    ///
    /// It returns when the pressure ended, which is before the last of its calls does.
    func apply(_ pressures: [Pressure], using random: inout SeededGenerator) async throws -> Double {
        let usual = pressures.contains(.rush) ? Rush.secondsWithTrials : Judge.timeOfHang + Judge.timeToNotice
        let seconds = pressures.isLasting ? Judge.timeOfLastingHang : usual
        return try await withThrowingTaskGroup(of: Double.self) { group in
            for pressure in pressures {
                group.addTask { [seed = random.next()] in try await self.apply(pressure, for: seconds, seed: seed) }
            }
            var end = 0.0
            for try await time in group { end = max(end, time) }
            return end
        }
    }

    private func apply(_ pressure: Pressure, for seconds: Double, seed: UInt64) async throws -> Double {
        switch pressure {
        case .holder, .writer, .transaction, .row:
            return try await self.hang(pressure, seed: seed) { try await Task.sleep(for: .seconds(seconds)) }
        case .table: return try await self.keepTableBusy(for: seconds, seed: seed)
        case .tasks: return try await self.runTasks(at: Self.replica(for: seed), seed: seed)
        case .rush: return try await Rush(fleet: self.fleet, traffic: self.traffic).run(seed: seed)
        case .processor: try await self.takeProcessor(for: seconds)
        case .latency:
            self.network.setLatency(adding: .seconds(Pressure.addedLatency))
            defer { self.network.setLatency(adding: .zero) }
            try await Task.sleep(for: .seconds(seconds))
        }
        return History.now
    }

    private static func replica(for seed: UInt64) -> Int { Int(seed % UInt64(Fleet.size)) }

    /// Lets one of ``Pressure/hangs`` last during some work, and returns when that ended.
    @discardableResult
    func hang(_ pressure: Pressure, seed: UInt64, during work: () async throws -> Void) async throws -> Double {
        let clients = Arrivals(perSecond: 2, seed: seed)
        let replica = Self.replica(for: seed)
        switch pressure {
        case .holder:
            return try await clients.run { _ in
                let request = ShopRequest(method: "POST", path: "/deliveries", mayFail: true)
                await self.fleet.call(request, at: replica, leavingAfter: Judge.timeOfLastingHang + Fleet.patience)
            } during: {
                try await self.database.hold("LOCK delivery", during: work)
            }
        case .writer:
            return try await clients.run { _ in
                let request = ShopRequest(method: "PUT", path: "/carts/\(self.traffic.nextNumber())", mayFail: true)
                await self.fleet.call(request, at: replica)
            } during: {
                try await self.database.hold("LOCK cart", during: work)
            }
        case .transaction:
            try await self.leaveTransactionOpen(during: work)
            return History.now
        case .row: return try await self.lockRowsOfCustomer(clicks: clients, during: work)
        case .table, .tasks, .rush, .processor, .latency: throw Failure("\(pressure) is no hang")
        }
    }

    /// Calls what can have hung, in each replica, and returns whether all calls have succeeded, as they must.
    @discardableResult
    func callWhatHung() async -> Bool {
        var outcomes: [History.Call.Outcome] = []
        for replica in 0..<Fleet.size {
            let number = self.traffic.nextNumber()
            let requests = [
                ShopRequest(method: "POST", path: "/deliveries"),
                ShopRequest(method: "PUT", path: "/carts/\(number)"),
                .payment(number, from: Servers.lockedAccount),
            ]
            for request in requests { outcomes.append(await self.fleet.call(request, at: replica).call.outcome) }
        }
        return outcomes.allSatisfy { $0 == .succeeded }
    }

    /// Lets the next run of the export lose its connection, and ends that backend after some work.
    private func leaveTransactionOpen(during work: () async throws -> Void) async throws {
        let backend = "pg_stat_activity WHERE application_name = '\(Shop.exportJob)'"
        try await self.database.run("INSERT INTO lost_connection DEFAULT VALUES")
        let isOpen = try await wait(atMost: .seconds(120)) {
            try await self.database.number("SELECT count(*) FROM \(backend)") > 0
        }
        guard isOpen else { throw Failure("the service is stuck: \(Shop.exportJob) has not run for two minutes") }
        try await work()
        try await self.database.run("DELETE FROM lost_connection; SELECT pg_terminate_backend(pid) FROM \(backend)")
    }

    /// Locks the account of a customer, and the session if it is a row, while that customer goes on clicking.
    private func lockRowsOfCustomer(clicks: Arrivals, during work: () async throws -> Void) async throws -> Double {
        let user = 1_000_000_000 + self.traffic.nextNumber()
        let save = ShopRequest(method: "PUT", path: "/sessions/\(user)", mayFail: true)
        var rows = ["account WHERE id = \(Servers.lockedAccount)"]
        if self.hasSessionsInDatabase {
            let session = "holdfast.value_records WHERE position('\(user)' IN payload) > 0"
            let exists = try await wait(atMost: .seconds(120)) {
                await self.fleet.call(save, at: 0)
                return try await self.database.number("SELECT count(*) FROM \(session)") > 0
            }
            guard exists else { throw Failure("the session of user \(user) has no row after two minutes") }
            rows.append(session)
        }
        return try await clicks.run { random in
            var payment = ShopRequest.payment(self.traffic.nextNumber(), from: Servers.lockedAccount)
            payment.mayFail = true
            await self.fleet.call(random.chance(0.75) ? save : payment, at: random.number(in: 1...Fleet.size))
        } during: {
            let locks = rows.map { "SELECT 1 FROM \($0) FOR UPDATE" }.joined(separator: "; ")
            try await self.database.hold(locks, during: work)
        }
    }

    /// Commits ten sales a second, while as many clients ask for their number.
    private func keepTableBusy(for seconds: Double, seed: UInt64) async throws -> Double {
        let end = History.now + seconds
        return try await Arrivals(perSecond: 10, seed: seed).run { random in
            await self.fleet.call(ShopRequest(path: "/sales"), at: random.number(in: 1...Fleet.size))
        } during: {
            while History.now < end { try await self.sell(thenWait: .milliseconds(100)) }
        }
    }

    /// Lets a load succeed in each replica; otherwise the verdict counts its failed ones for five minutes.
    func loadSalesInEachReplica() async throws {
        for replica in 0..<Fleet.size {
            try await self.sell(thenWait: .seconds(Judge.delay))
            await self.fleet.call(ShopRequest(path: "/sales"), at: replica)
        }
    }

    private func sell(thenWait pause: Duration) async throws {
        try await self.database.run("INSERT INTO sale DEFAULT VALUES")
        self.fleet.history.withLock { $0.sales.append(History.now) }
        try await Task.sleep(for: pause)
    }

    /// Runs the job in one replica, where requests want to write what its tasks read.
    private func runTasks(at replica: Int, seed: UInt64) async throws -> Double {
        let patience = Shop.Batch.timeLimit + Shop.lease
        return try await Arrivals(perSecond: 0.4, seed: seed).run { _ in
            await self.fleet.call(ShopRequest(method: "PUT", path: "/floor-plan"), at: replica, leavingAfter: patience)
        } during: {
            let request = ShopRequest(method: "POST", path: "/restocking")
            let (call, answer) = await self.fleet.call(request, at: replica, leavingAfter: patience)
            let batch = answer.flatMap { try? JSONDecoder().decode(Shop.Batch.self, from: $0.body) }
            self.fleet.history.withLock { $0.batches.append((call, batch)) }
        }
    }

    /// Runs two endless loops for each core, at the priority of the replicas.
    private func takeProcessor(for seconds: Double) async throws {
        let loops = try (0..<2 * ProcessInfo.processInfo.activeProcessorCount).map { _ in
            try ChildProcess("/usr/bin/env", arguments: ["nice", "sh", "-c", "while :; do :; done"])
        }
        defer { for loop in loops { loop.kill() } }
        try await Task.sleep(for: .seconds(seconds))
    }
}
