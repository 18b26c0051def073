// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastKeyValue
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

/// The clients end entries by the time that they have read from the server, so a virtual clock can advance it.
@Suite("The tiers on NATS and Hazelcast keep the contract", .timeLimit(.minutes(15)))
struct ContractTests {
    @Test(arguments: [TierKind.nats, .hazelcast], TierContract.cases)
    func keeps(_ kind: TierKind, _ promise: TierContract.Case) async throws {
        let place = (kind == .nats ? "&size=4MB&bucket=" : "&map=") + SharedServers.uniqueName()
        let url = try await kind.shared.url() + place
        let time = ManualClock()
        let clock = ServerClock(following: time)
        let subject = TierContract.Subject(
            shortLife: .seconds(5),
            pass: { time.advance(by: $0) },
            makeTier: { try kind.tier(url, clock: clock) }
        )
        try await promise.check(subject)
    }
}
