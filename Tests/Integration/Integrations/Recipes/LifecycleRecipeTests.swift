// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Holdfast's part of "Start and shut down" and "One migration at a time" in Docs/Frameworks/Vapor.md.
@Suite struct LifecycleRecipeTests {
    private static let options = LockOptions(lease: .seconds(60))

    @Test func applicationsInTestsShareNothing() async throws {
        try await withHoldfast(url: "memory:") { first in
            try await withHoldfast(url: "memory:") { second in
                for (number, holdfast) in [first, second].enumerated() {
                    let cache = try holdfast.caches.sharedCache("products", of: Int.self, keyedBy: Int.self)
                    #expect(try await cache.value(for: 1) { number } == number)
                }
                let isFree = try await first.locks.withLock("shop/migrations") { _ in
                    try await second.locks.status(of: "shop/migrations").holders.isEmpty
                }
                #expect(isFree)
            }
        }
    }

    @Test func aWrongPasswordFailsTheStartAndTheShutdownStillReturns() async throws {
        let sandbox = try await RedisSandbox()
        let holdfast = try HoldfastService(url: sandbox.url(as: "\(sandbox.makeUser([])):wrong"))
        let error = await #expect(throws: LockError.self) { try await holdfast.start() }
        #expect(error?.code == .storeRefused)
        await holdfast.shutDown()
    }

    @Test func withoutItsStoreAReplicaStartsAndLoadsButDoesNoLockedWork() async throws {
        var configuration = HoldfastConfiguration()
        configuration.locks.outageTimeout = .milliseconds(100)
        configuration.caches.drainTimeout = .milliseconds(100)
        let url = "redis://\(ClosedPort.address)?timeout=100ms"
        try await withHoldfast(url: url, configuration: configuration) { holdfast in
            let migration = await #expect(throws: LockError.self) {
                try await holdfast.locks.withLock("shop/migrations", options: Self.options) { _ in throw WorkFailure() }
            }
            #expect(migration?.code == .storeUnavailable)
            let job = await #expect(throws: LockError.self) {
                try await holdfast.locks.once("shop/report/1", keptFor: .seconds(86_400)) { _ in throw WorkFailure() }
            }
            #expect(job?.code == .storeUnavailable)
            let cache = try holdfast.caches.sharedCache("products", of: String.self, keyedBy: Int.self)
            #expect(try await cache.value(for: 1) { "anvil" } == "anvil")
        }
    }

    /// The reason why the recipe stops the server first.
    @Test(arguments: Replicas.Store.allCases)
    func aRequestInFlightLosesItsLockAtTheShutdown(store: Replicas.Store) async throws {
        try await Replicas.run(on: store) { replicas in
            let effects = Effects()
            async let request: Void = replicas.first.locks.withLock("shop/orders/1") { _ in
                effects.add("began")
                try await effects.wait(for: "the cancellation")
            }
            try await effects.wait(for: "began")
            await replicas.first.shutDown()
            do {
                try await request
                Issue.record("the request kept its lock")
            } catch let error as LockError {
                #expect(error.code == .lost)
            }
        }
    }

    @Test(arguments: Replicas.Store.allCases, [false, true])
    func theSecondReplicaMigratesOnlyWhatTheFirstHasLeft(store: Replicas.Store, fails: Bool) async throws {
        try await Replicas.run(on: store) { replicas in
            let effects = Effects()
            async let first: Void? = try? replicas.first.locks.withLock("shop/migrations", options: Self.options) { _ in
                effects.add("first began")
                try await replicas.waitForWaiter(of: "shop/migrations")
                effects.add(fails ? "failed" : "migrated")
                if fails { throw WorkFailure() }
            }
            try await effects.wait(for: "first began")
            try await replicas.second.locks.withLock("shop/migrations", options: Self.options) { _ in
                effects.add(effects.all.contains("migrated") ? "found nothing" : "migrated")
            }
            await first
            #expect(effects.all == ["first began"] + (fails ? ["failed", "migrated"] : ["migrated", "found nothing"]))
        }
    }
}
