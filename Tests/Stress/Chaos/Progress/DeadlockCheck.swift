// SPDX-License-Identifier: Apache-2.0

import Holdfast

/// Deadlocks end: a cycle of two requests in two workers has exactly one victim in time.
enum DeadlockCheck: String, ProgressCheck {
    case plain = "a cycle"
    case upgrade = "cycles through an upgrade"
    case besideReaders = "a cycle beside readers"
    case besideWaiters = "a cycle beside 150 waiters"

    /// A request of a cycle, and the locks that its owner holds meanwhile.
    private struct Request: Sendable {
        let held: [Scenario.HeldLock]
        let send: @Sendable () async throws -> Void
    }

    /// The longest time from the request that closes a cycle to the error of the victim.
    private static let limit = Duration.seconds(3)
    private static let openingWorker = 2
    /// The worker of the younger request, which is the usual victim.
    private static let closingWorker = 0
    private static let upgradeCycles = 6
    private static let unrelatedWaiters = 150

    var name: String { self.rawValue }

    func run(in scenario: Scenario) async throws {
        switch self {
        case .plain:
            try await self.lockInOppositeOrders(mode: .exclusive, in: scenario)
        case .upgrade:
            await scenario.inTasks(Self.upgradeCycles) { try await self.upgradeAgainstReader($0, in: scenario) }
        case .besideReaders:
            async let _: Void = self.keepReading(in: scenario)
            try await self.lockInOppositeOrders(mode: .update, in: scenario)
        case .besideWaiters:
            let waiting = SharedCount()
            async let _: Void = self.keepWaiting(in: scenario, counting: waiting)
            try await wait(atMost: Scenario.waitLimit) { waiting.value == Self.unrelatedWaiters }
            // The deadlock checks of the waiters begin meanwhile.
            try await Task.sleep(for: .seconds(1))
            try await self.lockInOppositeOrders(mode: .exclusive, in: scenario)
        }
    }

    // MARK: - The cycles

    private func lockInOppositeOrders(mode: LockMode, in scenario: Scenario) async throws {
        let stock = try await scenario.acquire("stock", mode: mode, in: Self.openingWorker)
        let prices = try await scenario.acquire("prices", mode: mode, in: Self.closingWorker)
        await self.judge(
            opening: self.request("prices", mode: mode, under: stock, in: scenario),
            closing: self.request("stock", mode: mode, under: prices, in: scenario),
            in: scenario
        )
    }

    /// A writer upgrades a catalog while it holds a ledger, which a reader of the catalog wants.
    private func upgradeAgainstReader(_ number: Int, in scenario: Scenario) async throws {
        let catalog = try await scenario.acquire("catalog-\(number)", mode: .update, in: Self.openingWorker)
        let ledger = try await scenario.acquire("ledger-\(number)", in: Self.openingWorker, under: catalog)
        let reading = try await scenario.acquire("catalog-\(number)", mode: .shared, in: Self.closingWorker)
        await self.judge(
            opening: Request(held: [ledger, catalog]) { try await scenario.upgrade(catalog, under: ledger) },
            closing: self.request("ledger-\(number)", mode: .exclusive, under: reading, in: scenario),
            in: scenario
        )
    }

    private func request(_ name: String, mode: LockMode, under held: Scenario.HeldLock, in scenario: Scenario)
        -> Request
    {
        Request(held: [held]) {
            let limit = Scenario.waitLimit
            let lock = try await scenario.acquire(name, mode: mode, in: held.worker, under: held, waitLimit: limit)
            await scenario.release(lock)
        }
    }

    // MARK: - The verdict

    private func judge(opening: Request, closing: Request, in scenario: Scenario) async {
        async let first = self.failure(of: opening, in: scenario)
        try? await Task.sleep(for: .milliseconds(300))
        let closedAt = ContinuousClock.now
        let second = await self.failure(of: closing, in: scenario)
        let failures = await [first, second].compactMap { $0 }

        let victims = failures.filter { $0.error.hasCode(.deadlock) }
        guard victims.count == 1 else {
            let codes = failures.map(\.error.code).joined(separator: " and ")
            return scenario.record("\(victims.count) victims; the errors are \(codes)", against: .deadlocksEnd)
        }
        let delay = victims[0].time - closedAt
        scenario.findings.measure(delay, for: .deadlocksEnd)
        if delay < .zero || delay > Self.limit {
            scenario.record("the victim was told after \(delay.inTenths)", against: .deadlocksEnd)
        }
        for failure in failures where !failure.error.hasCode(.deadlock) {
            scenario.findings.record(failure.error, in: scenario.name)
        }
    }

    /// Sends a request, releases the locks of its owner, and returns how and when the request has failed.
    private func failure(
        of request: Request,
        in scenario: Scenario
    ) async -> (error: CallError, time: ContinuousClock.Instant)? {
        var failure: (error: CallError, time: ContinuousClock.Instant)?
        do {
            try await request.send()
        } catch {
            if let error = error as? CallError { failure = (error, .now) }
        }
        for lock in request.held { await scenario.release(lock) }
        return failure
    }

    // MARK: - The bystanders, which run until their task is cancelled

    /// Reads under both locks of the cycle in both of its workers.
    private func keepReading(in scenario: Scenario) async {
        let readers = [Self.openingWorker, Self.closingWorker].flatMap { worker in
            ["stock", "prices"].map { (lock: $0, worker: worker) }
        }
        await scenario.inTasks(3 * readers.count, interval: .milliseconds(10)) { number in
            let reader = readers[number % readers.count]
            while true {
                await scenario.release(try await scenario.acquire(reader.lock, mode: .shared, in: reader.worker))
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }

    /// Lets tasks hold an order each and wait for a busy account, without a cycle.
    private func keepWaiting(in scenario: Scenario, counting waiting: SharedCount) async {
        await scenario.inTasks(Self.unrelatedWaiters) { number in
            let busy = try await scenario.acquire("account-\(number)", in: Self.openingWorker)
            let order = try await scenario.acquire("order-\(number)", in: Self.closingWorker)
            async let account = scenario.acquire("account-\(number)", in: Self.closingWorker, under: order)
            waiting.increment()
            try? await Task.sleep(for: Scenario.backgroundLimit)
            await scenario.release(busy)
            await scenario.release(try await account)
            await scenario.release(order)
        }
    }
}
