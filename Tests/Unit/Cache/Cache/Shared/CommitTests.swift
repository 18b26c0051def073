// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCore
import HoldfastOperators
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastCache

@Suite("What follows a change of the tier", .timeLimit(.minutes(15)))
struct CommitTests {
    enum Change: CaseIterable {
        case set, update, writeThrough, writeBehind, readFromSource
    }

    /// Why memory does not take the new entry.
    enum Obstacle: CaseIterable {
        case invalidatedTag, endedLifetime
    }

    @Test(
        "a process does not read its old value when memory declines the new one",
        arguments: Change.allCases,
        Obstacle.allCases
    )
    func declined(_ change: Change, obstacle: Obstacle) throws {
        let source = Source()
        try simulateNodes(1, options: CacheOptions()) {
            if change == .writeThrough { $0.writing = .through(source) }
            if change == .writeBehind { $0.writing = .behind(source, journal: PaperJournal()) }
        } _: { shared, nodes in
            let cache = nodes[0].cache
            #expect(try await nodes[0].value("k", "old") == "old")
            let options = CacheOptions().with {
                $0.tags = ["new"]
                $0.consistency = .source
                if obstacle == .endedLifetime { $0.timeToLive = .milliseconds(10) }
            }
            shared.tier.fault = .delay(.milliseconds(40))
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    try await shared.clock.sleep(for: .milliseconds(20))
                    if obstacle == .invalidatedTag { cache.memory.invalidate(tag: "new") }
                }
                switch change {
                case .set: try await cache.set("new", for: "k", options: options)
                case .update: try await cache.update("k", options: options) { _ in "new" }
                case .writeThrough, .writeBehind: try await cache.writeToSource("new", for: "k", options: options)
                case .readFromSource: _ = try await cache.value(for: "k", options: options) { "new" }
                }
                try await group.waitForAll()
            }
            #expect(cache.cached("k") != "old")
            #expect(try await nodes[0].value("k", "new") == "new")
        }
    }

    @Test("a change replaces memory whose version is higher, as after a server has lost its data")
    func versionsGoBack() throws {
        try simulateNodes(1, options: CacheOptions()) { shared, nodes in
            let cache = nodes[0].cache
            try await cache.set("old", for: "k")
            let hash = BoxedKey.hash(of: "k")
            let update = TierUpdate(
                content: cache.memory.typed.box(value: "old"),
                version: .max - 1,
                lifetime: Lifetime(),
                tags: [],
                generation: 1
            )
            cache.core.apply(update, to: cache.box("k"), watch: KeyWatch())
            #expect(cache.memory.typed.locked(hash) { $0.peek("k", hash: hash)?.1.version } == UInt64.max - 1)
            try await shared.clock.sleep(for: .milliseconds(1))
            try await cache.set("new", for: "k")
            #expect(try await cache.get("k") == "new")
        }
    }

    @Test("a load that one change has superseded also learns of the next one")
    func twoChanges() throws {
        try simulateNodes(1, options: CacheOptions()) { shared, nodes in
            let (cache, gate) = (nodes[0].cache, Gate())
            let lock = try await nodes[0].locks.acquire(Resource(loadOf: "k", in: "test"))
            async let first = cache.value(for: "k") {
                await gate.pass()
                return "old"
            }
            try await shared.clock.settle()
            // The load gets its lock after this change, so its value is still good for the tier.
            try await cache.remove("k")
            await lock.release()
            await gate.arrived()
            try await cache.set("new", for: "k")
            shared.tier.forget()
            gate.open()
            #expect(try await first == "old")
            #expect(try await cache.get("k", consistency: .confirmed) != "old")
        }
    }

    @Test func `a load from before an invalidation is not stored in a tier that has restarted since`() throws {
        try simulateNodes(2) { shared, nodes in
            _ = try await nodes[0].cache.value(for: "k", tags: ["t"]) {
                try await nodes[1].cache.invalidate(tag: "t")
                shared.tier.tier.restart()
                return "old"
            }
            #expect(try await nodes[1].cache.value(for: "k") { "new" } == "new")
            #expect(try await nodes[0].cache.get("k") == "new")
        }
    }

    @Test("a load that began before a change is not stored after the entry has expired", arguments: [false, true])
    func shortLivedChange(isUpdate: Bool) throws {
        try simulateNodes(2, options: CacheOptions()) { shared, nodes in
            shared.bus.fault = .fail
            async let loaded = nodes[1].cache.value(for: "k") {
                try await shared.clock.sleep(for: .seconds(20))
                return "old"
            }
            try await shared.clock.sleep(for: .seconds(1))
            let (cache, options) = (nodes[0].cache, CacheOptions().with { $0.timeToLive = .seconds(1) })
            if isUpdate {
                try await cache.update("k", options: options) { _ in "new" }
            } else {
                try await cache.set("new", for: "k", options: options)
            }
            #expect(try await loaded == "old")
            #expect(try await cache.get("k", consistency: .confirmed) == nil)
        }
    }

    @Test("services drop a key whose removal by an operator has lost its reply")
    func operatorWithoutReply() throws {
        try simulateNodes(1) { shared, nodes in
            try await nodes[0].cache.set("old", for: "k")
            var tier = ForwardingTier(inner: shared.tier)
            tier.afterRemoval = { throw CacheError(.tierUnavailable, "the reply is lost") }
            let editor = TierEditor(try TierInspector(tier, namespace: "test"), bus: shared.bus)
            await #expect(throws: CacheError.self) { try await editor.remove(["k"]) }
            try await shared.clock.settle()
            #expect(nodes[0].cache.cached("k") == nil)
        }
    }

    @Test("the end of a written-behind change leaves the entry of the next one", arguments: 0..<12)
    func laterChange(step: Int) throws {
        let source = Source()
        try simulateNodes(2, options: CacheOptions()) {
            $0.writing = .behind(source, journal: PaperJournal()) { $0.maximumDelay = .seconds(1) }
        } _: { shared, nodes in
            shared.tier.fault = .delay(.milliseconds(10))
            let start = shared.clock.now
            try await nodes[0].cache.writeToSource("first", for: "k")
            // The source takes the first change after a second.
            try await shared.clock.sleep(until: start + .milliseconds(975 + 5 * step), tolerance: nil)
            try await nodes[0].cache.writeToSource("second", for: "k")
            try await shared.clock.sleep(for: .milliseconds(200))
            #expect(try await nodes[1].cache.get("k", consistency: .confirmed) == "second")
        }
    }
}

