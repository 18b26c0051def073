// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Refreshes and stale values in a shared cache", .timeLimit(.minutes(15)))
struct SharedRefreshTests {
    private static let halfway = tenSeconds.with { $0.refreshAhead = .after(fraction: 0.5) }

    /// Reads a key several times, and gives background loads time to end.
    private func read(_ node: Node, _ value: String, runs: Counter) async throws -> String {
        var got = ""
        for _ in 0..<10 {
            got = try await node.value("k", value, runs: runs)
            #expect(await eventually { node.caches.report().loads == 0 })
        }
        return got
    }

    /// Waits until the first load has released its lock, because a refresh that finds it taken ends at once.
    private func awaitRelease(in shared: Shared) async {
        #expect(await eventually { shared.server.residue().isEmpty })
    }

    @Test(
        "an entry that is due is refreshed once in the background, although the tier has a fresh one",
        arguments: [true, false]
    )
    func ahead(hasLocks: Bool) async throws {
        try await withNodes(1, options: Self.halfway, hasLocks: hasLocks) { (shared, nodes) async throws in
            let runs = Counter()
            _ = try await nodes[0].value("k", "old", runs: runs)
            await self.awaitRelease(in: shared)
            shared.clock.advance(by: .seconds(6))
            let reads = shared.tier.counts.reads
            let first = try await nodes[0].value("k", "new", runs: runs)
            #expect(first == "old")
            #expect(await eventually { nodes[0].cache.cached("k") == "new" })
            let last = try await self.read(nodes[0], "newer", runs: runs)
            #expect(last == "new")
            #expect(runs.value == 2)
            // One read, and another one under the lock.
            #expect(shared.tier.counts.reads - reads <= 2)
        }
    }

    @Test("also with XFetch")
    func probably() async throws {
        let options = tenSeconds.with { $0.refreshAhead = .probabilistic(beta: 100) }
        try await withNodes(1, options: options) { (shared, nodes) async throws in
            let runs = Counter()
            _ = try await nodes[0].cache.value(for: "k") {
                runs.next()
                shared.clock.advance(by: .milliseconds(500))
                return "old"
            }
            await self.awaitRelease(in: shared)
            // Reads refresh the entry unless a random number is below 0.012, in this process and in others.
            shared.clock.advance(by: .milliseconds(9400))
            _ = try await self.read(nodes[0], "new", runs: runs)
            #expect(runs.value > 1)
        }
    }

    @Test("one of several processes refreshes an entry, and the others get its value")
    func oneForAll() async throws {
        try await withNodes(3, options: Self.halfway) { (shared, nodes) async throws in
            let (gate, runs) = (Gate(), Counter())
            for node in nodes { _ = try await node.value("k", "old", runs: runs) }
            #expect(runs.value == 1)
            await self.awaitRelease(in: shared)
            shared.clock.advance(by: .seconds(6))
            let first = try await nodes[0].cache.value(for: "k") {
                runs.next()
                await gate.pass()
                return "new"
            }
            #expect(first == "old")
            await gate.arrived()
            for node in nodes[1...] {
                let meanwhile = try await self.read(node, "other", runs: runs)
                #expect(meanwhile == "old")
            }
            gate.open()
            #expect(await eventually { nodes[0].cache.cached("k") == "new" })
            for node in nodes {
                #expect(await eventually { node.cache.cached("k") != "old" })
                let last = try await self.read(node, "other", runs: runs)
                #expect(last == "new")
            }
            #expect(runs.value == 2)
        }
    }

    @Test("a value that one process has found to be gone replaces no error in another one")
    func gone() throws {
        let options = tenSeconds.with { ($0.staleIfError, $0.negativeTimeToLive) = (.seconds(3600), .seconds(1)) }
        try simulateNodes(2, options: options) { shared, nodes in
            for node in nodes { _ = try await node.value("k", "old") }
            try await shared.clock.sleep(for: .seconds(11))
            _ = try? await nodes[0].cache.value(for: "k") { throw NotFound() }
            try await shared.clock.sleep(for: .seconds(11))
            await #expect(throws: Failure.self) { try await nodes[1].cache.value(for: "k") { throw Failure() } }
        }
    }
}
