// SPDX-License-Identifier: Apache-2.0

import HoldfastHummingbird
import HoldfastKit
import Hummingbird
import ShopAPI

/// The routes that the day of pressure keeps busy or lets hang.
///
/// Each has connections of its own, so that it shares only Holdfast with the rest of the shop.
struct BackOffice {
    /// The number of sales, which depends on the whole table `sale`.
    let sales: SharedCache<String, Int>
    private let carts: SharedCache<Int, Int>
    private let locks: LockService
    private let salesDatabase: Database
    private let warehouseDatabase: Database

    init(_ holdfast: HoldfastService, databaseURL url: String) throws {
        self.sales = try holdfast.caches.sharedCache("sales", of: Int.self, keyedBy: String.self) {
            Catalogue.configure(&$0.options)
            $0.options.tags = TableTags().table("sale")
            $0.guardsLoadsWithLocks = true
        }
        self.carts = try holdfast.caches.sharedCache("carts", of: Int.self, keyedBy: Int.self) {
            $0.options.timeToLive = .seconds(Shop.timeToLive)
            $0.writing = .through(CartWriter(database: Database(url: url, connections: 1)))
        }
        self.locks = holdfast.locks
        self.salesDatabase = Database(url: url, connections: 4)
        self.warehouseDatabase = Database(url: url, connections: 1)
    }

    func addRoutes(to router: Router<BasicRequestContext>) {
        router.get("sales") { _, _ in
            let count = try await self.sales.value(for: "count") {
                let query = "SELECT (SELECT count(*) FROM sale) FROM pg_sleep(\(Shop.timeOfSalesQuery))"
                return try await Int(self.salesDatabase.query(query)[0][0]) ?? 0
            }
            return "\(count)"
        }
        router.put("carts/:id") { _, context in
            try await self.carts.writeToSource(1, for: context.parameters.require("id", as: Int.self))
            return HTTPResponse.Status.ok
        }
        router.post("deliveries") { _, _ in
            try await self.locks.withLock("shop/warehouse") { _ in
                _ = try await self.warehouseDatabase.query("INSERT INTO delivery DEFAULT VALUES")
            }
            return HTTPResponse.Status.ok
        }
    }
}

/// Records the changes of carts; it waits for the database through a stream, which ends when it is cancelled.
private struct CartWriter: CacheWriter {
    let database: Database

    func write(_ changes: [CacheChange<Int, Int>]) async throws {
        let rows = changes.map { "(\($0.key))" }.joined(separator: ",")
        for try await _ in self.database.stream("INSERT INTO cart VALUES \(rows) ON CONFLICT DO NOTHING") {}
        try Task.checkCancellation()
    }
}
