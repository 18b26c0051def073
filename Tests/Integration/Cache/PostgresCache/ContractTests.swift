// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastKeyValue
import HoldfastPostgresCache
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

/// The clients end entries by the time that they have read from the server, so a virtual clock can advance it.
@Suite("The tier and the bus on PostgreSQL keep their contracts", .timeLimit(.minutes(15)))
struct ContractTests {
    @Test(arguments: PostgresRoute.allCases, TierContract.cases)
    func tier(_ route: PostgresRoute, _ promise: TierContract.Case) async throws {
        let url = try await route.url()
        let time = ManualClock()
        let clock = ServerClock(following: time)
        let subject = TierContract.Subject(
            shortLife: .seconds(5),
            pass: { time.advance(by: $0) },
            makeTier: { PostgresCacheTier(try PostgresPool(url: url), clock: clock) }
        )
        try await promise.check(subject)
    }

    @Test(arguments: PostgresRoute.allCases, TierContract.busCases)
    func bus(_ route: PostgresRoute, _ promise: TierContract.BusCase) async throws {
        let url = try await route.url()
        // The installations of all tests wait for each other, which must not count as the time of a message.
        try await PostgresCacheBus(PostgresPool(url: url)).publish([])
        try await promise.check { PostgresCacheBus(try PostgresPool(url: url)) }
    }
}
