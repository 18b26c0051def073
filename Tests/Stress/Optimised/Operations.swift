// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastSystem

/// The calls whose instructions `make instructions` counts, as the module of a user makes them.
enum Operations: String {
    case lock, hit, batch, write, miss, cold
    /// A hit of a cache that has its loader.
    case loading
    /// A write-through of a shared cache, with a writer that does nothing.
    case through
    /// Only listens to the bus, for as many seconds.
    case idle

    private struct Product: Codable {
        let id: Int
        var name = "a small value"
        var price = 2
    }

    func run(times count: Int, on url: String) async throws {
        var configuration = HoldfastConfiguration()
        // Periodic work would count by how long the run takes.
        configuration.caches.sweepInterval = .seconds(600)
        try await withHoldfast(url: url, configuration: configuration) { try await self.run(times: count, in: $0) }
    }

    private func run(times count: Int, in service: HoldfastService) async throws {
        func configure(_ configuration: inout CacheConfiguration<Int, Product>) {
            configuration.capacity = .entries(self == .write ? 10_000 : 100_000)
            configuration.options.timeToLive = .seconds(3600)
        }
        let cache = try service.caches.cache("memory", configure: configure)
        // Each run needs keys that the store does not have.
        let first = self == .cold ? Int.random(in: 100_000..<1_000_000) * 1_000_000 : 0
        let ids = first..<first + count
        switch self {
        case .lock: for _ in ids { try await service.locks.withLock("counted") { _ in } }
        case .hit: for id in ids { _ = try await cache.value(for: id % 1000) { Product(id: id) } }
        case .loading:
            let loading = cache.withLoader { Product(id: $0) }
            for id in ids { _ = try await loading.value(for: id % 1000) }
        case .batch:
            // Counted for each key.
            let keys = Array(0..<100)
            for id in keys { try cache.set(Product(id: id), for: id) }
            let loading = cache.withBatchLoader { _ in [:] }
            for _ in 0..<count / keys.count { _ = try await loading.values(for: keys) }
        case .write: for id in ids { try cache.set(Product(id: id), for: id) }
        case .miss: for id in ids { _ = try await cache.value(for: id) { Product(id: id) } }
        case .idle:
            _ = try service.caches.sharedCache("shared", configure: configure)
            while !service.caches.isListening { try await Task.sleep(for: .milliseconds(10)) }
            print("listening")
            fflush(nil)
            try await Task.sleep(for: .seconds(count))
        case .through:
            let shared = try service.caches.sharedCache("written", of: Product.self, keyedBy: Int.self) {
                $0.writing = .through { _ in }
            }
            for id in ids { try await shared.writeToSource(Product(id: id), for: id % 1000) }
        case .cold:
            let shared = try service.caches.sharedCache("shared", configure: configure)
            for id in ids { _ = try await shared.value(for: id) { Product(id: id) } }
        }
    }
}
