// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastTestSupport
import Testing

@Suite("SQLiteLockStore keeps the contract", .timeLimit(.minutes(15)))
struct SQLiteStoreContractTests {
    @Test(arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) async throws {
        try await Self.withFile { path in
            try await promise.check(
                StoreContract.Subject(namePrefix: "contract/", shortLease: promise.calmLease) {
                    SQLiteLockStore(path: path)
                }
            )
        }
    }

    /// Of each block.
    private static let seeds: UInt64 = Trials.count(quick: 20, thorough: 200)

    @Test("Random commands get the replies of LockTable", arguments: 0..<10 as Range<UInt64>)
    func model(block: UInt64) async throws {
        try await Self.withFile { path in
            let subject = StoreContract.Subject(namePrefix: "model/") { SQLiteLockStore(path: path) }
            try await ModelRun(commands: 15, tolerance: .seconds(600)).check(
                subject,
                seeds: block * Self.seeds..<(block + 1) * Self.seeds
            )
        }
    }

    private static func withFile(_ body: (String) async throws -> Void) async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-contract-")
        defer { TemporaryDirectory.remove(directory) }
        try await body("\(directory)/locks.db")
    }
}
