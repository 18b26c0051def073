// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastCache

@Suite("A lock orders a shared cache", .timeLimit(.minutes(15)))
struct LockOrderTests {
    enum Mode: CaseIterable {
        case through, batched, journalled

        func writing(_ source: Source) -> CacheWriting<String, String> {
            switch self {
            case .through: .through { try await source.write([$0]) }
            case .batched: .behind(source)
            case .journalled: .behind(source, journal: PaperJournal()) { $0.maximumDelay = .seconds(300) }
            }
        }
    }

    private final class Link: Sendable {
        let isCut = Mutex(false)

        func tier(to inner: any CacheTier) -> any CacheTier {
            @Sendable func check() throws {
                if self.isCut.withLock({ $0 }) { throw CacheError(.tierUnavailable, "the link is cut") }
            }
            var tier = ForwardingTier(inner: inner)
            tier.beforeRead = check
            tier.beforeRemoval = check
            tier.beforeWrite = { _ in try check() }
            return tier
        }
    }

    /// Two processes that get no messages of each other.
    private struct Scene: Sendable {
        let shared: Shared
        let source = Source()
        /// The link from the first process to the tier.
        let link = Link()
        let first: Node
        let second: Node

        init(_ mode: Mode, clock: ManualClock) throws {
            let source = self.source
            self.shared = Shared(clock: clock)
            self.first = try Node(
                self.shared,
                tier: self.link.tier(to: self.shared.tier),
                hasBus: false,
                hasLocks: true
            ) { $0.writing = mode.writing(source) }
            self.second = try Node(self.shared, hasBus: false, hasLocks: true) { $0.writing = mode.writing(source) }
            source.put("100", for: "a")
        }

        func loading(_ node: Node) -> LoadingCache<String, String> {
            node.cache.withLoader { [source] key in
                guard let value = source.rows[key] else { throw NotFound() }
                return value
            }
        }

        func readUnderLock(_ node: Node) async throws -> String {
            try await node.locks.withLock("price", mode: .shared) { _ in try await self.loading(node).value(for: "a") }
        }

        func pass(_ seconds: Double) async throws { try await self.shared.clock.sleep(for: .seconds(seconds)) }
    }

    private func play(_ mode: Mode, _ body: @escaping @Sendable (Scene) async throws -> Void) throws {
        try simulate { clock in
            let scene = try Scene(mode, clock: clock)
            try await scene.first.run { try await scene.second.run { try await body(scene) } }
        }
    }

    @Test(arguments: Mode.allCases)
    func `each kind of read under a lock sees the last write, and a hit outside needs no round trip`(mode: Mode) throws
    {
        try self.play(mode) { scene in
            let reader = scene.loading(scene.second)
            #expect(try await reader.value(for: "a") == "100")
            try await scene.first.cache.writeToSource("101", for: "a")
            let reads = scene.shared.tier.counts.reads
            _ = try await reader.value(for: "a")
            #expect(scene.shared.tier.counts.reads == reads)
            try await scene.second.locks.withLock("price") { _ in
                #expect(reader.cached("a") == nil && !reader.contains("a"))
                let batch = try await reader.values(for: ["a", "b"])
                #expect(batch == ["a": "101"])
                try await scene.first.cache.writeToSource("102", for: "a")
                #expect(try await reader.get("a") == "102")
                try await scene.first.cache.writeToSource("103", for: "a")
                #expect(try await reader.value(for: "a") == "103")
            }
        }
    }

    @Test(arguments: Mode.allCases)
    func `replicas that take turns under a lock lose no count`(mode: Mode) throws {
        try self.play(mode) { scene in
            for turn in 0..<20 {
                let node = turn.isMultiple(of: 2) ? scene.first : scene.second
                try await node.locks.withLock("count") { _ in
                    let old = try await scene.loading(node).value(for: "a")
                    try await node.cache.writeToSource(Self.raised(old), for: "a")
                }
                if turn.isMultiple(of: 3) { scene.shared.tier.evict("a", in: "test") }
            }
            try await scene.pass(301)
            #expect(scene.source.rows["a"] == "120" && !scene.source.isBroken)
        }
    }

    @Test(arguments: Mode.allCases)
    func `a read under a lock loads while the tier is down`(mode: Mode) throws {
        try self.play(mode) { scene in
            _ = try await scene.readUnderLock(scene.second)
            scene.shared.tier.fault = .fail
            scene.source.put("101", for: "a")
            #expect(try await scene.readUnderLock(scene.second) == "101")
            let written: Void? = try? await scene.first.cache.writeToSource("102", for: "a")
            #expect((written != nil) == (mode == .journalled))
            #expect(try await scene.readUnderLock(scene.second) == (written == nil ? "101" : "102"))
        }
    }

