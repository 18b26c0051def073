// SPDX-License-Identifier: Apache-2.0
import Foundation
import HoldfastKit
import HoldfastPostgresCache

/// One replica of `worth.py`: it reads rows of the table `product`, with the calls that the manual shows.
@main
struct RowReader: Sendable {
    let workload: Workload
    let database: Database

    static func main() async throws {
        let workload = try JSONDecoder().decode(Workload.self, from: Data(CommandLine.arguments[1].utf8))
        let database = Database(url: workload.databaseURL, query: workload.query)
        try await RowReader(workload: workload, database: database).run()
    }

    private func run() async throws {
        switch self.workload.way {
        case .uncached:
            try await self.measure(self.database.product)
        case .byHand:
            try await self.measure(CacheByHand(redisPort: self.workload.redisPort, database: self.database).product)
        case .local:
            try await withHoldfast(url: self.workload.databaseURL) { try await self.measureLocalCache(of: $0) }
        case .postgres:
            try await withHoldfast(url: self.workload.databaseURL) { try await self.measureSharedCache(of: $0) }
        case .redis, .redlock, .zookeeper:
            let url = "redis://127.0.0.1:\(self.workload.redisPort)"
            try await withHoldfast(url: self.workload.locksURL ?? url, cachesURL: url) {
                try await self.measureSharedCache(of: $0)
            }
        }
    }

    private func measureLocalCache(of holdfast: HoldfastService) async throws {
        let cache = try holdfast.caches.cache("products", of: Product.self, keyedBy: Int.self) {
            $0.options.timeToLive = .seconds(300)
        }
        let products = cache.withLoader { id in await self.database.product(id) }
        try holdfast.follow(table: "product", byPrimaryKeyIn: products)
        try await self.measure { try await products.value(for: $0) }
    }

    private func measureSharedCache(of holdfast: HoldfastService) async throws {
        let cache = try holdfast.caches.sharedCache("products", of: Product.self, keyedBy: Int.self) {
            $0.options.timeToLive = .seconds(300)
        }
        let products = cache.withLoader { id in await self.database.product(id) }
        if self.workload.way != .postgres {
            products.addTags { TableTags().row($0, of: "product") }
            let feed = try PostgresChangeFeed(PostgresPool(url: self.workload.databaseURL), watching: ["product"])
            try holdfast.follow(feed, invalidating: [cache])
        } else {
            try holdfast.follow(table: "product", byPrimaryKeyIn: products)
        }
        try await self.measure { try await products.value(for: $0) }
    }

    private func measure(_ read: @escaping Workload.Read) async throws {
        // The first replica installs the SQL and the triggers in this time.
        try await Task.sleep(for: .seconds(1))
        try await self.workload.measure(on: self.database, read: read)
    }
}
