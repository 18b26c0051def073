// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastTestSupport
import Testing

/// Holdfast's part of the locked route and the cached route in Docs/Frameworks/Vapor.md.
@Suite struct RouteRecipeTests {
    private static func products(of holdfast: HoldfastService) throws -> SharedCache<Int, String?> {
        try holdfast.caches.sharedCache("products", of: String?.self, keyedBy: Int.self) {
            $0.options.timeToLive = .seconds(300)
            $0.options.negativeTimeToLive = .seconds(300)
        }
    }

    @Test(arguments: Replicas.Store.allCases)
    func aRequestForALockedOrderTimesOutWhileOtherOrdersProceed(store: Replicas.Store) async throws {
        try await Replicas.run(on: store) { replicas in
            let held = try await replicas.first.locks.acquire("shop/orders/1")
            let error = await #expect(throws: LockError.self) {
                try await replicas.second.locks.withLock("shop/orders/1", waitingAtMost: .milliseconds(50)) { _ in
                    throw WorkFailure()
                }
            }
            // A busy machine can make the store miss so short a limit. The middleware answers 503 to both.
            #expect([.timeout, .storeUnavailable].contains(error?.code))
            try await replicas.second.locks.withLock("shop/orders/2") { _ in }
            await held.release()
            let token = try await replicas.second.locks.withLock("shop/orders/1") { $0.fencingToken }
            #expect(token > held.fencingToken)
        }
    }

    @Test(arguments: Replicas.Store.allCases, ["anvil", nil])
    func replicasShareOneLoadUntilTheProductIsRemoved(store: Replicas.Store, product: String?) async throws {
        try await Replicas.run(on: store) { replicas in
            let caches = try [replicas.first, replicas.second].map(Self.products(of:))
            let effects = Effects()
            try await forEach(in: 0..<8) { request in
                let answer = try await caches[request % 2].value(for: 42) {
                    effects.add("loaded")
                    return product
                }
                #expect(answer == product)
            }
            #expect(effects.all == ["loaded"])
            try await caches[0].remove(42)
            try await eventually { try await caches[1].value(for: 42) { "hammer" } == "hammer" }
        }
    }

    /// The reason why a loader must not capture its request.
    @Test func aLoaderOutlivesTheRequestThatBeganIt() async throws {
        try await withHoldfast(url: "memory:") { holdfast in
            let (products, effects) = (try Self.products(of: holdfast), Effects())
            let first = Task {
                try await products.value(for: 42) {
                    effects.add("began")
                    try await effects.wait(for: "first request ended")
                    return "from the first request"
                }
            }
            try await effects.wait(for: "began")
            async let second = products.value(for: 42) { "from the second request" }
            try await eventually { products.statistics().joins == 1 }
            first.cancel()
            await #expect(throws: CancellationError.self) { try await first.value }
            effects.add("first request ended")
            let answer = try await second
            #expect(answer == "from the first request")
        }
    }
}
