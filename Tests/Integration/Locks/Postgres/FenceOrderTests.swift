// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import PostgresTestSupport
import Testing

/// `make faults ONLY=postgresorders` tries all orders.
@Suite("The fence in a part of all orders", .serialized, .timeLimit(.minutes(15)))
struct FenceOrderTests {
    @Test(arguments: FenceScenario.all)
    func `no check and no later grant overlap`(_ scenario: FenceScenario) async throws {
        let result = try await FenceOrders(of: scenario, on: SharedServers.postgres.value).runQuickly()
        #expect(result.violations == [])
        #expect(result.passedChecks > 0)
    }

    @Test func `the same orders find the fault of 0.3.0`() async throws {
        let server = try await SharedServers.postgres.value
        for scenario in FenceScenario.all {
            let result = try await FenceOrders(of: scenario, on: server, isOld: true).runQuickly()
            if !result.violations.isEmpty { return }
        }
        Issue.record("no order has found it")
    }
}
