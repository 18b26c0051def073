// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastCache

@Suite("Loads of many keys: limits, timeouts and stale values", .timeLimit(.minutes(15)))
struct BulkLimitTests {
    @Test("a load of any number of missing keys counts once for the limits")
    func anyNumber() async throws {
        try await withCache { cache in
            let runs = Counter()
            let values = try await cache.values(for: (0..<5000).map { "k\($0)" }) { keys in
                runs.next()
                return Dictionary(uniqueKeysWithValues: keys.map { ($0, "v") })
            }
            #expect(values.count == 5000 && runs.value == 1)
        }
    }

    @Test("callers that leave a load of one or many keys do not block the cache", arguments: [true, false])
    func callersLeave(isBulk: Bool) async throws {
        try await withCache { cache in
            let gate = Gate()
            let keys = (0..<64).map { "k\($0)" }
            let callers =
                isBulk
                ? [
                    Task {
                        _ = try await cache.values(for: keys) { _ in
                            await gate.pass()
                            return [:]
                        }
                    }
                ]
                : keys.map { key in
                    Task {
                        _ = try await cache.value(for: key) {
                            await gate.pass()
                            return "v"
                        }
                    }
                }
            await gate.arrived(callers.count)
            for caller in callers { caller.cancel() }
            for caller in callers { _ = try? await caller.value }
            let value = try await cache.value(for: "other") { "v" }
            #expect(value == "v")
            #expect(cache.statistics().abandonedLoads == 64)
            gate.open()
        }
    }

    @Test("a loader that ignores cancellation counts after one second, once for all of its keys")
    func lingering() async throws {
        let clock = ManualClock()
        var configuration = CacheServiceConfiguration()
        configuration.maximumAbandoned = 2
        try await withCache(clock: clock, service: configuration) { cache in
            let gate = Gate()
            for number in 0..<2 {
                let caller = Task {
                    _ = try await cache.values(for: (0..<10).map { "\(number)/\($0)" }) { _ in
                        await gate.pass()
                        return [:]
                    }
                }
                await gate.arrived(number + 1)
                caller.cancel()
                _ = try? await caller.value
                clock.advance(by: .seconds(2))
                #expect(await eventually { cache.lingeringLoaders == number + 1 })
            }
            let error = await #expect(throws: CacheError.self) { try await cache.value(for: "other") { "v" } }
            #expect(error?.code == .bulkheadFull)
            gate.open()
            #expect(await eventually { cache.lingeringLoaders == 0 })
            let value = try await cache.value(for: "other") { "v" }
            #expect(value == "v")
        }
    }

    @Test func `the tag of one key of a batch invalidates no other`() throws {
        try simulateNodes(2) { configuration in
            configuration.tags = { ["row/\($0)"] }
        } _: { shared, nodes in
            let batches = Kept<[String]>()
            for node in [nodes[0], nodes[1], nodes[0]] {
                _ = try await node.cache.values(for: ["a", "b", "c"]) { keys in
                    batches.add(keys.sorted())
                    return ["a": "1", "b": "2"]
                }
                try await node.cache.invalidate(tag: batches.all.count == 1 ? "row/b" : "row/c")
                try await shared.clock.settle()
            }
            #expect(batches.all == [["a", "b", "c"], ["b"], ["c"]])
        }
    }

    @Test("all keys of a call share one soft timeout")
    func softTimeout() throws {
        let options = tenSeconds.with {
            $0.staleIfError = .seconds(60)
            $0.softTimeout = .milliseconds(100)
        }
        try simulate { clock in
            try await withCache(clock: clock, options: options) { cache in
                let keys = (0..<20).map { "k\($0)" }
                _ = try await cache.values(for: keys) { Dictionary(uniqueKeysWithValues: $0.map { ($0, "v") }) }
                clock.advance(by: .seconds(11))
                let gate = Gate()
                let start = clock.now
                let values = try await cache.values(for: keys) { _ in
                    await gate.pass()
                    return [:]
                }
                #expect(values.count == 20)
                #expect(start.duration(to: clock.now) == .milliseconds(100))
                gate.open()
            }
        }
    }

