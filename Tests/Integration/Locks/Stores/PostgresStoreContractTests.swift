// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastPostgres
import HoldfastTestSupport
import PostgresTestSupport
import Testing

/// Through the pooler, this is also the test for authentik 23876, where a lock stayed on a pooled connection.
@Suite("PostgresLockStore keeps the contract", .timeLimit(.minutes(15)))
struct PostgresStoreContractTests {
    @Test(arguments: PostgresRoute.allCases, StoreContract.cases)
    func keeps(_ route: PostgresRoute, _ promise: StoreContract.Case) async throws {
        let url = try await route.url(schema: "holdfast")
        let prefix = SharedServers.uniqueName("contract") + "/"
        try await promise.check(
            StoreContract.Subject(namePrefix: prefix, shortLease: promise.calmLease) {
                // Clients with one URL would share their connections with all other cases.
                try PostgresLockStore(url: url + "&application_name=\(UInt32.random(in: 0 ... .max))")
            }
        )
    }

    /// Of each block.
    private static let seeds: UInt64 = Trials.count(quick: 20, thorough: 200)

    @Test("Random commands get the replies of LockTable", arguments: 0..<10 as Range<UInt64>)
    func model(block: UInt64) async throws {
        let url = try await (block == 0 ? PostgresRoute.pooled : .direct).url()
        let subject = StoreContract.Subject(namePrefix: "model/") { try PostgresLockStore(url: url) }
        try await ModelRun(commands: 30, tolerance: .seconds(600)).check(
            subject,
            seeds: block * Self.seeds..<(block + 1) * Self.seeds
        )
    }
}
