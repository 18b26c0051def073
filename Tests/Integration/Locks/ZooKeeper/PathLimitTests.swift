// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastZooKeeper
import Testing
import ZooKeeperTestSupport

@Suite("The paths of a ZooKeeper session", .timeLimit(.minutes(15)))
struct PathLimitTests {
    @Test func `locks are refused before their paths exceed what the servers can read`() async throws {
        let store = try await SharedRoot().store("&names=flat")
        // Each slash takes four bytes.
        let slashes = String(repeating: "/", count: 500)
        var held: [GrantKey] = []
        nonisolated(nonsending) func acquire() async throws {
            let request = Make.request("\(held.count % 100)\(slashes)x", mode: .shared, lease: .seconds(900))
            try #require(try await store.acquire(request).token != nil)
            held.append(request.key)
        }
        #expect(await lockErrorCode { while held.count < 2_000_000 / 2000 { try await acquire() } } == .limitReached)
        #expect(held.count > 900)
        _ = try await store.release(held.removeLast())
        try await acquire()
        for key in held { _ = try await store.release(key) }
    }
}
