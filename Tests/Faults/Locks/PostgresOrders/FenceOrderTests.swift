// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("The fence of PostgreSQL in all orders", .fault, .timeLimit(.minutes(60)))
struct FenceOrderTests {
    /// Runs orders on a server of their own, and prints their figures for the table in Testing.md.
    private func result(of scenario: FenceScenario, isOld: Bool) async throws -> FenceOrders.Result {
        let server = try await PostgresServer(settings: ["fsync=off", "log_min_messages=fatal", "max_connections=20"])
        let result = try await FenceOrders(of: scenario, on: server, isOld: isOld).run(stride: isOld ? 7 : 1)
        let version = try await server.execute("SHOW server_version")[0].prefix { $0 != " " }
        let figures = "\(result.violations.count) violations in \(result.orders) orders"
        print(
            "\(scenario), \(isOld ? "SQL of 0.3.0" : "present SQL") on \(version): \(figures)",
            result.violations.prefix(1)
        )
        return result
    }

    @Test("no check and no later grant overlap, in any order", .row("P7"), arguments: FenceScenario.all)
    func present(_ scenario: FenceScenario) async throws {
        let result = try await self.result(of: scenario, isOld: false)
        #expect(result.violations.prefix(5) == [])
        #expect(result.passedChecks > 0)
    }

    @Test("a seventh of the orders finds the fault of 0.3.0")
    func control() async throws {
        var violations = 0
        for scenario in FenceScenario.all {
            violations += try await self.result(of: scenario, isOld: true).violations.count
        }
        #expect(violations > 0)
    }
}
