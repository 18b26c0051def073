// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Tasks under a lock that has a waiter", .timeLimit(.minutes(15)))
struct LeaderTasksTests {
    @Test("they wait for another process that loads the key", arguments: [true, false])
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
            #expect(loads.value == 1)
        }
    }

    @Test(arguments: [Duration.seconds(10), .seconds(60)])
    func `a loader elsewhere that needs their lock ends with an error that names the cause`(timeout: Duration) throws {
        try simulateNodes(2) { shared, nodes in
            @Sendable func read(in node: Node, within timeout: Duration) async -> String {
                do {
                    return try await node.cache.value(for: "a", options: tenSeconds.with { $0.hardTimeout = timeout }) {
                        try await node.locks.withLock("leader") { _ in "rates" }
                    }
                } catch {
                    return (error as? CacheError)?.message ?? "\(error)"
                }
            }
            let other = Task.simulated {
                try await shared.clock.sleep(for: .milliseconds(100))
                return await read(in: nodes[1], within: .seconds(30))
            }
            let own = try await nodes[0].locks.withLock("leader") { _ in
                try await shared.clock.sleep(for: .milliseconds(200))
                return await read(in: nodes[0], within: timeout)
            }
            // Whoever gives up first ends the cycle, and the other process gets the value.
            if timeout < .seconds(30) {
                #expect(own.contains("a loader in another process, which must not take a lock"))
                #expect(try await other.value == "rates")
            } else {
                #expect(try await other.value.contains("the loader has waited for the lock leader"))
                #expect(own == "rates")
            }
        }
    }
}
