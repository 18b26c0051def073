// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastRedisClient
import HoldfastSystem
import NIOCore
import NIOPosix

/// The calls that `make instructions` counts, written as a user's module would make them.
enum Workload: String {
    /// An uncontended `withLock`. Each task has its own lock.
    case lock
    /// A Redis command without any lock or cache.
    case roundTrip
    case hit, set, miss
    /// A hit in a cache that has its own loader.
    case loaderHit
    /// A hit of 100 keys in one call. The count is per key.
    case batchHit
    /// A miss whose loader suspends once.
    case suspendingMiss
    /// A miss of an entry with the two tags of a followed row.
    case taggedMiss
    /// A miss of 50 keys in one call. The count is per key.
    case batchMiss, sharedBatchMiss
    case sharedMiss, sharedRemove
    /// A read of the entries that `sharedMiss` has stored from another process.
    case tierHit
    /// A write-through with a writer that does nothing.
    case writeThrough
    /// Only listens to the bus, until the process is stopped.
    case idle

    private struct Product: Codable {
        let id: Int
        var name = "a small value"
        var price = 2
    }

    /// A failed or unshared load would look cheap, so such a run must not be counted.
    private struct UnexpectedWork: Error {
        let statistics: CacheStatistics
    }

    private static let keysPerBatch = 50

    func run(_ run: CountedRun, on url: String) async throws {
        // With one event loop, the counts do not depend on the number of processors.
        NIOSingletons.groupLoopCountSuggestion = 1
        var configuration = HoldfastConfiguration()
        // Periodic work would make the counts depend on how long the run takes.
        configuration.caches.sweepInterval = .seconds(600)
        if self != .idle {
            configuration.caches.answersOperators = false
            configuration.caches.revalidationInterval = nil
        }
        if self == .roundTrip { return try await Self.sendCommands(run, to: url) }
        try await withHoldfast(url: url, configuration: configuration) { service in
            switch self {
            case .lock: try await Self.takeLocks(run, in: service.locks)
            case .sharedMiss, .sharedBatchMiss, .sharedRemove, .tierHit, .writeThrough, .idle:
                try await self.useSharedCache(run, in: service.caches)
            default: try await self.useLocalCache(run, in: service.caches)
            }
        }
    }

    private static func sendCommands(_ run: CountedRun, to url: String) async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.any()
        let connections = try RedisConnections(RedisConfiguration(url: url), loop: loop, channel: "counted") { _ in }
        defer { connections.close() }
        try await run.measure { _, ids in
            for _ in ids { _ = try await connections.client.run(["EVAL", "return 1", "0", "argument"]) }
        }
    }

    private static func takeLocks(_ run: CountedRun, in locks: LockService) async throws {
        try await run.measure { task, ids in
            let resource = Resource("counted/\(task)")
            for _ in ids { try await locks.withLock(resource) { _ in } }
        }
    }

    private func useLocalCache(_ run: CountedRun, in caches: CacheService) async throws {
        let cache = try caches.cache("local", of: Product.self, keyedBy: Int.self) {
            // The warm-up fills the cache, so each counted miss and write also evicts.
            $0.capacity = .entries([.hit, .loaderHit, .batchHit].contains(self) ? 100_000 : 2000)
            $0.options.timeToLive = .seconds(3600)
            if self == .taggedMiss { $0.tags = { id in ["table:product", "table:product/\(id)"] } }
        }
        switch self {
        case .hit:
            try await run.measure { _, ids in
                for id in ids { _ = try await cache.value(for: id % 1000) { Product(id: id) } }
            }
        case .loaderHit:
            let loading = cache.withLoader { Product(id: $0) }
            try await run.measure { _, ids in
                for id in ids { _ = try await loading.value(for: id % 1000) }
            }
        case .batchHit:
            let loading = cache.withBatchLoader { Self.products($0) }
            let keys = Array(0..<100)
            try await run.measure { _, ids in
                for _ in 0..<ids.count / keys.count { _ = try await loading.values(for: keys) }
            }
        case .set:
            try await run.measure { _, ids in
                for id in ids { try cache.set(Product(id: id), for: id) }
            }
        case .suspendingMiss:
            try await run.measure { _, ids in
                for id in ids {
                    _ = try await cache.value(for: id) {
                        await Task.yield()
                        return Product(id: id)
                    }
                }
            }
        case .batchMiss:
            let loading = cache.withBatchLoader { Self.products($0) }
            try await run.measure { _, ids in
                for keys in Self.batches(of: ids) { _ = try await loading.values(for: keys) }
            }
        default:
            try await run.measure { _, ids in
                for id in ids { _ = try await cache.value(for: id) { Product(id: id) } }
            }
        }
    }

    private func useSharedCache(_ run: CountedRun, in caches: CacheService) async throws {
        let cache = try caches.sharedCache("shared", of: Product.self, keyedBy: Int.self) {
            $0.capacity = .entries(100_000)
            $0.options.timeToLive = .seconds(3600)
            if self == .writeThrough { $0.writing = .through { _ in } }
        }
        // `memory:` has no bus.
        while caches.sharedBus != nil, !caches.isListening { try await Task.sleep(for: .milliseconds(10)) }
        switch self {
        case .idle:
            print("ready")
            fflush(nil)
            try await Task.sleep(for: .seconds(600))
        case .writeThrough:
            try await run.measure { _, ids in
                for id in ids { try await cache.writeToSource(Product(id: id), for: id % 100) }
            }
        case .sharedRemove:
            try await run.measure { _, ids in
                for id in ids { try await cache.remove(id) }
            }
        case .sharedBatchMiss:
            let loading = cache.withBatchLoader { Self.products($0) }
            try await run.measure { _, ids in
                for keys in Self.batches(of: ids) { _ = try await loading.values(for: keys) }
            }
        default:
            try await run.measure { _, ids in
                for id in ids { _ = try await cache.value(for: id) { Product(id: id) } }
            }
        }
        let statistics = cache.statistics()
        let hasFailures = statistics.tierFailures + statistics.loadFailures + statistics.unshared > 0
        let hasWrongSource = self == .tierHit ? statistics.tierMisses > 0 : statistics.tierHits > 0
        if hasFailures || hasWrongSource && self != .writeThrough { throw UnexpectedWork(statistics: statistics) }
    }

    private static func products(_ ids: [Int]) -> [Int: Product] {
        Dictionary(uniqueKeysWithValues: ids.map { ($0, Product(id: $0)) })
    }

    private static func batches(of ids: Range<Int>) -> [Range<Int>] {
        stride(from: ids.lowerBound, to: ids.upperBound, by: Self.keysPerBatch).map { $0..<$0 + Self.keysPerBatch }
    }
}
