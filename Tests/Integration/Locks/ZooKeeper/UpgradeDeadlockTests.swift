// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastZooKeeper
import Testing
import ZooKeeperTestSupport

@Suite("Deadlocks through an upgrade on ZooKeeper", .timeLimit(.minutes(15)))
struct UpgradeDeadlockTests {
    @Test("Another process sees the locks that were taken between the acquire and the upgrade")
    func locksOfTheUpgrade() async throws {
        let root = try await SharedRoot()
        let (writing, reading) = (try root.store(), try root.store())
        try await Fixture.running([writing, reading]) {
            let (catalog, reader) = (
                Fixture.request("catalog", mode: .update), Fixture.request("catalog", mode: .shared)
            )
            var ledger = Fixture.request("ledger")
            ledger.owner = catalog.owner
            var waiter = Fixture.request("ledger")
            waiter.owner = reader.owner
            waiter.holding = [reader.id.reference]
            for request in [catalog, ledger] { try #require(try await writing.acquire(request).token != nil) }
            try #require(try await reading.acquire(reader).token != nil)
            let upgrade = Conversion(catalog.key, to: .exclusive, contention: .queue, holding: [ledger.id.reference])
            _ = try await writing.convert(upgrade)
            try await writing.recordWait(of: catalog.owner, for: "catalog")
            try #require(try await reading.acquire(waiter).queued != nil)
            #expect(WaitForGraph(try await reading.waits(of: waiter.owner, for: "ledger")).deadlocks.count == 1)
        }
    }
}
