// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastTesting
import Testing

@Suite("The promises of shared caches", .timeLimit(.minutes(15)))
struct PromiseTests {
    @Test("three processes keep them under random faults", arguments: 0..<12 as Range<UInt64>)
    func simulated(part: UInt64) async throws {
        for seed in part * 9..<(part + 1) * 9 {
            let result = try CacheSimulation.run(seed: seed)
            #expect(result.events.operations > 200)
            guard result.violations.isEmpty else {
                Issue.record("seed \(seed): \(result.story)")
                return
            }
            await Task.yield()
        }
    }
}
