// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastCache

@Suite("A write-through leaves no old value behind", .timeLimit(.minutes(15)))
struct HoldOffTests {
    /// A writer whose steps a test supplies.
    private struct Steps: CacheWriter {
        let steps: @Sendable () async throws -> Void

        func write(_ changes: [CacheChange<String, String>]) async throws { try await self.steps() }
    }

    /// A source with the row `a`, and a process that reads it.
    private struct Scene: Sendable {
        let shared: Shared
        let source = Source()
        let loads = Counter()
        let reader: Node

        init(_ clock: ManualClock, hasLocks: Bool) throws {
            self.shared = Shared(clock: clock)
            self.reader = try Node(self.shared, hasBus: true, hasLocks: hasLocks) { [source] in
                $0.writing = .through(source)
                $0.options.tags = ["t"]
            }
            self.source.put("old", for: "a")
        }

        func writer(_ steps: @escaping @Sendable () async throws -> Void) throws -> Node {
            try Node(self.shared, hasBus: true, hasLocks: true) { configuration in
                configuration.writing = .through(Steps(steps: steps))
                configuration.options.tags = ["t"]
            }
        }

        func read(_ level: CacheOptions.Consistency = .memory, in node: Node? = nil) async throws -> String {
            let cache = (node ?? self.reader).cache
            return try await cache.value(for: "a", options: cache.options.with { $0.consistency = level }) {
                self.loads.next()
                return self.source.rows["a"] ?? "none"
            }
        }

        func pass(_ seconds: Double) async throws { try await self.shared.clock.sleep(for: .seconds(seconds)) }