    @Test("a stale value that may be served is refreshed by a load that is marked as background")
    func revalidates() async throws {
        let options = tenSeconds.with { $0.staleWhileRevalidate = .seconds(60) }
        try await withNodes(1, options: options) { shared, nodes in
            let runs = Counter()
            let isBackground = Kept<Bool>()
            let load = { @Sendable () async throws -> String? in
                try await nodes[0].cache.values(for: ["a"]) { keys, context in
                    isBackground.add(context.isBackground)
                    return ["a": "v\(runs.next())"]
                }["a"]
            }
            let first = try await load()
            #expect(first == "v1")
            shared.clock.advance(by: .seconds(11))
            let second = try await load()
            #expect(second == "v1")
            #expect(await eventuallyAsync { try await load() == "v2" })
            #expect(isBackground.all == [false, true])
        }
    }

    @Test("a loader gets the present value of a single key, and can report that it is not modified")
    func unmodified() async throws {
        let clock = ManualClock()
        try await withCache(clock: clock, options: tenSeconds.with { $0.staleIfError = .seconds(60) }) { cache in
            let present = Kept<String?>()
            for _ in 0..<3 {
                let values = try await cache.values(for: ["a"]) { _, context in
                    present.add(context.stale?.value)
                    guard context.stale?.entityTag != "e" else { return ["a": try context.notModified()] }
                    context.entityTag = "e"
                    return ["a": "v\(present.all.count)"]
                }
                #expect(values == ["a": "v1"])
                clock.advance(by: .seconds(11))
            }
            #expect(present.all == [nil, "v1", "v1"])
        }
    }

    @Test("a stale value that only the tier has is served after the soft or the hard timeout")
    func staleInTier() throws {
        for softTimeout in [Duration.milliseconds(100), nil] {
            let options = tenSeconds.with {
                $0.staleIfError = .seconds(60)
                $0.softTimeout = softTimeout
                $0.hardTimeout = .seconds(2)
            }
            try simulateNodes(2, options: options) { shared, nodes in
                _ = try await nodes[0].value("a", "old")
                shared.clock.advance(by: .seconds(11))
                let gate = Gate()
                let caller = Task.simulated {
                    try await nodes[1].cache.value(for: "a") {
                        await gate.pass()
                        return "new"
                    }
                }
                await gate.arrived()
                let value = try await caller.value
                #expect(value == "old")
                gate.open()
            }
        }
    }

    @Test("a value that a tag invalidated in the tier is not served to later callers, however late the load is")
    func invalidInTier() throws {
        let options = tenSeconds.with {
            $0.staleIfError = .seconds(60)
            $0.softTimeout = .milliseconds(100)
            $0.hardTimeout = .seconds(2)
        }
        try simulateNodes(2, options: options) { shared, nodes in
            try await nodes[0].cache.set("old", for: "a", options: options.with { $0.tags = ["t"] })
            shared.clock.advance(by: .seconds(11))
            let gate = Gate()
            let first = Task.simulated {
                try await nodes[1].cache.value(for: "a") {
                    await gate.pass()
                    return "new"
                }
            }
            await gate.arrived()
            try await nodes[1].cache.invalidate(tag: "t")
            let second = Task.simulated { try await nodes[1].cache.value(for: "a") { "new" } }
            _ = try? await first.value
            let value = try? await second.value
            #expect(value != "old")
            gate.open()
        }
    }

    @Test("readers do not repeat a refresh ahead of expiry whose loader disables caching")
    func unwantedAhead() async throws {
        let clock = ManualClock()
        let options = tenSeconds.with { $0.refreshAhead = .after(fraction: 0.5) }
        try await withCache(clock: clock, options: options) { cache in
            let runs = Counter()
            let read = { @Sendable () async throws -> String in
                try await cache.value(for: "a") { context in
                    if runs.next() > 1 { context.skipCaching() }
                    return "v"
                }
            }
            _ = try await read()
            clock.advance(by: .seconds(6))
            for number in 1...20 {
                _ = try await read()
                #expect(await eventually { cache.statistics().loads >= min(number + 1, 2) })
            }
            #expect(runs.value == 2)
            clock.advance(by: .seconds(1))
            _ = try await read()
            #expect(await eventually { runs.value == 3 })
        }
    }
}
