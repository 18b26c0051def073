// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastContracts
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("MemoryStore keeps the contract", .timeLimit(.minutes(15)))
struct MemoryStoreContractTests {
    @Test(arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) throws {
        try simulate { clock in
            let store = MemoryStore(clock: clock)
            try await promise.check(
                StoreContract.Subject(namePrefix: "contract/", pass: { await clock.elapse($0) }) { store }
            )
        }
    }

    @Test("Clients on several threads hold the lock one at a time")
    func threads() async throws {
        let promise = try #require(StoreContract.cases.first { $0.description.hasPrefix("A hundred clients") })
        let store = MemoryStore()
        try await promise.check(StoreContract.Subject(namePrefix: "threads/") { store })
    }

    /// Of each block.
    private static let seeds: UInt64 = Trials.count(quick: 12, thorough: 125)

    @Test("Random commands get the replies of LockTable", arguments: 0..<20 as Range<UInt64>)
    func model(block: UInt64) async throws {
        for seed in block * Self.seeds..<(block + 1) * Self.seeds {
            let clock = ManualClock()
            let store = MemoryStore(clock: clock)
            let subject = StoreContract.Subject(namePrefix: "model/", pass: clock.pass) { store }
            try await ModelRun(seed: seed, commands: 60, passesTime: true).check(subject)
        }
    }
}

extension ManualClock {
    /// Lets time pass, and everybody who was woken by it or by something else run before.
    @Sendable func pass(_ duration: Duration) async {
        await Task.yield()
        self.advance(by: duration)
        await Task.yield()
    }
}
