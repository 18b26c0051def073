// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// A source with one value for all keys, whose loads read it first and then take their time.
private final class Row: Sendable {
    private struct State {
        var value = "old"
        var loads = 0
        var running = 0
        var mostAtOnce = 0
    }

    private let clock: ManualClock
    private let state = Mutex(State())

    init(_ clock: ManualClock) { self.clock = clock }

    var loads: Int { self.state.withLock { $0.loads } }
    var mostAtOnce: Int { self.state.withLock { $0.mostAtOnce } }

    func change(to value: String) { self.state.withLock { $0.value = value } }

    func load(taking duration: Duration = .seconds(1)) async throws -> String {
        let value = self.state.withLock { state in
            state.loads += 1
            state.running += 1
            state.mostAtOnce = max(state.mostAtOnce, state.running)
            return state.value
        }
        defer { self.state.withLock { $0.running -= 1 } }
        try await self.clock.sleep(for: duration)
        return value
    }
}

extension Node {
    fileprivate func options(_ level: CacheOptions.Consistency) -> CacheOptions {
        self.cache.options.with { $0.consistency = level }
    }

    fileprivate func read(_ level: CacheOptions.Consistency, from row: Row, taking duration: Duration = .seconds(1))
        async throws -> String
    {
        try await self.cache.value(for: "k", options: self.options(level)) { try await row.load(taking: duration) }
    }
}

private func code(of call: () async throws -> Void) async -> CacheError.Code? {
    do {
        try await call()
        return nil
    } catch {
        return (error as? CacheError)?.code
    }
}

private let tagged = tenSeconds.with { $0.tags = ["t"] }
private let lenient = tenSeconds.with {
    ($0.staleWhileRevalidate, $0.staleIfError, $0.softTimeout) = (.seconds(60), .seconds(60), .milliseconds(10))
}

@Suite("Consistency levels", .timeLimit(.minutes(5)))
struct ConsistencyTests {
    enum Change: CaseIterable {
        case set, remove, expire, tag, prefix, all

        func apply(to cache: SharedCache<String, String>) async throws {
            switch self {
            case .set: try await cache.set("new", for: "k")
            case .remove: try await cache.remove("k")
            case .expire: try await cache.expire("k")
            case .tag: try await cache.invalidate(tag: "t")
            case .prefix: try await cache.invalidate(prefix: "k")
            case .all: try await cache.invalidateAll()
            }
        }
    }

    // MARK: - Confirmed

    @Test("a confirmed read sees a change whose message is lost", arguments: Change.allCases)
    func lostMessage(_ change: Change) throws {
        try simulateNodes(2, options: tagged) { shared, nodes in
            let row = Row(shared.clock)
            _ = try await nodes[0].read(.memory, from: row)
            shared.bus.lose(next: 100)
            row.change(to: "new")
            try await change.apply(to: nodes[1].cache)
            #expect(try await nodes[0].read(.memory, from: row) == "old")
            #expect(try await nodes[0].cache.get("k", consistency: .confirmed) == (change == .set ? "new" : nil))
            #expect(try await nodes[0].read(.confirmed, from: row) == "new")
            #expect(try await nodes[0].read(.confirmed, from: row) == "new")
            #expect(nodes[0].cache.cached("k") == "new")
            #expect(row.loads == (change == .set ? 1 : 2))
        }
    }

    @Test("a confirmed read does not take the result of a load from before a change", arguments: Change.allCases)
    func earlierLoad(_ change: Change) throws {
        try simulateNodes(2, options: tagged) { shared, nodes in
            let row = Row(shared.clock)
            shared.bus.lose(next: 100)
            let early = Task.simulated { try await nodes[0].read(.confirmed, from: row) }
            try await shared.clock.sleep(for: .milliseconds(100))
            row.change(to: "new")
            try await change.apply(to: nodes[1].cache)
            #expect(try await nodes[0].read(.confirmed, from: row) == "new")
            #expect(try await early.value == "old")
        }
    }

