// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The balance of batches", .timeLimit(.minutes(15)))
struct BatchBalanceTests {
    private static func read(_ keys: Range<Int>, in node: Node, on clock: ManualClock) async throws {
        _ = try await node.cache.values(for: keys.map(String.init)) { keys in
            try await clock.sleep(for: .milliseconds(20))
            return Dictionary(uniqueKeysWithValues: keys.map { ($0, "row") })
        }
    }

    @Test("a batch saves one call of the loader, and only if it makes none")
    func saved() throws {
        try simulateNodes(2) { shared, nodes in
            for page in 0..<100 { try await Self.read(page..<page + 50, in: nodes[0], on: shared.clock) }
            #expect(nodes[0].statistics.balance.saved == .zero)
            for node in nodes {
                for page in 0..<10 { try await Self.read(page..<page + 50, in: node, on: shared.clock) }
                #expect(abs(node.statistics.balance.saved / .milliseconds(200) - 1) < 0.01)
            }
        }
    }

    @Test("a shared cache whose hits a local one would have too gets advice")
    func advice() throws {
        try simulateNodes(1) { shared, nodes in
            shared.tier.fault = .delay(.milliseconds(5))
            for page in 0..<25 {
                for _ in 0..<20 { try await Self.read(page * 50..<(page + 1) * 50, in: nodes[0], on: shared.clock) }
            }
            let balance = nodes[0].statistics.balance
            #expect(balance.saved > balance.cost)
            #expect(balance.advice != nil)
        }
    }
}
