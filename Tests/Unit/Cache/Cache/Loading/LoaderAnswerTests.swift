// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// A source whose row "dangling" refers to a missing one, and whose row "zero" is not valid.
private final class Rows: Sendable {
    let all = Mutex(["a": 1, "b": 2, "zero": 0])
    let calls = Counter()

    func batch(_ keys: [String]) throws -> [String: Int] {
        self.calls.next()
        if keys.contains("dangling") { throw NotFound() }
        return self.all.withLock { $0.filter { keys.contains($0.key) } }
    }

    func one(_ key: String) throws -> Int {
        guard let value = try self.batch([key])[key] else { throw NotFound() }
        return value
    }
}

private struct NotPositive: Error {}

private func configure(_ configuration: inout CacheConfiguration<String, Int>) {
    configuration.options.staleIfError = .seconds(60)
    configuration.options.timeToLive = .seconds(30)
    configuration.validation = { if $0 <= 0 { throw NotPositive() } }
}

@Suite("What a cache makes of the answers of its loader", .timeLimit(.minutes(15)))
struct LoaderAnswerTests {
    enum Kind: CaseIterable { case local, shared }
    enum Loader: CaseIterable { case one, batch }

    /// Longer than the pause after a failed load.
    private static let pause = Duration.seconds(5)

    private static func run(
        _ kind: Kind,
        _ loader: Loader,
        body: @escaping @Sendable (LoadingCache<String, Int>, Rows, ManualClock) async throws -> Void
    ) throws {
        try simulateNodes(1) { shared, nodes in
            let rows = Rows()
            let cache: LoadingCache<String, Int>
            switch kind {
            case .local:
                let base = try nodes[0].caches.cache("rows", configure: configure)
                cache = loader == .batch ? base.withBatchLoader(rows.batch) : base.withLoader(rows.one)
            case .shared:
                let base = try nodes[0].caches.sharedCache("rows", configure: configure)
                cache = loader == .batch ? base.withBatchLoader(rows.batch) : base.withLoader(rows.one)
            }
            try await body(cache, rows, shared.clock)
        }
    }

    @Test(arguments: Kind.allCases)
    func `NotFound from a batch of several keys is an error, and hides none of them`(kind: Kind) throws {
        try Self.run(kind, .batch) { cache, _, clock in
            let error = await #expect(throws: CacheError.self) { try await cache.values(for: ["a", "b", "dangling"]) }
            #expect(error?.code == .invalidArgument)
            try await clock.sleep(for: Self.pause)
            let values = try await cache.values(for: ["a", "b"])
            #expect(values == ["a": 1, "b": 2])
        }
    }

    @Test(arguments: Kind.allCases, Loader.allCases)
    func `a key that is left out, or not found alone, is cached as absent`(kind: Kind, loader: Loader) throws {
        try Self.run(kind, loader) { cache, rows, clock in
            let values = try await cache.values(for: ["a", "missing"])
            #expect(values == ["a": 1])
            await #expect(throws: NotFound.self) { try await cache.value(for: "dangling") }
            let calls = rows.calls.value
            try await clock.sleep(for: Self.pause)
            let absent = try await cache.values(for: ["missing", "dangling"])
            #expect(absent.isEmpty && rows.calls.value == calls)
        }
    }

    @Test(arguments: Kind.allCases, Loader.allCases)
    func `an invalid value fails the load of its key, and is not stored`(kind: Kind, loader: Loader) throws {
        try Self.run(kind, loader) { cache, rows, clock in
            await #expect(throws: NotPositive.self) { try await cache.value(for: "zero") }
            rows.all.withLock { $0["zero"] = 3 }
            try await clock.sleep(for: Self.pause)
            let value = try await cache.value(for: "zero")
            #expect(value == 3)
        }
    }

    @Test(arguments: Kind.allCases)
    func `an invalid value does not keep the others of its batch out of the cache`(kind: Kind) throws {
        try Self.run(kind, .batch) { cache, rows, _ in
            await #expect(throws: NotPositive.self) { try await cache.values(for: ["a", "b", "zero"]) }
            let values = try await cache.values(for: ["a", "b"])
            #expect(values == ["a": 1, "b": 2] && rows.calls.value == 1)
        }
    }

    @Test(arguments: Kind.allCases, Loader.allCases)
    func `a stale value replaces an invalid one`(kind: Kind, loader: Loader) throws {
        try Self.run(kind, loader) { cache, rows, clock in
            _ = try await cache.value(for: "a")
            rows.all.withLock { $0["a"] = 0 }
            try await clock.sleep(for: .seconds(40))
            let value = try await cache.value(for: "a")
            #expect(value == 1 && rows.calls.value == 2)
        }
    }

    @Test(arguments: Kind.allCases, Loader.allCases)
    func `warming stores values, and no absence`(kind: Kind, loader: Loader) throws {
        try Self.run(kind, loader) { cache, rows, _ in
            let progress = try await cache.warm(.keys(["a", "late"]))
            #expect(progress.values == 1 && progress.failures == 0)
            rows.all.withLock { $0 = ["a": 10, "late": 4] }
            try await cache.invalidate(tag: "unrelated")
            let values = try await cache.values(for: ["a", "late"])
            #expect(values == ["a": 1, "late": 4])
        }
    }

    @Test
    func `a local cache refuses to set or update an invalid value`() throws {
        let cache = try CacheService().cache("rows", configure: configure)
        try cache.set(1, for: "a")
        let error = #expect(throws: CacheError.self) { try cache.set(0, for: "a") }
        #expect(error?.underlying is NotPositive)
        let second = #expect(throws: CacheError.self) { try cache.update("a") { _ in 0 } }
        #expect(second?.underlying is NotPositive)
        #expect(cache.cached("a") == 1)
    }
}