    @Test func `a read under a lock sees a commit whose call has failed`() throws {
        try self.play(.through) { scene in
            scene.source.fail { _ in Failure() }
            await #expect(throws: Failure.self) { try await scene.first.cache.writeToSource("101", for: "a") }
            _ = try await scene.readUnderLock(scene.second)
            scene.source.put("101", for: "a")
            #expect(try await scene.readUnderLock(scene.second) == "101")
        }
    }

    @Test func `one process merges its journalled changes, and a reader does not hurry them`() throws {
        try self.play(.journalled) { scene in
            for number in 1...5 { try await scene.first.cache.writeToSource("\(number)", for: "a") }
            #expect(try await scene.readUnderLock(scene.second) == "5" && scene.source.calls.isEmpty)
            try await scene.pass(301)
            #expect(scene.source.calls.joined().map(\.value) == ["5"])
            #expect(try await scene.first.locks.holders(of: "cache-write/test/a").isEmpty)
        }
    }

    @Test func `a change that the source cannot take is not overtaken`() throws {
        try self.play(.journalled) { scene in
            scene.source.fail { _ in Failure() }
            try await scene.first.cache.writeToSource("101", for: "a")
            let error = await #expect(throws: CacheError.self) {
                try await scene.second.cache.writeToSource("0", for: "a")
            }
            #expect(error?.code == .conflict)
            try await scene.first.cache.writeToSource("102", for: "a")
            #expect(try await scene.readUnderLock(scene.second) == "102")
        }
    }

    @Test func `a slow lock store is no outage for a writer that waits for a key`() throws {
        try self.play(.journalled) { scene in
            try await scene.first.cache.writeToSource("101", for: "a")
            scene.second.store.deadline = .seconds(2)
            scene.second.store.plan.delay = .milliseconds(600) ... .milliseconds(600)
            #expect(try await scene.loading(scene.second).update("a", Self.raised) == "102")
        }
    }

    @Test func `an outage of the lock store ends the wait of a writer for a key`() throws {
        try self.play(.journalled) { scene in
            scene.source.fail { _ in Failure() }
            try await scene.first.cache.writeToSource("101", for: "a")
            let update = Task.simulated { try await scene.loading(scene.second).update("a", Self.raised) }
            try await scene.pass(2.5)
            scene.second.store.setCutOff(true)
            #expect(await #expect(throws: CacheError.self) { try await update.value }?.code == .lockUnavailable)
            #expect(scene.shared.clock.elapsed < .seconds(20))
        }
    }

    @Test(arguments: [0.0, 301])
    func `a change that has missed the tier is read and updated, and then the tier counts again`(pause: Double) throws {
        try self.play(.journalled) { scene in
            try await scene.first.cache.writeToSource("101", for: "a")
            scene.link.isCut.withLock { $0 = true }
            try await scene.first.cache.writeToSource("102", for: "a")
            try await scene.pass(pause)
            #expect(try await scene.readUnderLock(scene.second) == "102")
            try await scene.first.cache.writeToSource("200", for: "a")
            #expect(try await scene.loading(scene.second).update("a", Self.raised) == "201")
            scene.link.isCut.withLock { $0 = false }
            try await scene.pass(301)
            #expect(try await scene.second.locks.holders(of: "cache-stale/test").isEmpty)
            #expect(try await scene.readUnderLock(scene.second) == "201")
            scene.source.put("not to be loaded", for: "a")
            #expect(try await scene.readUnderLock(scene.second) == "201")
        }
    }

    @Test func `an old value that was loaded while a change waited is not read when its removal fails`() throws {
        try self.play(.journalled) { scene in
            try await scene.first.cache.writeToSource("101", for: "a")
            scene.shared.tier.evict("a", in: "test")
            #expect(try await scene.loading(scene.second).value(for: "a") == "100")
            scene.link.isCut.withLock { $0 = true }
            #expect(try await scene.readUnderLock(scene.second) == "101")
        }
    }

    @Test func `a change that neither the tier nor the source has fails a read under a lock`() throws {
        try self.play(.journalled) { scene in
            try await scene.first.cache.writeToSource("101", for: "a")
            scene.link.isCut.withLock { $0 = true }
            scene.source.fail { _ in Failure() }
            try await scene.first.cache.writeToSource("102", for: "a")
            let error = await #expect(throws: CacheError.self) { try await scene.readUnderLock(scene.second) }
            #expect(error?.code == .conflict)
        }
    }

    @Test func `a writer that is cut off blocks its key for one lease`() throws {
        try self.play(.journalled) { scene in
            try await scene.first.cache.writeToSource("101", for: "a")
            scene.first.store.setCutOff(true)
            try await scene.second.cache.writeToSource("102", for: "a")
            #expect(scene.shared.clock.elapsed <= .seconds(7))
            scene.first.store.setCutOff(false)
            #expect(try await scene.readUnderLock(scene.first) == "102")
        }
    }

    @Test func `a writer that has lost its lock leaves no older value in the cache`() throws {
        try self.play(.journalled) { scene in
            scene.shared.tier.fault = .delay(.milliseconds(100))
            let write = Task.simulated { try await scene.first.cache.writeToSource("old", for: "a") }
            try await scene.pass(0.05)
            _ = try await scene.second.locks.forceRelease("cache-write/test/a")
            // The holder learns of the loss.
            let lease = try #require(scene.first.cache.memory.source?.behind?.state.withLock { $0.holds["a"]?.lease })
            #expect(await #expect(throws: LockError.self) { try await lease.renew() }?.code == .lost)
            try await write.value
            scene.shared.tier.fault = .none
            let found = try await scene.second.cache.get("a")
            #expect(found == nil)
        }
    }

    @Test(arguments: [false, true])
    func `a restart during an outage loses no update`(losesEntry: Bool) throws {
        try simulate { clock in
            let scene = try Scene(.journalled, clock: clock)
            let journal = PaperJournal()
            func restarted() throws -> Node {
                try Node(scene.shared, hasBus: false, hasLocks: true) {
                    $0.writing = .behind(scene.source, journal: journal)
                }
            }
            scene.source.fail { _ in Failure() }
            let (before, after) = (try restarted(), try restarted())
            try await before.run { try await scene.loading(before).update("a", Self.raised) }
            if losesEntry { scene.shared.tier.evict("a", in: "test") }
            try await scene.pass(6)
            try await scene.second.run {
                try await after.run {
                    try await scene.pass(2)
                    let read = try? await scene.readUnderLock(scene.second)
                    #expect(read == (losesEntry ? nil : "101"))
                    scene.source.fail(nil)
                    try await scene.pass(31)
                    #expect(try await scene.loading(scene.second).update("a", Self.raised) == "102")
                }
            }
        }
    }

    // MARK: - Updates

    private static func raised(_ old: String?) -> String { String((old.flatMap { Int($0) } ?? 0) + 1) }

    @Test(arguments: Mode.allCases)
    func `a counter that is raised by update is exact`(mode: Mode) throws {
        try self.play(mode) { scene in
            try await withThrowingDiscardingTaskGroup { group in
                for node in [scene.first, scene.second, scene.first] {
                    group.addTask { for _ in 0..<10 { try await scene.loading(node).update("a", Self.raised) } }
                }
            }
            #expect(try await scene.readUnderLock(scene.first) == "130")
            #expect(try await scene.loading(scene.first).update("new", Self.raised) == "1")
            #expect(try await scene.loading(scene.second).update("new") { _ in nil } == nil)
            try await scene.pass(301)
            #expect(scene.source.rows == ["a": "130"])
        }
    }

    @Test(arguments: Mode.allCases)
    func `an update without a loader or a lock, or whose closure throws, changes nothing`(mode: Mode) throws {
        try self.play(mode) { scene in
            let refusal = await #expect(throws: CacheError.self) {
                try await scene.first.cache.update("a", Self.raised)
            }
            #expect(refusal?.code == .invalidArgument)
            await #expect(throws: Failure.self) {
                try await scene.loading(scene.first).update("a") { _ in throw Failure() }
            }
            try await scene.pass(1)
            #expect(try await scene.first.locks.holders(of: "cache-write/test/a").isEmpty)
            scene.first.store.setCutOff(true)
            let outage = await #expect(throws: CacheError.self) {
                try await scene.loading(scene.first).update("a", Self.raised)
            }
            #expect(outage?.code == .lockUnavailable)
            #expect(scene.source.calls.isEmpty && scene.first.statistics.pendingWrites == 0)
        }
    }

    @Test func `an update that has lost its lock does not succeed`() throws {
        try self.play(.through) { scene in
            let gate = Gate()
            scene.source.wait(at: gate)
            let update = Task.simulated { try await scene.loading(scene.first).update("a", Self.raised) }
            try await scene.pass(1)
            _ = try await scene.second.locks.forceRelease("cache-write/test/a")
            try await scene.pass(6)
            gate.open()
            #expect(await #expect(throws: CacheError.self) { try await update.value }?.code == .conflict)
        }
    }

    // MARK: - Tags

    @Test(arguments: [Mode.through, .batched], [true, false])
    func `a written entry is reached by the tags that its loader can set`(mode: Mode, takesContext: Bool) throws {
        try self.play(mode) { scene in
            let cache = scene.first.cache
            _ = takesContext ? cache.withLoader { _, _ in "loaded" } : cache.withLoader { _ in "loaded" }
            try await cache.writeToSource("written", for: "a")
            try await cache.set("set", for: "b")
            try await cache.writeToSource("tagged", for: "c", options: cache.options.with { $0.tags = ["own"] })
            #expect(try await cache.get("a") == "written")
            try await cache.invalidate(tag: "venue")
            let left = try await [cache.get("a"), cache.get("b"), cache.get("c")]
            #expect(left == (takesContext ? [nil, nil, "tagged"] : ["written", "set", "tagged"]))
        }
    }
}
