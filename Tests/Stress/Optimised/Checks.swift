// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastSystem
import Synchronization

/// Uses locks and a shared cache as a service does, to find what only the optimiser breaks: `make optimised`.
struct Checks {
    private struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    private struct Product: Codable, Equatable {
        var name: String
        var stock = 0
    }

    private struct SourceIsDown: Error {}

    /// Two services on one store, which stand for two processes.
    private let locks: [LockService]
    private let own: SharedCache<String, Product>
    private let other: SharedCache<String, Product>

    /// Runs all checks on an empty store.
    static func run(on url: String) async throws {
        try await withHoldfast(url: url) { first in
            try await withHoldfast(url: url) { second in
                let checks = try Checks(first, beside: second)
                try await checks.exclusion()
                try await checks.isolation()
                try await checks.endsOfLocks()
                try await checks.loads()
                try await checks.immediateLoads(in: first.caches)
                try await checks.changes()
                try await checks.invalidations()
                try checks.refusalOfTLS()
            }
        }
        print("optimised: locks and shared caches work on \(url)")
    }

    private init(_ first: HoldfastService, beside second: HoldfastService) throws {
        let caches = try [first, second].map { service in
            try service.caches.sharedCache("products", of: Product.self, keyedBy: String.self) {
                $0.options.timeToLive = .seconds(600)
            }
        }
        (self.locks, self.own, self.other) = ([first.locks, second.locks], caches[0], caches[1])
    }

    /// This is the only build of `.ci/run` without the trait TLS.
    private func refusalOfTLS() throws {
        do {
            _ = try HoldfastService(url: "rediss://localhost")
        } catch  where "\(error)".contains("build with the package trait TLS") {
            return
        }
        throw Failure(description: "a build without TLS accepted rediss://")
    }

    // MARK: - Locks

    /// The optimiser must keep the change of the work to the caller's actor.
    private func isolation() async throws {
        actor Account {
            private var visits = 0

            func visit(_ name: Resource, on locks: LockService) async throws -> Int {
                let actor: any Actor = self
                try await locks.withLock(name) { _ in actor.preconditionIsolated() }
                return try await locks.withLock(name) { _ in
                    self.preconditionIsolated()
                    await Task.yield()
                    self.preconditionIsolated()
                    self.visits += 1
                    return self.visits
                }
            }
        }
        let account = Account()
        for visit in 1...10 {
            try self.expect(try await account.visit("account", on: self.locks[0]), is: visit, "the visits of an actor")
        }
    }

    private func exclusion() async throws {
        let log = Log<FencingToken>()
        try await self.concurrently { number in
            for _ in 0..<10 {
                try await self.locks[number % 2].withLock("counter") { lease in
                    log.append(lease.fencingToken)
                    await Task.yield()
                    log.append(lease.fencingToken)
                }
            }
        }
        try self.expect(log.items, is: Set(log.items).sorted().flatMap { [$0, $0] }, "the order of the holders")
        try self.expect(log.items.count, is: 160, "the number of steps under the lock")
    }

    private func endsOfLocks() async throws {
        try await self.locks[0].withLock("job") { _ in
            try self.expect(try await self.locks[1].tryWithLock("job") { _ in true }, is: nil, "a try of a held lock")
            let late = try? await self.locks[1].withLock("job", waitingAtMost: .milliseconds(50)) { _ in true }
            try self.expect(late, is: nil, "a wait for a held lock")
        }
        do {
            try await self.locks[0].withLocks(["job", "other"]) { _ in throw SourceIsDown() }
            throw Failure(description: "the error of a body was lost")
        } catch is SourceIsDown {}
        try self.expect(try await self.locks[1].tryWithLock("job") { _ in true }, is: true, "a try of a released lock")
    }

    // MARK: - Caches

    private func loads() async throws {
        let loads = Log<Int>()
        try await self.concurrently { number in
            let value = try await [self.own, self.other][number % 2].value(for: "hot") {
                loads.append(number)
                try await Task.sleep(for: .milliseconds(50))
                return Product(name: "hot")
            }
            try self.expect(value, is: Product(name: "hot"), "a loaded value")
        }
        try self.expect(loads.items.count, is: 1, "the number of loads of one key")
        try self.expect(self.own.cached("hot"), is: Product(name: "hot"), "a value in memory")

        let batch = try await self.own.withBatchLoader { (keys: [String]) in
            Dictionary(uniqueKeysWithValues: keys.map { ($0, Product(name: "batch")) })
        }.values(for: ["hot", "cold"])
        try self.expect(batch.mapValues(\.name), is: ["hot": "hot", "cold": "batch"], "a batch")
        do {
            _ = try await self.own.value(for: "down") { () -> Product in throw SourceIsDown() }
            throw Failure(description: "the error of a loader was lost")
        } catch is SourceIsDown {}
    }

