// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastZooKeeper
import Testing

/// The table "What each store can do" of the manual. The stores are only created, and connect to nothing.
@Suite("The table of features by store")
struct FeatureTableTests {
    private static let page = "Docs/Stores/README.md"
    /// The row that no capability describes; `make chaos` and `make faults` try it.
    private static let rowOfFaults = "held locks survive the loss of a server"

    private static func features(of store: any LockStore) -> [String: Bool] {
        let can = store.capabilities
        let outlivesProcess = can.sessionLease == nil
        return [
            "exclusive, shared and update mode": can.modes.isSuperset(of: [.exclusive, .shared, .update]),
            "upgrades and downgrades": can.converts,
            "deadlock detection": can.showsWaits,
            "no waiter starves": can.queues,
            "strict order of waiters": can.handsOver,
            "priorities": can.prioritizes,
            "barging": can.barges,
            "lock delays": can.delaysAfterLoss,
            "semaphores": can.modes.contains(.permit),
            "latches": can.modes.contains(.permit) && outlivesProcess,
            "rate limits": store is any RateLimitingStore,
            "`once`": outlivesProcess,
            "detaching, reservations, and `holdfast acquire`": outlivesProcess,
            "fenced transactions": store is any TransactionalStore,
        ]
    }

    /// Returns the cells of each line of the table.
    private static func table() throws -> [[String]] {
        let root = (0..<5).reduce(URL(fileURLWithPath: #filePath)) { url, _ in url.deletingLastPathComponent() }
        let lines = try String(contentsOf: root.appendingPathComponent(Self.page), encoding: .utf8).split(
            separator: "\n"
        )
        return lines.drop { !$0.hasPrefix("| feature |") }.prefix { $0.hasPrefix("|") }.map { line in
            line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
        }
    }

    private static func stores(inColumn title: String) throws -> [any LockStore] {
        switch title {
        case "PostgreSQL": [try PostgresLockStore(url: "postgres://user@127.0.0.1/db")]
        case "Redis":
            try ["redis://127.0.0.1", "redis+sentinel://127.0.0.1/name", "redis+cluster://127.0.0.1"].map {
                try RedisLockStore(url: $0)
            }
        case "Redlock": [try RedisQuorumLockStore(url: "redis://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3")]
        case "ZooKeeper": [try ZooKeeperLockStore(url: "zookeeper://127.0.0.1")]
        default: [SQLiteLockStore(path: "/nonexistent/locks.db"), MemoryStore()]
        }
    }

    @Test(arguments: ["PostgreSQL", "Redis", "Redlock", "ZooKeeper", "SQLite, memory"])
    func `the table says what the capabilities of a store say`(title: String) throws {
        let table = try Self.table()
        let column = try #require(table.first?.firstIndex(of: title))
        let rows = table.dropFirst(2).filter { $0[0] != Self.rowOfFaults }
        let stated = Dictionary(uniqueKeysWithValues: rows.map { ($0[0], $0[column].hasPrefix("yes")) })
        for store in try Self.stores(inColumn: title) { #expect(stated == Self.features(of: store)) }
    }

    @Test(arguments: ["Redlock", "ZooKeeper"])
    func `nobody waits for a latch that cannot be counted down`(title: String) throws {
        let locks = try LockService(store: try #require(try Self.stores(inColumn: title).first))
        let error = #expect(throws: LockError.self) { try CountDownLatch("ready", count: 1, on: locks) }
        #expect(error?.code == .unsupported)
    }
}
