// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastSystem
import HoldfastTestSupport
import Testing

@Suite("The promises of shared caches in the simulation", .fault, .timeLimit(.minutes(55)))
struct PromiseTests {
    /// `HOLDFAST_SEEDS` sets another number of seeds, and `HOLDFAST_SEED` a single one.
    private static var seeds: Range<UInt64> {
        func number(_ name: String) -> UInt64? { getenv(name).flatMap { UInt64(String(cString: $0)) } }
        return number("HOLDFAST_SEED").map { $0..<$0 + 1 } ?? 0..<(number("HOLDFAST_SEEDS") ?? 2160)
    }

    @Test("three processes keep the promises of caches under random faults", .row("C10"))
    func simulated() async throws {
        var table = CheckerTable()
        for seed in Self.seeds {
            let run = try CacheSimulation.run(seed: seed)
            table.add(run)
            if !run.violations.isEmpty { Issue.record("seed \(seed): \(run.story)") }
            await Task.yield()
        }
        print(table)
    }
}