        /// Lets a process die in a write, after its steps; nothing of it reaches the tier from then on.
        func die(isRemoval: Bool = false, after steps: @escaping @Sendable () async throws -> Void) async throws {
            let (reached, reach) = AsyncStream<Void>.makeStream()
            let writer = try self.writer {
                try await steps()
                reach.finish()
                try await self.pass(3600)
            }
            await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    try await writer.run {
                        try await self.pass(0.1)
                        try await isRemoval
                            ? writer.cache.removeFromSource("a") : writer.cache.writeToSource("new", for: "a")
                    }
                }
                for await _ in reached {}
                self.shared.tier.fault = .fail
                group.cancelAll()
                while await group.nextResult() != nil {}
            }
            self.shared.tier.fault = .none
        }
    }

    private func play(hasLocks: Bool = true, _ body: @escaping @Sendable (Scene) async throws -> Void) throws {
        try simulate { clock in
            let scene = try Scene(clock, hasLocks: hasLocks)
            try await scene.reader.run {
                try await clock.settle()
                try await body(scene)
            }
        }
    }

    enum Meanwhile: CaseIterable { case nothing, read, readFromSource, remove, expire, tag, all, set }

    @Test("a writer that dies after its commit", arguments: Meanwhile.allCases, [true, false])
    func dies(meanwhile: Meanwhile, isCached: Bool) throws {
        try self.play(hasLocks: isCached) { scene in
            if isCached { #expect(try await scene.read() == "old") }
            try await scene.die(isRemoval: !isCached) {
                try await scene.pass(0.1)
                let cache = scene.reader.cache
                switch meanwhile {
                case .nothing, .read: break
                case .readFromSource: _ = try await scene.read(.source)
                case .remove: try await cache.remove("a")
                case .expire: try await cache.expire("a")
                case .tag: try await cache.invalidate(tag: "t")
                case .all: try await cache.invalidateAll()
                case .set: try await cache.set("old", for: "a")
                }
                if meanwhile != .nothing { #expect(try await scene.read() == "old") }
                scene.source.put("new", for: "a")
            }
            try await scene.pass(5.1)
            #expect(try await scene.read() == "new")
            #expect(try await scene.read(.confirmed) == "new")
            try await scene.pass(20)
            #expect(try await scene.read() == "new")
            let loads = scene.loads.value
            try await scene.pass(50)
            #expect(try await scene.read() == "new")
            #expect(scene.loads.value == loads)
        }
    }

    @Test("a slow writer fails no reader, and its commit may follow its death")
    func slow() throws {
        try self.play { scene in
            try await scene.die {
                for _ in 0..<400 {
                    let start = scene.shared.clock.elapsed
                    #expect(try await scene.read() == "old")
                    #expect(scene.shared.clock.elapsed - start < .milliseconds(100))
                    try await scene.pass(0.1)
                }
            }
            #expect(scene.loads.value < 12)
            try await scene.pass(9.9)
            #expect(try await scene.read() == "old")
            scene.source.put("new", for: "a")
            try await scene.pass(5.1)
            #expect(try await scene.read() == "new")
        }
    }

    @Test("the other processes are told of a write before its writer runs")
    func toldFirst() throws {
        try self.play { scene in
            #expect(try await scene.read() == "old")
            let writer = try scene.writer {
                try await scene.pass(0.01)
                #expect(scene.reader.cache.cached("a") == nil)
            }
            try await writer.run {
                try await scene.pass(0.1)
                scene.shared.bus.fault = .delay(.milliseconds(300))
                try await writer.cache.writeToSource("new", for: "a")
            }
        }
    }

    @Test("a tier of several servers keeps the hold-off of a removal")
    func sharded() throws {
        try simulate { clock in
            let tier = try ShardedTier(["a", "b"].map { .init($0, tier: MemoryCacheTier(clock: clock)) }, clock: clock)
            try await withCacheService(CacheService(tier: tier, clock: clock)) { service in
                let cache: SharedCache<String, String> = try service.sharedCache("c") {
                    $0.writing = .through(Steps { throw Failure() })
                }
                await #expect(throws: Failure.self) { try await cache.writeToSource("new", for: "a") }
                #expect(try await cache.value(for: "a") { "old" } == "old")
                try await clock.sleep(for: .seconds(5.1))
                #expect(try await cache.value(for: "a") { "new" } == "new")
            }
        }
    }

    @Test("a removal on a full tier takes effect, and is not repeated")
    func fullTier() throws {
        try simulate { clock in
            let isFull = Atomic(false)
            let refusals = Counter()
            var tier = ForwardingTier(inner: MemoryCacheTier(clock: clock))
            tier.beforeWrite = { namespace in
                guard isFull.load(ordering: .relaxed), namespace == "c" else { return }
                refusals.next()
                throw CacheError(.tierRefused, "the tier is full")
            }
            try await withCacheService(CacheService(tier: tier, clock: clock)) { service in
                let cache: SharedCache<String, String> = try service.sharedCache("c") {
                    $0.writing = .through(Steps {})
                }
                try await cache.set("removed", for: "a")
                isFull.store(true, ordering: .relaxed)
                try await cache.remove("a")
                #expect(try await tier.read(["a"], in: "c").entries[0].payload == nil)
                try await clock.sleep(for: .seconds(30))
                #expect(refusals.value == 1)
                #expect(service.failures[.invalidation] == nil)
            }
        }
    }

    @Test func `explain names a hold-off, and the lock of a write has its own label`() throws {
        try self.play { scene in
            let writer = try scene.writer {
                let explanation = await scene.reader.cache.explain("a")
                #expect(explanation.tier?.holdOff == .seconds(20))
                #expect(explanation.description.contains("in the hold-off of a write-through"))
                let lock = try await scene.reader.locks.status(of: "cache-write/test/a")
                #expect(lock.holders.first?.owner?.label == "cache write")
            }
            try await writer.run { try await writer.cache.writeToSource("new", for: "a") }
            #expect(await scene.reader.cache.explain("a").tier?.holdOff == nil)
        }
    }

    @Test func `a write whose lock service has failed leaves its hold-off for a write with the lock`() throws {
        try self.play { scene in
            let stopped = try await withLockService(store: MemoryStore(clock: scene.shared.clock)) { $0 }
            let service = try CacheService(tier: scene.shared.tier, locks: stopped, clock: scene.shared.clock)
            try await withCacheService(service) { service in
                let cache: SharedCache<String, String> = try service.sharedCache("test") {
                    $0.writing = .through(scene.source)
                }
                try await cache.writeToSource("later", for: "a")
            }
            // The source ignores this change, whose lock was granted before the other write began.
            let writer = try scene.writer {}
            try await writer.run { try await writer.cache.writeToSource("ignored", for: "a") }
            #expect(try await scene.read() == "later")
        }
    }

    enum Writer: CaseIterable { case fails, hangs }

    @Test(arguments: Writer.allCases, [Duration.seconds(60), .seconds(2)])
    func `a write leaves a stale value for a loader that fails or is late`(writer: Writer, ttl: Duration) throws {
        for isShared in [true, false] {
            try simulate { clock in
                let steps = Steps {
                    if writer == .hangs { try await clock.sleep(for: .seconds(30)) }
                    throw Failure()
                }
                func configure(_ configuration: inout CacheConfiguration<String, String>) {
                    configuration.writing = .through(steps)
                    configuration.options.timeToLive = ttl
                    configuration.options.staleWhileRevalidate = .seconds(600)
                    configuration.options.staleIfError = .seconds(3600)
                    configuration.options.softTimeout = .milliseconds(100)
                }
                let node = try Node(Shared(clock: clock), hasBus: true, hasLocks: true, configure)
                let local = try node.caches.cache("local", configure: configure)
                @Sendable func read(_ loader: @escaping @Sendable () async throws -> String) async throws -> String {
                    try await isShared
                        ? node.cache.value(for: "a", loader: loader) : local.value(for: "a", loader: loader)
                }
                try await node.run {
                    _ = try await read { "old" }
                    let write = Task.simulated {
                        try await isShared
                            ? node.cache.writeToSource("new", for: "a") : local.writeToSource("new", for: "a")
                    }
                    for second in 0..<40 {
                        try await clock.sleep(for: .seconds(1))
                        let value = try await read {
                            if second % 2 == 0 { try await clock.sleep(for: .milliseconds(500)) }
                            throw Failure()
                        }
                        #expect(value == "old")
                    }
                    await #expect(throws: Failure.self) { try await write.value }
                    // A source that answers is asked first, also with `staleWhileRevalidate`.
                    try await clock.sleep(for: .seconds(1))
                    #expect(try await read { "new" } == "new")
                    if isShared { try await node.cache.remove("a") } else { local.remove("a") }
                    await #expect(throws: Failure.self) { try await read { throw Failure() } }
                }
            }
        }
    }

    @Test(arguments: [0.5, 9.0], [false, true])
    func `a commit ends its own hold-off, and keeps that of another writer`(seconds: Double, isOwn: Bool) throws {
        try self.play { scene in
            let unlocked = try Node(scene.shared, hasBus: true, hasLocks: false) {
                $0.writing = .through(Steps { throw Failure() })
            }
            let writer = try scene.writer {
                if !isOwn { try? await unlocked.run { try await unlocked.cache.writeToSource("other", for: "a") } }
                try await scene.pass(seconds)
                #expect(try await scene.read() == "old")
                scene.source.put("new", for: "a")
            }
            try await writer.run {
                try await scene.pass(0.1)
                try await writer.cache.writeToSource("new", for: "a")
                try await scene.pass(0.1)
            }
            #expect(try await scene.read() == "new")
            scene.source.put("late", for: "a")
            try await scene.pass(5.1)
            #expect(try await scene.read() == (isOwn ? "new" : "late"))
        }
    }

    @Test("a thousand readers of a key whose writer has died cause one load for each loadLease")
    func manyReaders() throws {
        try self.play { scene in
            try await scene.die { scene.source.put("new", for: "a") }
            for round in 1...3 {
                try await withThrowingDiscardingTaskGroup { group in
                    for _ in 0..<1000 { group.addTask { () async throws in #expect(try await scene.read() == "new") } }
                }
                #expect(scene.loads.value == round)
                try await scene.pass(5.1)
            }
        }
    }

    @Test("a commit that arrives after the error of its writer", arguments: [true, false])
    func lateCommit(isShared: Bool) throws {
        try self.play { scene in
            let writer = try scene.writer { throw Failure() }
            let local =
                try writer.caches.cache("local") { $0.writing = .through(Steps { throw Failure() }) }
                as Cache<String, String>
            func read() async throws -> String {
                try await isShared ? scene.read() : local.value(for: "a") { scene.source.rows["a"] ?? "none" }
            }
            try await writer.run {
                await #expect(throws: Failure.self) {
                    try await isShared
                        ? writer.cache.writeToSource("new", for: "a") : local.writeToSource("new", for: "a")
                }
                try await scene.pass(9.5)
                #expect(try await read() == "old")
                scene.source.put("new", for: "a")
                try await scene.pass(5.1)
                #expect(try await read() == "new")
            }
        }
    }

    @Test("a write that succeeds costs its readers no load, and its value has its whole lifetime")
    func succeeds() throws {
        try self.play { scene in
            #expect(try await scene.read() == "old")
            let writer = try scene.writer {
                try await scene.pass(0.5)
                #expect(try await scene.read() == "old")
                scene.source.put("new", for: "a")
            }
            try await writer.run {
                try await writer.cache.writeToSource("new", for: "a")
                try await scene.pass(30)
            }
            #expect(try await scene.read() == "new")
            #expect(scene.loads.value == 1)
        }
    }

    @Test("after the commit, a failure of the tier is reported and not thrown")
    func tierFailsAfterCommit() throws {
        try self.play { scene in
            #expect(try await scene.read() == "old")
            let writer = try scene.writer {
                scene.source.put("new", for: "a")
                scene.shared.tier.fault = .fail
            }
            try await writer.run {
                try await writer.cache.writeToSource("new", for: "a")
                #expect(writer.statistics.invalidationFailures == 1)
                #expect(try await scene.read(in: writer) == "new")
            }
        }
    }

    @Test("without the tier, the source is not changed")
    func tierIsDown() throws {
        try self.play { scene in
            scene.shared.tier.fault = .fail
            let error = await #expect(throws: CacheError.self) {
                try await scene.reader.cache.writeToSource("new", for: "a")
            }
            #expect(error?.code == .lockUnavailable && scene.source.rows["a"] == "old")
        }
    }

    @Test(
        "a local cache does not store a value over a later change",
        arguments: [Meanwhile.remove, .expire, .tag, .all, .set]
    )
    func laterChange(meanwhile: Meanwhile) throws {
        try simulate { clock in
            let written = try Written(clock: clock, { .through($0) }, configure: { $0.options.tags = ["t"] })
            try await written.run {
                let door = Gate()
                written.source.wait(at: door)
                let write = Task.simulated { try await written.cache.writeToSource("written", for: "a") }
                await door.arrived()
                switch meanwhile {
                case .remove: written.cache.remove("a")
                case .expire: written.cache.expire("a")
                case .tag: written.cache.invalidate(tag: "t")
                case .all: written.cache.invalidateAll()
                default: try written.cache.set("later", for: "a")
                }
                door.open()
                try await write.value
                #expect(written.cache.cached("a") == nil)
            }
        }
    }
}
