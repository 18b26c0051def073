// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("What a load may store, and what its loader gets", .timeLimit(.minutes(15)))
struct WholeResultTests {
    enum Way: CaseIterable { case single, absent, batch, warming, refresh }

    private static let options = tenSeconds.with {
        $0.hardTimeout = .seconds(5)
        $0.staleIfError = .seconds(600)
    }

    @Test(arguments: Way.allCases, [true, false])
    func `what a cancelled loader returns is stored nowhere`(way: Way, timesOut: Bool) throws {
        let options = Self.options.with { $0.staleWhileRevalidate = .seconds(60) }
        try simulateNodes(2, options: options) { shared, nodes in
            let cache = nodes[0].cache
            @Sendable func stream() async -> String {
                try? await shared.clock.sleep(for: .seconds(100))
                return "part"
            }
            if way == .refresh {
                try await cache.set("whole", for: "k")
                try await shared.clock.sleep(for: .seconds(11))
            }
            let caller = Task.simulated {
                switch way {
                case .single, .refresh: _ = try await cache.value(for: "k") { await stream() }
                case .absent: _ = try await cache.values(for: ["k", "other"]) { _ in ["other": await stream()] }
                case .batch: _ = try await cache.values(for: ["k", "other"]) { _ in ["k": await stream()] }
                case .warming: try await cache.withBatchLoader { _ in ["k": await stream()] }.warm(.keys(["k"]))
                }
            }
            try await shared.clock.sleep(for: .seconds(1))
            if !timesOut { caller.cancel() }
            try await shared.clock.sleep(for: .seconds(5))
            for node in nodes { #expect(try await node.value("k", "whole") == "whole") }
        }
    }

    @Test(arguments: ["remove", "tag", "prefix", "all"], [true, false])
    func `a loader does not get a value that was removed while it waited`(change: String, isTold: Bool) throws {
        try simulateNodes(3, options: Self.options.with { $0.tags = ["t"] }) { shared, nodes in
            _ = try await nodes[1].value("k", "removed")
            try await shared.clock.sleep(for: .seconds(11))
            let holder = Task.simulated {
                try await nodes[0].cache.value(for: "k") {
                    try await shared.clock.sleep(for: .milliseconds(300))
                    throw Failure(number: 1)
                }
            }
            try await shared.clock.settle()
            let waiter = Task.simulated { try await nodes[1].cache.value(for: "k") { $0.stale?.value ?? "new" } }
            try await shared.clock.settle()
            let silent = try Node(shared, hasBus: false, hasLocks: false) { _ in }
            let cache = isTold ? nodes[2].cache : silent.cache
            try await withCacheService(silent.caches) { _ in
                switch change {
                case "remove": try await cache.remove("k")
                case "tag": try await cache.invalidate(tag: "t")
                case "prefix": try await cache.invalidate(prefix: "k")
                default: try await cache.invalidateAll()
                }
            }
            #expect(try await waiter.value == "new")
            _ = await holder.result
        }
    }

    @Test func `a cycle through two services throws`() throws {
        try simulate { clock in
            try await withCache(clock: clock) { one in
                try await withCache(clock: clock) { other in
                    let error = await #expect(throws: CacheError.self) {
                        try await one.value(for: "k") {
                            try await other.value(for: "k") { try await one.value(for: "k") { "v" } }
                        }
                    }
                    #expect(error?.code == .recursive)
                }
            }
        }
    }
}