    @Test("confirmed reads of a missing key in several processes cause one load", arguments: 0..<5 as Range<UInt64>)
    func noStampede(seed: UInt64) throws {
        try simulateNodes(3, seed: seed) { shared, nodes in
            let row = Row(shared.clock)
            try await withThrowingDiscardingTaskGroup { group in
                for index in 0..<60 {
                    group.addTask {
                        try await shared.clock.sleep(for: .milliseconds(index * 20))
                        #expect(
                            try await nodes[index % 3].read(index % 2 == 0 ? .memory : .confirmed, from: row) == "old"
                        )
                    }
                }
            }
            #expect(row.loads == 1)
        }
    }

    @Test("while the tier is down, a confirmed read throws, and the other levels work")
    func outage() throws {
        try simulateNodes(1, options: lenient) { shared, nodes in
            let (node, row) = (nodes[0], Row(shared.clock))
            _ = try await node.read(.memory, from: row)
            shared.tier.fault = .fail
            for _ in 0..<5 {
                #expect(await code { _ = try await node.read(.confirmed, from: row) } == .tierUnavailable)
                #expect(await code { _ = try await node.cache.get("k", consistency: .confirmed) } == .tierUnavailable)
            }
            row.change(to: "new")
            #expect(try await node.read(.memory, from: row) == "old")
            #expect(try await node.read(.source, from: row) == "new")
            #expect(try await node.read(.memory, from: row) == "new")
            shared.tier.fault = .none
            try await shared.clock.sleep(for: .seconds(2))
            #expect(await code { _ = try await node.read(.confirmed, from: row) } == nil)
        }
    }

    @Test("the absence of a value is confirmed like a value, and an error backs off")
    func negativeAndErrors() throws {
        try simulateNodes(2, options: lenient) { shared, nodes in
            let (node, runs) = (nodes[0], Counter())
            func read(_ key: String, throwing error: any Error) async throws {
                _ = try await node.cache.value(for: key, options: node.options(.confirmed)) { () -> String in
                    runs.next()
                    throw error
                }
            }
            shared.bus.lose(next: 100)
            for _ in 0..<2 { await #expect(throws: NotFound.self) { try await read("k", throwing: NotFound()) } }
            try await nodes[1].cache.set("new", for: "k")
            #expect(try await node.read(.confirmed, from: Row(shared.clock)) == "new")
            try await shared.clock.sleep(for: .seconds(11))
            for _ in 0..<2 { await #expect(throws: Failure.self) { try await read("k", throwing: Failure()) } }
            #expect(runs.value == 2)
        }
    }

    // MARK: - Both

    @Test("stale values are not returned", arguments: [CacheOptions.Consistency.confirmed, .source])
    func noStaleValue(_ level: CacheOptions.Consistency) throws {
        try simulateNodes(2, options: lenient) { shared, nodes in
            let row = Row(shared.clock)
            _ = try await nodes[0].read(.memory, from: row)
            try await shared.clock.sleep(for: .seconds(11))
            for node in nodes {
                await #expect(throws: Failure.self) {
                    try await node.cache.value(for: "k", options: node.options(level)) { () -> String in throw Failure()
                    }
                }
            }
            try await shared.clock.sleep(for: .seconds(1))
            row.change(to: "new")
            #expect(try await nodes[0].read(level, from: row) == "new")
        }
    }

    @Test("a loader that reads its own key gets an error", arguments: [CacheOptions.Consistency.confirmed, .source])
    func nested(_ level: CacheOptions.Consistency) throws {
        try simulateNodes(1) { _, nodes in
            let (cache, options) = (nodes[0].cache, nodes[0].options(level))
            @Sendable func read(_ outer: String, through inner: String) async throws -> String {
                try await cache.value(for: outer, options: options) {
                    try await cache.value(for: inner, options: options) { "inner" }
                }
            }
            let value = try await read("a", through: "b")
            #expect(value == "inner")
            #expect(await code { _ = try await read("k", through: "k") } == .recursive)
        }
    }

    @Test(
        "keys that wait for an earlier load are loaded together",
        arguments: [CacheOptions.Consistency.confirmed, .source]
    )
    func batch(_ level: CacheOptions.Consistency) throws {
        try simulateNodes(2) { shared, nodes in
            let (row, keys) = (Row(shared.clock), ["a", "b", "c"])
            let batches = Kept<[String]>()
            @Sendable func read() async throws -> Set<String> {
                let values = try await nodes[0].cache.values(for: keys, options: nodes[0].options(level)) { keys in
                    batches.add(keys.sorted())
                    let value = try await row.load()
                    return Dictionary(uniqueKeysWithValues: keys.map { ($0, value) })
                }
                #expect(values.count == keys.count)
                return Set(values.values)
            }
            shared.bus.lose(next: 100)
            let early = Task.simulated { try await read() }
            try await shared.clock.sleep(for: .milliseconds(100))
            row.change(to: "new")
            try await nodes[1].cache.invalidateAll()
            #expect(try await read() == ["new"])
            #expect(try await early.value == ["old"])
            // Locks guard these loads. A load releases them after its callers have their values, and the lock of its
            // lowest key last, so the next load can get that lock later than the others.
            let next = batches.all.dropFirst()
            #expect(next == [keys] || Set(next) == [["b", "c"], ["a"]])
            try await shared.clock.settle()
            let before = batches.all.count
            #expect(try await read() == ["new"])
            #expect(batches.all.dropFirst(before) == (level == .source ? [keys] : []))
        }
    }

    @Test("the level of a cache applies to all its reads", arguments: [CacheOptions.Consistency.confirmed, .source])
    func levelOfCache(_ level: CacheOptions.Consistency) throws {
        try simulateNodes(1, options: tenSeconds.with { $0.consistency = level }) { shared, nodes in
            let cache = nodes[0].cache
            try await cache.set("set", for: "k")
            let reads = shared.tier.counts.reads
            #expect(cache.cached("k") == nil && !cache.contains("k"))
            #expect(try await cache.get("k", consistency: .memory) == "set")
            #expect(try await nodes[0].read(.memory, from: Row(shared.clock)) == "set")
            #expect(shared.tier.counts.reads == reads)
            #expect(await code { _ = try await cache.get("k") } == (level == .source ? .invalidArgument : nil))
            #expect(try await nodes[0].value("k", "loaded") == (level == .source ? "loaded" : "set"))
            #expect(shared.tier.counts.reads >= reads + 2)
        }
    }

    @Test("a queued write is newer than the source, and another process does not replace it")
    func writeBehind() throws {
        let source = Source()
        source.fail { _ in Failure() }
        let behind: @Sendable (inout CacheConfiguration<String, String>) -> Void = {
            $0.writing = .behind(source, journal: PaperJournal()) { $0.maximumAttempts = nil }
        }
        try simulateNodes(2, configure: behind) { shared, nodes in
            let row = Row(shared.clock)
            try await nodes[0].cache.writeToSource("new", for: "k")
            #expect(try await nodes[0].read(.source, from: row) == "new")
            #expect(try await nodes[1].read(.source, from: row, taking: .zero) == "old")
            for node in nodes { #expect(try await node.read(.confirmed, from: row) == "new") }
        }
    }

    // MARK: - Source

    @Test("reads from the source that arrive during a load share the next one", arguments: 0..<5 as Range<UInt64>)
    func oneRunningOneNext(seed: UInt64) throws {
        try simulateNodes(2, seed: seed) { shared, nodes in
            let row = Row(shared.clock)
            let first = Task.simulated { try await nodes[0].read(.source, from: row) }
            try await shared.clock.sleep(for: .milliseconds(100))
            row.change(to: "new")
            try await withThrowingDiscardingTaskGroup { group in
                for index in 0..<80 {
                    group.addTask {
                        try await shared.clock.sleep(for: .milliseconds(index * 10))
                        #expect(try await nodes[0].read(.source, from: row) == "new")
                    }
                }
            }
            #expect(try await first.value == "old")
            #expect(try await nodes[1].read(.memory, from: row) == "new")
            #expect(row.loads == 2 && row.mostAtOnce == 1)
        }
    }

    @Test("a read from the source waits for the lock of another process, and does not take its value")
    func otherProcess() throws {
        try simulateNodes(2) { shared, nodes in
            let row = Row(shared.clock)
            let early = Task.simulated { try await nodes[1].read(.memory, from: row) }
            try await shared.clock.sleep(for: .milliseconds(100))
            row.change(to: "new")
            #expect(try await nodes[0].read(.source, from: row) == "new")
            #expect(try await early.value == "old")
            try await shared.clock.settle()
            #expect(try await nodes[1].read(.memory, from: row) == "new")
            #expect(row.loads == 2 && row.mostAtOnce == 1)
        }
    }

    @Test("without locks, an older load does not prevail, whether it ends first or last", arguments: [500, 2000])
    func olderLoad(milliseconds: Int) throws {
        try simulateNodes(2, options: tenSeconds.with { $0.coordination = .process }) { shared, nodes in
            let row = Row(shared.clock)
            let early = Task.simulated {
                try await nodes[1].read(.memory, from: row, taking: .milliseconds(milliseconds))
            }
            try await shared.clock.sleep(for: .milliseconds(100))
            row.change(to: "new")
            #expect(try await nodes[0].read(.source, from: row) == "new")
            #expect(try await early.value == "old")
            try await shared.clock.settle()
            for node in nodes { #expect(try await node.read(.memory, from: row) == "new") }
        }
    }

    @Test("a result that is not cached removes the old value; an error leaves it to other readers")
    func notCached() throws {
        try simulateNodes(2, options: tenSeconds.with { $0.negativeTimeToLive = .zero }) { _, nodes in
            func read(throwing error: any Error) async {
                _ = try? await nodes[0].cache.value(for: "k", options: nodes[0].options(.source)) { () -> String in
                    throw error
                }
            }
            try await nodes[1].cache.set("old", for: "k")
            await read(throwing: Failure())
            #expect(try await nodes[0].value("k", "loaded") == "old")
            await read(throwing: NotFound())
            #expect(nodes[0].cache.cached("k") == nil)
            #expect(try await nodes[1].cache.get("k", consistency: .confirmed) == nil)
        }
    }

    @Test("a cache of one process confirms its own memory, and a reader that is cancelled leaves the load alone")
    func local() throws {
        try simulate { clock in
            try await withCache(clock: clock, options: lenient) { cache in
                let row = Row(clock)
                @Sendable func read(_ level: CacheOptions.Consistency) async throws -> String {
                    try await cache.value(for: "k", options: lenient.with { $0.consistency = level }) {
                        try await row.load()
                    }
                }
                let early = Task.simulated { try await read(.memory) }
                try await clock.settle()
                row.change(to: "new")
                let cancelled = Task.simulated { try await read(.source) }
                try await clock.settle()
                cancelled.cancel()
                await #expect(throws: CancellationError.self) { try await cancelled.value }
                #expect(try await read(.source) == "new")
                #expect(try await early.value == "old")
                #expect(try await read(.confirmed) == "new")
                #expect(row.loads == 2)
                row.change(to: "newest")
                cache.expire("k")
                #expect(try await read(.confirmed) == "newest")
            }
        }
    }

    // MARK: - Time to live in memory

    @Test("after its time in memory, a value comes from the tier", arguments: ["set", "load", "read", "get"])
    func memoryTimeToLive(origin: String) throws {
        try simulateNodes(2, options: lenient.with { $0.memoryTimeToLive = .seconds(2) }) { shared, nodes in
            shared.bus.lose(next: 100)
            if origin != "load" { try await nodes[origin == "set" ? 0 : 1].cache.set("old", for: "k") }
            if origin == "get" { _ = try await nodes[0].cache.get("k") }
            #expect(try await nodes[0].value("k", "old") == "old")
            try await shared.clock.sleep(for: .milliseconds(1900))
            #expect(nodes[0].cache.cached("k") == "old")
            try await shared.clock.sleep(for: .milliseconds(200))
            #expect(nodes[0].cache.cached("k") == nil)
            #expect(try await nodes[0].value("k", "loaded") == "old")
            try await nodes[1].cache.set("new", for: "k")
            try await shared.clock.sleep(for: .seconds(2))
            #expect(try await nodes[0].value("k", "loaded") == "new")
            #expect(
                await code {
                    try await nodes[0].cache.set("", for: "k", options: lenient.with { $0.memoryTimeToLive = .zero })
                } == .invalidArgument
            )
        }
    }
}
