// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("A load that ends after a newer entry has reached memory", .timeLimit(.minutes(15)))
struct LateLoadTests {
    @Test
    func `a load without the tier does not replace what a read has fetched meanwhile`() throws {
        try simulateNodes(2, options: CacheOptions()) { shared, nodes in
            try await nodes[1].cache.set("new", for: "k")
            try await shared.clock.settle()
            shared.tier.fault = .fail
            let gate = Gate()
            let load = Task.simulated {
                try await nodes[0].cache.value(for: "k") {
                    await gate.pass()
                    return "old"
                }
            }
            await gate.arrived()
            shared.tier.fault = .none
            try await shared.clock.sleep(for: .seconds(3))
            #expect(try await nodes[0].cache.get("k") == "new")
            gate.open()
            #expect(try await load.value == "old")
            #expect(nodes[0].cache.cached("k") == "new")
        }
    }
}