    /// A load begins on the thread of its caller only if the optimiser keeps certain changes of actors.
    private func immediateLoads(in service: CacheService) async throws {
        let cache = try service.cache("threads", of: String.self, keyedBy: Int.self)
        @Sendable @inline(never) func thread() -> String { "\(pthread_self())" }
        var same = 0
        for key in 0..<1000 {
            let own = thread()
            if try await cache.value(for: key, loader: { thread() }) == own { same += 1 }
        }
        try self.expect(same, is: 1000, "the number of loads on the thread of their caller")

        // Misses on all threads must leave room for other tasks.
        let started = Log<Int>()
        try await withThrowingDiscardingTaskGroup { group in
            for task in 1...Processor.count + 1 {
                group.addTask {
                    started.append(task)
                    for key in 0..<500_000 where started.items.count <= Processor.count {
                        _ = try await cache.value(for: task << 32 + key) { "" }
                    }
                    try self.expect(
                        started.items.count,
                        is: Processor.count + 1,
                        "the number of tasks that got a thread"
                    )
                }
            }
        }
    }

    private func changes() async throws {
        try await self.own.set(Product(name: "set"), for: "k")
        try await self.expectEverywhere(Product(name: "set"), for: "k", after: "set")
        try await self.concurrently { number in
            try await [self.own, self.other][number % 2].update("k") {
                Product(name: "new", stock: ($0?.stock ?? 0) + 1)
            }
        }
        try await self.own.update("k") { Product(name: "last", stock: $0?.stock ?? 0) }
        try await self.expectEverywhere(Product(name: "last", stock: 8), for: "k", after: "update")
        try await self.own.expire("k")
        let loaded = try await self.own.value(for: "k") { Product(name: "loaded") }
        try self.expect(loaded, is: Product(name: "loaded"), "the value after expire")
        try await self.expectEverywhere(loaded, for: "k", after: "expire")
        try await self.own.remove("k")
        try await self.expectEverywhere(nil, for: "k", after: "remove")
    }

    private func invalidations() async throws {
        for key in ["tagged", "prefix/1", "rest"] {
            let value = try await self.own.value(for: key) { context in
                context.tags = [key]
                return Product(name: key)
            }
            try await self.expectEverywhere(value, for: key, after: "a load")
        }
        try await self.own.invalidate(tag: "tagged")
        try await self.expectEverywhere(nil, for: "tagged", after: "invalidate(tag:)")
        try await self.own.invalidate(prefix: "prefix/")
        try await self.expectEverywhere(nil, for: "prefix/1", after: "invalidate(prefix:)")
        try await self.expectEverywhere(Product(name: "rest"), for: "rest", after: "invalidations of other keys")
        try await self.own.invalidateAll()
        try await self.expectEverywhere(nil, for: "rest", after: "invalidateAll")
    }

    // MARK: - Checking, without `assert`, which the optimiser removes

    private func expect<Value: Equatable>(_ found: Value, is expected: Value, _ subject: String) throws {
        guard found == expected else { throw Failure(description: "\(subject) is \(found), and not \(expected)") }
    }

    /// Expects a value at once in the service that made the change, and within a minute in the other one.
    private func expectEverywhere(_ value: Product?, for key: String, after change: String) async throws {
        try self.expect(try await self.own.get(key), is: value, "\(key) after \(change)")
        let deadline = ContinuousClock.now + .seconds(60)
        while try await self.other.get(key) != value, .now < deadline { try await Task.sleep(for: .milliseconds(10)) }
        try self.expect(try await self.other.get(key), is: value, "\(key) in the other service after \(change)")
    }

    /// Runs work in eight tasks, with the number of each.
    private func concurrently(_ work: @escaping @Sendable (Int) async throws -> Void) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<8 { group.addTask { try await work(number) } }
        }
    }
}

/// What several tasks did, in order.
private final class Log<Item: Sendable>: Sendable {
    private let storage = Mutex<[Item]>([])

    var items: [Item] { self.storage.withLock { $0 } }

    func append(_ item: Item) { self.storage.withLock { $0.append(item) } }
}
