// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Loads in several processes", .timeLimit(.minutes(15)))
struct SharedLoadTests {
    @Test(
        "five processes load a missing key once, and the others are woken without polling",
        arguments: [true, false]
    )
    func once(hasBus: Bool) async throws {
        try await withNodes(5, hasBus: hasBus) { (shared, nodes) async throws in
            let (gate, runs) = (Gate(), Counter())
            try await withThrowingTaskGroup(of: String.self) { group in
                for node in nodes {
                    for _ in 0..<20 {
                        group.addTask {
                            try await node.cache.value(for: "k") {
                                runs.next()
                                await gate.pass()
                                return "v"
                            }
                        }
                    }
                }
                await gate.arrived()
                #expect(await eventually { nodes.map { $0.statistics.misses }.reduce(0, +) == 100 })
                // The clock stands still until the end, so a process that polled would wait for ever.
                gate.open()
                for try await value in group { #expect(value == "v") }
            }
            #expect(runs.value == 1)
            #expect(shared.tier.counts.writes == 1)
            #expect(nodes.map { $0.statistics.loads }.reduce(0, +) == 1)
            #expect(nodes.map { $0.statistics.tierHits }.reduce(0, +) == 4)
            for node in nodes { #expect(node.cache.cached("k") == "v") }
        }
    }

    @Test("a slow key does not delay another one in any process (spring-data-redis 2890)")
    func keysAreApart() async throws {
        try await withNodes(2) { (_, nodes) async throws in
            let gate = Gate()
            async let slow = nodes[0].cache.value(for: "slow") {
                await gate.pass()
                return "late"
            }
            await gate.arrived()
            for node in nodes { #expect(try await node.value("quick", "v") == "v") }
            gate.open()
            #expect(try await slow == "late")
        }
    }

    @Test("when the loading process dies, another one loads after the lease, and the late write is rejected")
    func takeover() throws {
        try simulateNodes(3, loadLease: .seconds(2)) { shared, nodes in
            let (first, second) = (Gate(), Gate())
            let tokens = Kept<FencingToken?>()
            let dead = Task.simulated {
                try await nodes[0].cache.value(for: "k") { context in
                    tokens.add(context.fencingToken)
                    await first.pass()
                    return "old"
                }
            }
            await first.arrived()
            let next = Task.simulated {
                try await nodes[1].cache.value(for: "k") { context in
                    tokens.add(context.fencingToken)
                    await second.pass()
                    return "new"
                }
            }
            try await shared.clock.settle()
            #expect(nodes[1].statistics.misses == 1 && nodes[1].store.calls > 0)
            nodes[0].store.setCutOff(true)
            #expect(second.arrivals == 0)
            // The lease, and the tolerance for clocks.
            try await shared.clock.sleep(for: .milliseconds(2400))
            #expect(second.arrivals == 1)
            // The first process comes back and releases its lock. If it released that of the second, a third one would
            // load.
            nodes[0].store.setCutOff(false)
            let third = Task.simulated { try await nodes[2].value("k", "third") }
            try await shared.clock.settle()
            #expect(nodes[2].statistics.misses == 1)
            second.open()
            #expect(try await next.value == "new")
            #expect(try await third.value == "new")
            first.open()
            #expect(try await dead.value == "old")
            #expect(nodes[0].statistics.supersededLoads == 1)
            #expect(nodes[0].cache.cached("k") == nil)
            for node in nodes { #expect(try await node.value("k", "again") == "new") }
            let got = tokens.all
            #expect(got.count == 2)
            if let one = got.first ?? nil, let two = got.last ?? nil { #expect(one < two) }
        }
    }

    @Test("a removal rejects earlier loads for as long as any call may take")
    func longLoad() async throws {
        try await withNodes(2, hasBus: false, hasLocks: false) { (shared, nodes) async throws in
            let gate = Gate()
            let options = tenSeconds.with { $0.hardTimeout = CacheLimits.longestLoad }
            let slow = Task {
                try await nodes[0].cache.value(for: "k", options: options) {
                    await gate.pass()
                    return "old"
                }
            }
            await gate.arrived()
            try await nodes[1].cache.remove("k")
            shared.clock.advance(by: CacheLimits.longestLoad - .seconds(1))
            gate.open()
            let (old, new) = (try await slow.value, try await nodes[1].value("k", "new"))
            #expect(old == "old")
            #expect(new == "new")
        }
    }

    @Test("a load releases its lock at once when the key is removed, in any process", arguments: [0, 1])
    func supersededLock(remover: Int) throws {
        try simulateNodes(2) { shared, nodes in
            let gate = Gate()
            let old = Task.simulated {
                try await nodes[0].cache.value(for: "k") {
                    await gate.pass()
                    return "old"
                }
            }
            await gate.arrived()
            try await nodes[remover].cache.remove("k")
            let start = shared.clock.now
            let fresh = try await nodes[remover].value("k", "new")
            #expect(fresh == "new")
            #expect(start.duration(to: shared.clock.now) < .seconds(2))
            gate.open()
            let late = try await old.value
            #expect(late == "old")
            let last = try await nodes[1].value("k", "other")
            #expect(last == "new")
        }
    }

    @Test("a caller with a short timeout leaves the key to those that wait longer")
    func shortDeadline() async throws {
        try await withNodes(2) { (shared, nodes) async throws in
            let (gate, runs) = (Gate(), Counter())
            let hasty = Task {
                try await nodes[0].cache.value(for: "k", options: tenSeconds.with { $0.hardTimeout = .seconds(1) }) {
                    await gate.pass()
                    return "never"
                }
            }
            await gate.arrived()
            let patient = Task { try await nodes[1].value("k", "v", runs: runs) }
            #expect(await eventually { nodes[1].statistics.misses == 1 })
            shared.clock.advance(by: .seconds(1))
            await #expect(throws: CacheError.self) { try await hasty.value }
            #expect(try await patient.value == "v")
            #expect(runs.value == 1)
            gate.open()
            #expect(await eventually { nodes[0].statistics.abandonedLoads == 1 })
            #expect(try await nodes[1].value("k", "other") == "v")
        }
    }

    @Test("after a loader throws, the next process can load the key at once")
    func failure() async throws {
        try await withNodes(2) { (_, nodes) async throws in
            let gate = Gate()
            let failing = Task {
                try await nodes[0].cache.value(for: "k") { () -> String in
                    await gate.pass()
                    throw Failure(number: 1)
                }
            }
            await gate.arrived()
            let next = Task { try await nodes[1].value("k", "v") }
            #expect(await eventually { nodes[1].statistics.misses == 1 })
            gate.open()
            await #expect(throws: Failure(number: 1)) { try await failing.value }
            #expect(try await next.value == "v")
        }
    }

    @Test("a caller that leaves while the process waits for the lock leaves nothing behind")
    func leaves() async throws {
        try await withNodes(3) { (_, nodes) async throws in
            let (gate, runs) = (Gate(), Counter())
            let leader = Task {
                try await nodes[0].cache.value(for: "k") {
                    await gate.pass()
                    throw Failure(number: 1)
                }
            }
            await gate.arrived()
            let calls = nodes[1].store.calls
            let leaver = Task { try await nodes[1].value("k", "never", runs: runs) }
            #expect(await eventually { nodes[1].store.calls > calls })
            leaver.cancel()
            await #expect(throws: CancellationError.self) { try await leaver.value }
            gate.open()
            _ = await leader.result
            #expect(try await nodes[2].value("k", "v") == "v")
            #expect(runs.value == 0)
        }
    }

    @Test("one process refreshes a stale value, and the others do not wait for it")
    func staleInTheBackground() async throws {
        let options = tenSeconds.with { $0.staleWhileRevalidate = .seconds(60) }
        try await withNodes(3, options: options) { (shared, nodes) async throws in
            for node in nodes { #expect(try await node.value("k", "old") == "old") }
            shared.clock.advance(by: .seconds(11))
            let (gate, runs) = (Gate(), Counter())
            for _ in 0..<5 {
                for node in nodes {
                    let value = try await node.cache.value(for: "k") {
                        runs.next()
                        await gate.pass()
                        return "new"
                    }
                    #expect(value == "old")
                }
            }
            await gate.arrived()
            gate.open()
            let hasNews = await eventually {
                nodes.allSatisfy {
                    $0.cache.cached("k") == "new" || $0.statistics.misses > 1 || $0.cache.cached("k") == nil
                }
            }
            #expect(hasNews)
            #expect(await eventually { nodes.map { $0.statistics.loads }.reduce(0, +) == 2 })
            #expect(runs.value == 1)
            for node in nodes {
                let isNew = await eventuallyAsync {
                    // A refresh that did not get the lock is tried again after a pause.
                    shared.clock.advance(by: .milliseconds(1))
                    return try await node.value("k", "other") == "new"
                }
                #expect(isNew)
            }
            #expect(runs.value == 1)
        }
    }

    @Test("an entry has the same lifetime in all processes")
    func age() async throws {
        try await withNodes(2) { (shared, nodes) async throws in
            #expect(try await nodes[0].value("k", "1") == "1")
            shared.clock.advance(by: .seconds(6))
            #expect(try await nodes[1].value("k", "2") == "1")
            shared.clock.advance(by: .seconds(3))
            #expect(nodes[1].cache.cached("k") == "1")
            shared.clock.advance(by: .seconds(2))
            #expect(nodes[1].cache.cached("k") == nil)
            #expect(try await nodes[1].value("k", "3") == "3")
        }
    }

    @Test("the absence of a value is shared")
    func negative() async throws {
        try await withNodes(2) { (_, nodes) async throws in
            await #expect(throws: NotFound.self) {
                try await nodes[0].cache.value(for: "k") { () -> String in throw NotFound() }
            }
            await #expect(throws: NotFound.self) { try await nodes[1].value("k", "v") }
            #expect(nodes[1].statistics.loads == 0)
        }
    }

    @Test("a value that is too large for the tier is cached in memory, and each process loads it once")
    func tooLarge() async throws {
        try await withNodes(2, maximumSharedValue: 100) { (shared, nodes) async throws in
            let large = String(repeating: "x", count: 200)
            for node in nodes {
                for _ in 0..<2 { #expect(try await node.value("k", large) == large) }
                #expect(node.statistics.loads == 1)
                #expect(node.statistics.unshared == 1)
            }
            #expect(try await shared.tier.read(["k"], in: "test").entries[0].payload == nil)
            await #expect(throws: CacheError.self) { try await nodes[0].cache.set(large, for: "k") }
        }
    }

    @Test("a key that is too long for the tier is still loaded")
    func strangeKey() async throws {
        try await withNodes(1) { (shared, nodes) async throws in
            let key = String(repeating: "k", count: CacheLimits.maximumKey + 1)
            #expect(try await nodes[0].value(key, "v") == "v")
            #expect(nodes[0].cache.cached(key) == "v")
            #expect(shared.tier.counts.reads == 0)
        }
    }

    @Test("many processes load many keys at the same time, each key once")
    func stress() async throws {
        try await withNodes(4) { (shared, nodes) async throws in
            let runs = Kept<String>()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for node in nodes {
                    for number in 0..<100 {
                        group.addTask {
                            let key = "k\(number)"
                            let value = try await node.cache.value(for: key) {
                                runs.add(key)
                                await Task.yield()
                                return "v\(number)"
                            }
                            #expect(value == "v\(number)")
                        }
                    }
                }
                try await group.waitForAll()
            }
            #expect(runs.all.sorted() == (0..<100).map { "k\($0)" }.sorted())
        }
    }

    @Test("one loader gets those of many keys that no other process has or is loading")
    func bulk() async throws {
        try await withNodes(2) { (shared, nodes) async throws in
            let gate = Gate()
            #expect(try await nodes[1].value("there", "1") == "1")
            let busy = Task {
                try await nodes[1].cache.value(for: "busy") {
                    await gate.pass()
                    return "2"
                }
            }
            await gate.arrived()
            let asked = Kept<[String]>()
            let writes = shared.tier.counts.writes
            let all = Task {
                try await nodes[0].cache.values(for: ["there", "busy", "cold 1", "cold 2", "none"]) { keys in
                    asked.add(keys.sorted())
                    return ["cold 1": "3", "cold 2": "4"]
                }
            }
            #expect(await eventually { shared.tier.counts.writes == writes + 1 })
            gate.open()
            #expect(try await busy.value == "2")
            let values = try await all.value
            #expect(values == ["there": "1", "busy": "2", "cold 1": "3", "cold 2": "4"])
            #expect(asked.all == [["cold 1", "cold 2", "none"]])
            #expect(try await nodes[1].value("cold 1", "x") == "3")
            await #expect(throws: NotFound.self) { try await nodes[1].value("none", "x") }
        }
    }

    @Test("processes that wait for the lock of a removed key load it once, because each reads the tier first")
    func removedInLine() throws {
        try simulateNodes(4) { shared, nodes in
            let (gate, runs) = (Gate(), Counter())
            let leader = Task.simulated { () async throws -> String in
                try await nodes[0].cache.value(for: "a") {
                    await gate.pass()
                    return "old"
                }
            }
            await gate.arrived()
            let others = nodes.dropFirst().map { node in
                Task.simulated { try await node.cache.value(for: "a") { "new \(runs.next())" } }
            }
            let resource = Resource(loadOf: "a", in: "test")
            try await shared.clock.settle()
            #expect(try await nodes[0].locks.status(of: resource).waiters.count == 3)
            try await nodes[0].cache.remove("a")
            var values: Set<String> = []
            for other in others { values.insert(try await other.value) }
            #expect(values == ["new 1"] && runs.value == 1)
            gate.open()
            let old = try await leader.value
            #expect(old == "old")
            let now = try await nodes[0].value("a", "newer")
            #expect(now == "new 1")
        }
    }
}

/// As ``eventually(_:)``, for a condition that is asynchronous.
func eventuallyAsync(_ condition: () async throws -> Bool) async -> Bool {
    let end = ContinuousClock.now.advanced(by: .seconds(240))
    while (try? await condition()) != true {
        guard ContinuousClock.now < end else { return false }
        try? await Task.sleep(for: .milliseconds(1))
    }
    return true
}
