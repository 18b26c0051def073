// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import HoldfastZooKeeper
import PostgresTestSupport
import Testing

/// The lists of the page, of `top` and of `ls` are made of the same survey; here they are compared with what happened.
@Suite("Lists of holders and waiters", .timeLimit(.minutes(15)))
struct LedgerTests {
    private static let operations = 1000

    /// Who holds and who waits, as the test has arranged it.
    private struct Ledger: Equatable {
        /// For each lock the holder, and then the waiters in their order.
        var queues: [String: [String]] = [:]

        func place(of client: String) -> (lock: String, index: Int)? {
            for (lock, queue) in self.queues {
                if let index = queue.firstIndex(of: client) { return (lock, index) }
            }
            return nil
        }

        /// Reads the lists that people see.
        static func shown(by overview: LockOverview) -> Ledger {
            var ledger = Ledger()
            for list in [LockList.holders, .waiters] {
                for row in list.rows(of: overview, by: .name, matching: "") {
                    // The label is the last column of each list.
                    ledger.queues[row.status.resource.name, default: []].append(row.cells.last ?? "")
                }
            }
            return ledger
        }
    }

    /// Lets clients take, wait for and give back locks at random, and compares after each step.
    private static func check(_ prefix: String, makeStore: () throws -> any LockStore) async throws {
        let clients = (0..<8).map { "client \($0)" }
        let locks = (0..<3).map { "\(prefix)ledger \($0)" }
        var services: [String: LockService] = [:]
        // On a busy machine a client could miss its turn, and the test would then wait for it for ever.
        var configuration = LockServiceConfiguration()
        configuration.claimTimeout = .seconds(300)
        for client in clients {
            services[client] = try LockService(store: try makeStore(), configuration: configuration)
        }
        let observer = try LockService(store: try makeStore())
        try await withThrowingTaskGroup(of: Void.self) { group in
            for service in Array(services.values) + [observer] { group.addTask { try await service.run() } }
            var (ledger, requests): (Ledger, [String: Task<Lease, any Error>]) = (Ledger(), [:])
            var generator = SeededGenerator(seed: 23)
            for step in 0..<Self.operations {
                guard let client = clients.randomElement(using: &generator), let service = services[client],
                    let lock = locks.randomElement(using: &generator)
                else { return }
                if let place = ledger.place(of: client) {
                    let request = requests.removeValue(forKey: client)
                    if place.index == 0 {
                        _ = await (try request?.value)?.release()
                    } else {
                        request?.cancel()
                        _ = await request?.result
                    }
                    ledger.queues[place.lock]?.remove(at: place.index)
                    if ledger.queues[place.lock] == [] { ledger.queues[place.lock] = nil }
                } else {
                    requests[client] = Task {
                        try await service.acquire(Resource(lock), lease: .seconds(600), label: client)
                    }
                    ledger.queues[lock, default: []].append(client)
                }
                var shown = Ledger()
                try await eventually("step \(step): \(shown) instead of \(ledger)") {
                    let pattern = ResourcePattern("\(prefix)*")
                    shown = .shown(
                        by: LockOverview(try await observer.survey(pattern).reduce(into: []) { $0.append($1) })
                    )
                    return shown == ledger
                }
                guard shown == ledger else { break }
            }
            group.cancelAll()
            for request in requests.values { request.cancel() }
        }
    }

    @Test
    func memory() async throws {
        let store = MemoryStore()
        try await Self.check("") { store }
    }

    @Test("SQLite")
    func sqlite() async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-ledger-")
        defer { TemporaryDirectory.remove(directory) }
        try await Self.check("") { SQLiteLockStore(path: "\(directory)/locks.db") }
    }

    @Test("Redis")
    func redis() async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s"
        try await Self.check(SharedServers.uniqueName() + " ") { try RedisLockStore(url: url) }
    }

    @Test("PostgreSQL")
    func postgres() async throws {
        let url = try await PostgresRoute.direct.url()
        try await Self.check("") { try PostgresLockStore(url: url) }
    }

    @Test("ZooKeeper")
    func zookeeper() async throws {
        let settings = "?session=60s&tick=200ms&timeout=60s&sharing=no"
        let url = try await SharedServers.zooKeeper.value.url + "/\(SharedServers.uniqueName())\(settings)"
        try await Self.check("") { try ZooKeeperLockStore(url: url) }
    }
}
