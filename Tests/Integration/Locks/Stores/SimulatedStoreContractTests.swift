// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("SimulatedStore keeps the contract", .timeLimit(.minutes(15)))
struct SimulatedStoreContractTests {
    @Test(arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) throws {
        try simulate { clock in
            let server = SimulatedServer(clock: clock)
            try await promise.check(
                StoreContract.Subject(namePrefix: "contract/", pass: { await clock.elapse($0) }) {
                    server.connect(deadline: .seconds(3600))
                }
            )
        }
    }

    @Test("A store that grants only exclusive locks keeps the contract too", arguments: StoreContract.cases)
    func exclusiveOnly(_ promise: StoreContract.Case) throws {
        try simulate { clock in
            let server = SimulatedServer(clock: clock, modes: [.exclusive])
            try await promise.check(
                StoreContract.Subject(namePrefix: "contract/", pass: { await clock.elapse($0) }) {
                    server.connect(deadline: .seconds(3600))
                }
            )
        }
    }

    @Test("A faulty store without faults keeps the contract", arguments: StoreContract.cases)
    func withoutFaults(_ promise: StoreContract.Case) throws {
        try simulate { clock in
            let server = SimulatedServer(clock: clock)
            try await promise.check(
                StoreContract.Subject(namePrefix: "contract/", pass: { await clock.elapse($0) }) {
                    FaultyStore(
                        server.connect(deadline: .seconds(3600)),
                        plan: .none,
                        seed: 1,
                        clock: clock,
                        deadline: .seconds(3600)
                    )
                }
            )
        }
    }
}
