// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastTesting
import Testing

@Suite("The promises of shared caches", .timeLimit(.minutes(15)))
struct PromiseTests {
    @Test("three processes keep them under random faults", arguments: 0..<10 as Range<UInt64>)
    func simulated(part: UInt64) async throws {
        for seed in part * 20..<(part + 1) * 20 {
            let result = try CacheSimulation.run(seed: seed)
            #expect(result.events.operations > 50)
            guard result.violations.isEmpty else {
                Issue.record("seed \(seed): \(result.events.story(of: result.violations))")
                return
            }
            await Task.yield()
        }
    }
}
