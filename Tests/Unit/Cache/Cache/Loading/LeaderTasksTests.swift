// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Tasks under a lock that has a waiter", .timeLimit(.minutes(15)))
struct LeaderTasksTests {
    @Test("they share one load while another process loads the key", arguments: [true, false])
    func oneLoad(isBatch: Bool) throws {
        try simulateNodes(2) { shared, nodes in
            let loads = Counter()
            @Sendable func load() async throws -> String {
                loads.next()
                try await shared.clock.sleep(for: .seconds(5))
                return "rates"
            }
            let other = Task.simulated { try await nodes[1].cache.value(for: "a", loader: load) }
            let standby = Task.simulated {
                try await shared.clock.sleep(for: .milliseconds(200))
                try await nodes[1].locks.withLock("leader") { _ in }
            }
            try await shared.clock.sleep(for: .milliseconds(100))
            let cache = nodes[0].cache
            try await nodes[0].locks.withLock("leader") { _ in
                try await withThrowingDiscardingTaskGroup { group in
                    for _ in 0..<200 {
                        group.addTask {
                            let value =
                                try await isBatch
                                ? cache.values(for: ["a"]) { _ in ["a": try await load()] }["a"]
                                : cache.value(for: "a", loader: load)
                            #expect(value == "rates")
                        }
                    }
                }
            }
            _ = try await (other.value, standby.value)
            #expect(loads.value == 2)
        }
    }
}
