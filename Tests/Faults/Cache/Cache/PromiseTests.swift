// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The promises of shared caches in the simulation", .timeLimit(.minutes(55)))
struct PromiseTests {
    /// The number of seeds; `HOLDFAST_SEEDS` sets another one.
    private static let seeds = getenv("HOLDFAST_SEEDS").flatMap { UInt64(String(cString: $0)) } ?? 20_000

    @Test(
        "three processes keep the promises of caches under random faults",
        .row("C10"),
        arguments: [0, 1] as [UInt64]
    )
    func simulated(half: UInt64) async throws {
        var (operations, faults, broken) = (0, 0, 0)
        for seed in stride(from: half, to: Self.seeds, by: 2) {
            let result = try CacheSimulation.run(seed: seed)
            (operations, faults) = (operations + result.events.operations, faults + result.faults)
            if !result.violations.isEmpty {
                broken += 1
                Issue.record("seed \(seed): \(result.events.story(of: result.violations))")
            }
            await Task.yield()
        }
        print(
            "cache checker | simulation, half \(half) | \(operations) operations | \(faults) faults | \(broken) seeds broken"
        )
    }
}
