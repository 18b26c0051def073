// SPDX-License-Identifier: Apache-2.0

// The part to copy: a read-write lock, a cache that reads and writes through, and two locks at a time.

import HoldfastKit

struct Shop {
    let locks: LockService
    let prices: LoadingCache<String, Int>

    init(_ holdfast: HoldfastService, database: Database) throws {
        self.locks = holdfast.locks
        self.prices = try holdfast.caches.sharedCache("prices", of: Int.self, keyedBy: String.self) {
            $0.options.timeToLive = .seconds(300)
            $0.writing = .through(database)
            $0.guardsLoadsWithLocks = true  // by default, Redis guards a load itself, which is faster
        }
        .withLoader { product in try await database.price(of: product) }
    }

    /// Any number of workers can quote at the same time, and one of them loads the price for all.
    func quote(_ product: String) async throws -> Int {
        try await self.locks.withLock("price-list", mode: .shared) { _ in
            try await self.prices.value(for: product)
        }
    }

    /// A change waits for the quotes in progress, and then goes to the database and the cache.
    func changePrice(of product: String, to price: Int) async throws {
        try await self.locks.withLock("price-list", mode: .exclusive) { _ in
            try await self.prices.writeToSource(price, for: product)
        }
    }

    /// Takes two locks in the order of the move, so two opposite moves can deadlock.
    ///
    /// One of them then begins again.
    func moveStock(from source: String, to target: String) async throws {
        while true {
            do {
                return try await self.locks.withLock("shelves/\(source)") { _ in
                    try await Task.sleep(for: .seconds(2))  // takes the goods from the shelf
                    try await self.locks.withLock("shelves/\(target)") { _ in
                        say("moves stock from \(source) to \(target)")
                    }
                }
            } catch let error as LockError where error.code == .deadlock {
                say("is told of the deadlock, releases its shelf, and begins again")
            }
        }
    }
}
