// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Callers that leave at any moment of a load or meet at its end, on a slow network.
@Suite("No lock and no load is left behind", .timeLimit(.minutes(15)))
struct SharedLeakTests {
    /// Delays each message by some milliseconds of the test's clock, so that each step of a load can be interrupted.
    private static func slowNetwork(_ shared: Shared, _ nodes: [Node], seed: UInt64) {
        var plan = FaultPlan()
        plan.delay = .milliseconds(1) ... .milliseconds(2)
        for node in nodes { node.store.plan = plan }
        shared.tier.fault = .delay(.milliseconds(2 + Int64(seed % 2)))
    }

    @Test(
        "a caller that is cancelled at any step of a load leaves no lock and no load (FusionCache 218)",
        arguments: [CacheOptions.Abandonment.cancel, .finish]
    )
    func cancelledAnywhere(abandonment: CacheOptions.Abandonment) throws {
        let options = tenSeconds.with { $0.abandonment = abandonment }
        let cutShort = Counter()
        for seed: UInt64 in 0..<30 {
            try simulateNodes(2, seed: seed, options: options) { shared, nodes in
                Self.slowNetwork(shared, nodes, seed: seed)
                let caller = Task.simulated {
                    try await nodes[0].cache.value(for: "k") {
                        try await shared.clock.sleep(until: shared.clock.now + .milliseconds(3), tolerance: nil)
                        return "v"
                    }
                }
                // A read, the lock, a read, the loader, the write and the release take about thirty milliseconds.
                try await shared.clock.sleep(for: .milliseconds(seed + 1))
                caller.cancel()
                try await shared.clock.wait("a load goes on, seed \(seed)") { nodes[0].caches.report().loads == 0 }
                let result = await caller.result
                if case .failure = result { cutShort.next() }
                try await shared.clock.wait("a lock is held, seed \(seed)") { shared.server.residue().isEmpty }
                #expect(shared.clock.elapsed < .seconds(2), "it was given back, and did not just end")
                // The next load works in this process and in another one.
                try await nodes[0].cache.remove("k")
                for node in nodes {
                    let next = try await node.value("k", "next")
                    #expect(next == "next", "seed \(seed)")
                }
            }
        }
        // Makes sure that callers were cancelled before the end of the load.
        #expect(cutShort.value > 10)
    }

    @Test("three callers that release and acquire the lock at the same time all get a value (aiocache 979)")
    func threeCallers() throws {
        for seed: UInt64 in 0..<12 {
            let options = tenSeconds.with { $0.coordination = .distributed }
            try simulateNodes(3, seed: seed, options: options) { shared, nodes in
                Self.slowNetwork(shared, nodes, seed: seed)
                let values = Kept<String>()
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for (number, node) in nodes.enumerated() {
                        group.addTask {
                            var generator = SeededGenerator(seed: seed * 3 + UInt64(number))
                            for round in 0..<8 {
                                let pause = generator.duration(in: .zero ... .milliseconds(12))
                                try await shared.clock.sleep(until: shared.clock.now + pause, tolerance: nil)
                                values.add(try await node.value("k", "\(number) \(round)"))
                                // Makes the next round compete for the lock again.
                                if generator.chance(0.5) { try await node.cache.remove("k") }
                            }
                        }
                    }
                    try await group.waitForAll()
                }
                #expect(values.all.count == 24)
                try await shared.clock.wait("a lock is held, seed \(seed)", atMost: .seconds(2)) {
                    shared.server.residue().isEmpty
                }
                #expect(nodes.allSatisfy { $0.statistics.loadFailures == 0 && $0.statistics.unlockedFills == 0 })
            }
        }
    }
}
