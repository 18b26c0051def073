// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastFileCache
import Testing

@Suite("The file cache keeps the contract", .timeLimit(.minutes(15)))
struct ContractTests {
    @Test(arguments: TierContract.cases)
    func tier(_ promise: TierContract.Case) async throws {
        let directory = try CacheDirectory()
        var subject = TierContract.Subject(shortLife: .seconds(10)) { try directory.tier() }
        subject.pass = { directory.time.advance(by: $0) }
        try await promise.check(subject)
    }

    @Test(arguments: TierContract.busCases)
    func bus(_ promise: TierContract.BusCase) async throws {
        let directory = try CacheDirectory()
        try await promise.check { try FileCacheBus(directory: directory.path, time: directory.time) }
    }
}