@Suite("One verdict on an entry", .timeLimit(.minutes(15)))
struct VerdictTests {
    @Test("reads, explanations and operators agree that any invalidation ends an entry with unknown tags")
    func anyTag() throws {
        try simulateNodes(2) { shared, nodes in
            try await nodes[0].cache.set("v", for: "k", options: tenSeconds.with { $0.tags = [CacheLimits.anyTag] })
            try await nodes[0].cache.invalidate(tag: "other")
            #expect(try await nodes[1].cache.get("k") == nil)
            #expect(await nodes[1].cache.explain("k").tier?.standing == .invalidated(.tag(CacheLimits.anyTag)))
            let found = try await TierInspector(shared.tier, namespace: "test").inspect(["k"])
            #expect(found.first?.envelope != nil && found.first?.standing == nil)
        }
    }

    @Test(
        "an explanation knows the removals that have not reached the tier",
        arguments: [nil, InvalidationScope.prefix("k")]
    )
    func pending(_ scope: InvalidationScope?) throws {
        try simulateNodes(1) { shared, nodes in
            let cache = nodes[0].cache
            try await cache.set("v", for: "k")
            shared.tier.fault = .fail
            if scope == nil { try? await cache.remove("k") } else { try? await cache.invalidate(prefix: "k") }
            shared.tier.fault = .none
            #expect(await cache.explain("k").tier?.standing == scope.map { .invalidated($0) } ?? .removed)
            #expect(try await shared.tier.read(["k"], in: "test").entries.first?.payload != nil)
        }
    }

    typealias Situation = ReadDecision.Situation

    static let decisions: [(Situation, ReadDecision)] = [
        (Situation(), .load(keepsStale: false)),
        (Situation(hasLoad: true), .join(keepsStale: false)),
        (Situation(hasFailure: true, hasLoad: true), .fail),
        (Situation(entry: .fresh, hasFailure: true), .serve(nil)),
        (Situation(entry: .refreshing), .refresh(nil)),
        (Situation(entry: .refreshing, hasLoad: true), .serve(nil)),
        (Situation(entry: .revalidating), .refresh(.revalidating)),
        (Situation(entry: .revalidating, hasLoad: true), .serve(.revalidating)),
        (Situation(entry: .backingOff), .serve(.resting)),
        (Situation(entry: .stale), .load(keepsStale: true)),
        (Situation(entry: .needsRevalidation, isShared: true, hasLoad: true), .join(keepsStale: true)),
        (Situation(entry: .fresh, isUnconfirmed: true, isShared: true), .load(keepsStale: false)),
        (Situation(entry: .fresh, isUnconfirmed: true, isShared: true, isTierDown: true), .serve(.tierOutage)),
        (Situation(entry: .stale, isUnconfirmed: true, isShared: true, isTierDown: true), .load(keepsStale: true)),
        (Situation(level: .confirmed, entry: .refreshing), .serve(nil)),
        (Situation(level: .confirmed, entry: .revalidating), .load(keepsStale: true)),
        (Situation(level: .confirmed, entry: .fresh, isShared: true), .load(keepsStale: false)),
        (Situation(level: .confirmed, entry: .backingOff, hasFailure: true), .fail),
        (Situation(level: .source, entry: .fresh, hasFailure: true), .load(keepsStale: true)),
    ]

    @Test("what a read does with memory", arguments: Self.decisions)
    func decision(_ situation: Situation, _ expected: ReadDecision) { #expect(ReadDecision(situation) == expected) }
}
