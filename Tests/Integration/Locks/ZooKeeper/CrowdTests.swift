// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import Testing
import ZooKeeperTestSupport

@Suite("A crowd of waiters on ZooKeeper", .timeLimit(.minutes(15)))
struct CrowdTests {
    @Test("Waiters that arrive together share their reads, so that renewals do not wait behind those")
    func sharedReads() async throws {
        let root = try await SharedRoot()
        let proxy = try FaultProxy(to: root.server.port, isFramed: false)
        let holders = try root.store()
        let crowd = try ZooKeeperLockStore(
            url: root.url().replacing(root.server.hosts, with: "127.0.0.1:\(proxy.port)")
        )
        try await Fixture.running([holders, crowd]) {
            for _ in 0..<20 { _ = try await holders.acquire(Fixture.request("x", mode: .shared)) }
            try #require(try await holders.acquire(Fixture.request("x")).queued != nil)
            _ = try await crowd.status(of: "x")
            proxy.slow(by: .milliseconds(200) ... .milliseconds(200))
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<200 {
                    group.addTask {
                        let reply = try await crowd.acquire(Fixture.request("x", mode: .shared))
                        #expect(reply.queued?.blockers.count == 20)
                    }
                }
            }
            // A list and 20 reads for each waiter would be 2.5 MB.
            #expect(proxy.replyBytes < 1_000_000)
        }
    }
}
