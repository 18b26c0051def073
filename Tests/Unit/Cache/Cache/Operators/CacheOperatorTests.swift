// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastOperators
import HoldfastRuntime
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import Synchronization
import Testing

/// A tier like those that `holdfast` opens, which can refuse the records of reports, and counts endlessly if asked to.
private final class OpenTier: CountingTier {
    var traits: TierTraits { TierTraits(counting: self) }
    let inner: MemoryCacheTier
    let clock: ManualClock
    let refusesReports = Atomic(false)
    let pages = Atomic(0)
    /// The pages of 10 ms without keys that come before a list.
    let emptyPages = Atomic(0)
    let lastPage: Int
    let name = "open"

    init(_ clock: ManualClock, pages: Int = 1, sharing inner: MemoryCacheTier? = nil) {
        self.inner = inner ?? MemoryCacheTier(clock: clock)
        self.clock = clock
        self.lastPage = pages
    }

    func run() async throws {}

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.inner.read(keys, in: namespace)
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        if self.refusesReports.load(ordering: .relaxed), writes.contains(where: { $0.key.hasPrefix("process/") }) {
            throw CacheError(.tierRefused, "no access")
        }
        return try await self.inner.write(writes, in: namespace)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.inner.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.inner.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.inner.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        guard self.emptyPages.subtract(1, ordering: .relaxed).oldValue > 0 else {
            return try await self.inner.keys(in: namespace, prefix: prefix, after: cursor)
        }
        try await self.clock.sleep(for: .milliseconds(10))
        return TierKeyPage(keys: [], next: "0")
    }

    /// Each page takes 10 ms too, and has 1,000 entries.
    func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?) {
        _ = try await self.inner.read([], in: entries.namespace)
        return (1000, try await self.countKeys(of: nil, after: cursor).next)
    }

    /// Each page takes 10 ms, and has 1,000 entries of a cache and of each namespace that is none.
    func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        self.pages.add(1, ordering: .relaxed)
        try await self.clock.sleep(for: .milliseconds(10))
        var counts = KeyCounts()
        counts.entries = 1000
        let names = ["big", "holdfast:reports", "holdfast:locks", "hf-dictionaries", "big#keys"]
        let page = (cursor.flatMap { Int($0) } ?? 0) + 1
        return KeyCountPage(
            counts: Dictionary(uniqueKeysWithValues: names.map { (Array($0.utf8), counts) }),
            next: page < self.lastPage ? "\(page)" : nil
        )
    }
}

private struct ClearSeal: CacheEncryption {
    func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) -> SealedValue {
        SealedValue(keyID: 1, bytes: bytes)
    }
    func open(_ value: SealedValue, authenticating context: [UInt8]) -> [UInt8] { Array(value.bytes) }
}

private struct RefusingWriter: CacheWriter {
    func write(_ changes: [CacheChange<String, String>]) async throws { throw PermanentWriteFailure("secret value") }
}

/// A running service with the shared cache `products` and the local cache `sessions`.
private struct Shop: Sendable {
    let service: CacheService
    let products: SharedCache<String, String>
    let sessions: Cache<String, String>
    let task: Task<Void, any Error>

    init(_ tier: any CacheTier, bus: (any CacheBus)?, clock: ManualClock, answers: Bool = true) async throws {
        var configuration = CacheServiceConfiguration()
        configuration.answersOperators = answers
        let service = try CacheService(configuration: configuration, tier: tier, bus: bus, clock: clock)
        self.service = service
        self.products = try service.sharedCache("products", of: String.self, keyedBy: String.self) {
            $0.options.tags = ["shop"]
            $0.writing = .behind(RefusingWriter(), journal: PaperJournal())
        }
        self.sessions = try service.cache("sessions", of: String.self, keyedBy: String.self) {
            $0.writing = .behind(RefusingWriter(), journal: PaperJournal())
        }
        self.task = Task.simulated { try await service.run() }
        try await clock.settle()
    }

    func read(_ key: String, times: Int = 1) async throws {
        for _ in 0..<times { _ = try await self.products.value(for: key) { "secret value" } }
    }

    func stop() async {
        self.task.cancel()
        _ = await self.task.result
    }
}

@Suite("Operators of caches")
struct CacheOperatorTests {
    private struct Stage: Sendable {
        let clock: ManualClock
        let tier: MemoryCacheTier
        let bus: MemoryCacheBus
        let shops: [Shop]
        let caches: TierOperator

        /// Asks every two seconds for a time, as a page does.
        @discardableResult
        func watch(for seconds: Int) async throws -> CacheOverview {
            for _ in 0..<seconds / 2 {
                _ = try await self.caches.overview()
                try await self.clock.sleep(for: .seconds(2))
            }
            return try await self.caches.overview()
        }
    }

    private func withStage(_ body: @escaping @Sendable (Stage) async throws -> Void) throws {
        try simulate { clock in
            let (tier, bus) = (MemoryCacheTier(clock: clock), MemoryCacheBus(clock: clock))
            let shops = [try await Shop(tier, bus: bus, clock: clock), try await Shop(tier, bus: bus, clock: clock)]
            let caches = TierOperator(tier: tier, bus: bus, clock: clock)
            try await body(Stage(clock: clock, tier: tier, bus: bus, shops: shops, caches: caches))
            for shop in shops { await shop.stop() }
        }
    }

    private static func code(_ call: () async throws -> Void) async -> CacheError.Code? {
        do { try await call() } catch { return (error as? CacheError)?.code }
        return nil
    }

    // MARK: - Reports

    @Test func `processes report their sums, hot keys and dead letters, without values and local keys`() throws {
        try self.withStage { stage in
            try await stage.shops[0].read("a", times: 3)
            try await stage.shops[1].read("a")
            let first = try await stage.caches.overview()
            #expect(first.processes.count == 2 && first.caches.map(\.name) == ["products", "sessions"])
            let figures = first.caches[0].figures
            #expect([figures[.reads], figures[.hits], figures[.entries], figures[.tierHits]] == [4, 2, 2, 1])
            #expect(figures[.bytes] > 0 && first.caches.map(\.isShared) == [true, false])

            try await stage.shops[0].read("hot", times: 90)
            try await stage.shops[1].read("a", times: 10)
            try await stage.shops[0].products.writeToSource("secret value", for: "lost")
            try await stage.shops[0].sessions.writeToSource("secret value", for: "secret key")
            for _ in 0..<50 { _ = stage.shops[0].sessions.cached("secret key") }
            try await stage.clock.sleep(for: .seconds(2))
            let products = try await stage.caches.overview(of: "products")
            #expect(products.hotKeys.map(\.key) == ["hot", "a"] && products.hotKeys[0].share == 0.9)
            #expect(products.figures[.readsPerSecond] == 50)
            #expect(products.deadLetters.map { [$0.key, $0.error] } == [["lost", "PermanentWriteFailure"]])
            #expect(try await stage.caches.overview(of: "sessions").figures[.deadLetters] == 1)

            let profiles = try await stage.caches.profile(for: .seconds(1), process: nil)
            #expect(profiles.answers.compactMap(\.profile).count == 2 && profiles.json.text.contains(#""key":"hot""#))
            let keys = try await stage.tier.keys(in: "holdfast:reports", prefix: "", after: nil).keys
            let records = try await stage.tier.read(keys, in: "holdfast:reports").entries.compactMap(\.payload)
            #expect(records.count == 6)
            #expect(!records.contains { String(decoding: $0, as: UTF8.self).contains("secret") })
        }
    }

    @Test func `nothing is sent or kept while nobody asks, and asking is no traffic of a cache`() throws {
        try self.withStage { stage in
            try await stage.clock.sleep(for: .seconds(120))
            #expect(stage.tier.counts.reads + stage.tier.counts.writes + stage.bus.published == 0)
            try await stage.shops[0].read("a")
            let before = stage.shops[0].products.statistics()
            try await stage.watch(for: 20)
            try await stage.shops[0].read("a")
            let after = stage.shops[0].products.statistics()
            #expect(after.hits == before.hits + 1 && after.tierReadTimes == before.tierReadTimes)

            try await stage.clock.sleep(for: .seconds(45))
            let counts = stage.tier.counts
            try await stage.clock.sleep(for: .seconds(120))
            #expect(stage.tier.counts == counts)
            #expect(try await stage.tier.keys(in: "holdfast:reports", prefix: "", after: nil).keys.isEmpty)
        }
    }

    @Test func `a version that does not know the announcement notices no gap`() throws {
        try self.withStage { stage in
            try await stage.watch(for: 6)
            let messages = Mutex<[BusMessage?]>([])
            let subscription = stage.bus.subscribe { event in
                if case .message(let bytes) = event { messages.withLock { $0.append(BusMessage(bytes)) } }
            }
            defer { subscription.cancel() }
            try await stage.watch(for: 20)
            var sequences = BusSequences()
            let verdicts = messages.withLock { $0 }.map {
                $0.map { sequences.take(origin: $0.origin, sequence: $0.sequence) }
            }
            #expect(verdicts.count > 2 && verdicts.allSatisfy { $0 == .next || $0 == .repeated })
        }
    }

    @Test func `ended processes disappear, new ones appear, and damaged records are ignored`() throws {
        try self.withStage { stage in
            let ids = Set(try await stage.watch(for: 2).processes.map(\.id))
            await stage.shops[0].stop()
            let junk = [Array("{".utf8), Array(#"{"v":2,"body":{}}"#.utf8)].enumerated().map {
                TierWrite(key: "process/\($0)", payload: $1, timeToLive: .seconds(60))
            }
            _ = try await stage.tier.write(junk, in: "holdfast:reports")
            let silent = try await Shop(stage.tier, bus: stage.bus, clock: stage.clock, answers: false)
            let new = try await Shop(stage.tier, bus: stage.bus, clock: stage.clock)
            let now = try await stage.watch(for: 12).processes.map(\.id)
            #expect(now.count == 2 && ids.intersection(now).count == 1)
            for shop in [silent, new] { await shop.stop() }
        }
    }

    @Test func `reports and profiles outlast an outage, which opens no breaker, and a loss of all data`() throws {
        try self.withStage { stage in
            async let profiles = stage.caches.profile(for: .seconds(3), process: nil)
            try await stage.clock.sleep(for: .seconds(2))
            stage.tier.fault = .fail
            #expect(await Self.code { _ = try await stage.caches.overview() } == .tierUnavailable)
            try await stage.clock.sleep(for: .seconds(2))
            stage.tier.fault = .none
            #expect(try await profiles.answers.compactMap(\.profile).count == 2)

            stage.tier.fault = .fail
            try await stage.clock.sleep(for: .seconds(15))
            #expect(
                stage.shops[0].service.report().tier == .closed && stage.shops[0].service.report().failing == [.reports]
            )
            stage.tier.forget()
            stage.tier.fault = .none
            #expect(try await stage.watch(for: 4).processes.count == 2)
            #expect(stage.shops[0].service.failures.isEmpty)
        }
    }

    @Test(arguments: [(profile: 20, outage: 1), (profile: 3, outage: 12)])
    func `a profile outlasts a restart of the tier, also a slow one at its end`(seconds: (profile: Int, outage: Int))
        throws
    {
        try self.withStage { stage in
            async let profiles = stage.caches.profile(for: .seconds(seconds.profile), process: nil)
            try await stage.clock.sleep(for: .milliseconds(1250))
            stage.tier.fault = .fail
            try await stage.clock.sleep(for: .seconds(seconds.outage))
            stage.tier.forget()
            stage.tier.fault = .none
            #expect(try await profiles.answers.compactMap(\.profile).count == 2)
        }
    }

    @Test func `a process without a bus answers within its report interval, and reports a refusal`() throws {
        try simulate { clock in
            let tier = OpenTier(clock)
            let shop = try await Shop(
                tier,
                bus: nil,
                clock: clock
            )
            let caches = TierOperator(tier: tier, clock: clock)
            try await clock.sleep(for: .seconds(5))
            #expect(try await caches.overview().status.isCollecting)
            #expect(try await caches.profile(for: .seconds(1), process: nil).answers.compactMap(\.profile).count == 1)
            #expect(try await caches.profile(for: .seconds(1), process: "no such").answers.isEmpty)
            #expect(
                await Self.code { _ = try await caches.profile(for: .seconds(61), process: nil) } == .invalidArgument
            )

            tier.refusesReports.store(true, ordering: .relaxed)
            try await clock.sleep(for: .seconds(3))
            #expect(shop.service.report().failing == [.reports])
            try await shop.read("a")
            #expect(shop.products.statistics().tierFailures == 0)
            await shop.stop()
        }
    }

    @Test func `reports of a sharded tier need only its first shard`() throws {
        try simulate { clock in
            let (first, second, bus) = (
                MemoryCacheTier(clock: clock), MemoryCacheTier(clock: clock), MemoryCacheBus(clock: clock)
            )
            let shards = [ShardedTier.Shard("b", tier: second), ShardedTier.Shard("a", tier: first)]
            let shop = try await Shop(try ShardedTier(shards, clock: clock), bus: bus, clock: clock)
            second.fault = .fail
            let caches = TierOperator(tier: try ShardedTier(shards.reversed(), clock: clock), bus: bus, clock: clock)
            #expect(try await caches.overview().processes.count == 1 && first.counts.invalidations == 0)
            #expect(try await caches.status().failure?.hasPrefix("a shard takes no writes") == true)
            await shop.stop()
        }
    }

    @Test func `a million keys are counted in steps that viewers share`() throws {
        try simulate { clock in
            let tier = OpenTier(clock, pages: 1000)
            let caches = TierOperator(tier: tier, clock: clock)
            let viewers = (0..<20).map { _ in Task.simulated { try await caches.overview() } }
            // Another viewer takes over from one that leaves.
            try await clock.settle()
            for viewer in viewers.prefix(10) { viewer.cancel() }
            for viewer in viewers.suffix(10) { #expect(try await viewer.value.count?.kind == .partial) }
            #expect(tier.pages.load(ordering: .relaxed) < 70)
            var overview = try await caches.overview()
            for _ in 0..<25 where overview.count?.kind == .partial {
                try await clock.sleep(for: .seconds(2))
                overview = try await caches.overview()
            }
            #expect(overview.caches.map(\.name) == ["big"] && overview.caches[0].stored?.entries == 1_000_000)
        }
    }

    @Test func `failing loads are reported at the first look, until loads succeed again`() throws {
        try self.withStage { stage in
            func failed() async throws -> [UInt32] {
                try await stage.watch(for: 4).processes.map { $0.caches[0].recent?.failures?.sinceSuccess ?? 0 }
                    .sorted()
            }
            for key in 0..<100 { try await stage.shops[0].read("good/\(key)") }
            for key in 0..<3 {
                _ = try? await stage.shops[0].products.value(for: "\(key)") { throw PermanentWriteFailure("secret") }
            }
            try await stage.clock.sleep(for: .seconds(60))
            #expect(try await failed() == [0, 3])
            try await stage.shops[0].read("again")
            #expect(try await failed() == [0, 0])
        }
    }

    @Test func `a process is missed when it falls silent, and not after a shutdown or once it is replaced`() throws {
        try simulate { clock in
            let (tier, bus) = (OpenTier(clock), MemoryCacheBus(clock: clock))
            let shops = [
                try await Shop(tier, bus: bus, clock: clock), try await Shop(tier.inner, bus: bus, clock: clock),
            ]
            let caches = TierOperator(tier: tier.inner, bus: bus, clock: clock)
            let stage = Stage(clock: clock, tier: tier.inner, bus: bus, shops: shops, caches: caches)
            #expect(try await stage.watch(for: 14).processes.count == 2)
            await shops[1].stop()
            #expect(try await stage.watch(for: 14).status.silent.isEmpty)
            tier.refusesReports.store(true, ordering: .relaxed)
            #expect(try await stage.watch(for: 10).status.silent.count == 1)
            try await clock.sleep(for: .seconds(9))
            #expect(try await caches.status().silent.count == 1, "a pause of the observer changes nothing")
            let successor = try await Shop(tier.inner, bus: bus, clock: clock)
            #expect(try await stage.watch(for: 10).status.silent.isEmpty)
            await successor.stop()
            #expect(
                try await stage.watch(for: 30).status.silent.isEmpty,
                "the successor has ended the silence for good"
            )
            await shops[0].stop()
        }
    }

    @Test func `a program that fails at each start is a loop, until it ends well`() throws {
        try simulate { clock in
            let tier = OpenTier(clock)
            let caches = TierOperator(tier: tier, clock: clock)
            func run(throwing error: (any Error)?) async throws -> TierStatus {
                let locks = try LockService(store: MemoryStore(clock: clock), clock: clock)
                let service = try HoldfastService(
                    locks: locks,
                    caches: CacheService(tier: tier, locks: locks, clock: clock)
                )
                try? await withHoldfast(service) { _ in
                    #expect(try await ReportExchange(tier)?.reports().count { $0.ended != true } == 1)
                    if let error { throw error }
                }
                try await clock.sleep(for: .seconds(5))
                return try await caches.status()
            }
            #expect(try await run(throwing: CancellationError()).endedOrServing.isEmpty)
            for loop in [nil, nil, 3] {
                let status = try await run(throwing: PermanentWriteFailure("secret"))
                #expect(
                    status.failed.map(\.error) == ["PermanentWriteFailure"] && status.crashLoops.first?.crashes == loop
                )
            }
            let mended = try await run(throwing: nil)
            #expect(mended.failed.isEmpty && mended.crashLoops.isEmpty)
        }
    }

    @Test func `an operator that has just started knows who is missing, and who has said farewell`() throws {
        try simulate { clock in
            let (tier, bus) = (OpenTier(clock), MemoryCacheBus(clock: clock))
            let leaving = try await Shop(tier, bus: bus, clock: clock)
            let cutOff = try await Shop(tier, bus: bus, clock: clock)
            try await clock.sleep(for: .seconds(30))
            await leaving.stop()
            tier.refusesReports.store(true, ordering: .relaxed)
            try await clock.sleep(for: .seconds(120))
            #expect(try await tier.keys(in: "holdfast:reports", prefix: "", after: nil).keys.count == 1)
            let caches = TierOperator(tier: tier.inner, bus: bus, clock: clock)
            #expect(try await caches.status().isCollecting)
            try await clock.sleep(for: .seconds(13))
            #expect(try await caches.status().silent.count == 1)
            await cutOff.stop()
        }
    }

    @Test(arguments: [(replicas: 1, crashes: 2, loop: nil), (3, 1, nil), (1, 3, 3), (3, 4, Int?.some(4))])
    func `three crashes in a row are a loop, until a process lasts`(test: (replicas: Int, crashes: Int, loop: Int?))
        throws
    {
        try simulate { clock in
            let (server, bus) = (OpenTier(clock), MemoryCacheBus(clock: clock))
            var shops: [Shop] = []
            for round in 0...test.crashes {
                let tier = OpenTier(clock, sharing: server.inner)
                for _ in 0..<test.replicas { shops.append(try await Shop(tier, bus: bus, clock: clock)) }
                try await clock.sleep(for: .seconds(10))
                tier.refusesReports.store(round < test.crashes, ordering: .relaxed)
            }
            let caches = TierOperator(tier: server, bus: bus, clock: clock)
            let stage = Stage(clock: clock, tier: server.inner, bus: bus, shops: shops, caches: caches)
            let status = try await stage.watch(for: 14).status
            #expect(status.crashLoops.first?.crashes == test.loop && status.silent.isEmpty)
            #expect(try await stage.watch(for: 40).status.crashLoops.isEmpty)
            for shop in shops { await shop.stop() }
        }
    }

    @Test func `a million entries are freed in steps, which show their progress and outlast an outage`() throws {
        try simulate { clock in
            let tier = OpenTier(clock, pages: 1000)
            let caches = TierOperator(tier: tier, clock: clock)
            _ = try await caches.invalidate(.all, in: "big")
            #expect(caches.purge(of: "big")?.freed == 100_000)
            tier.inner.fault = .fail
            #expect(await !caches.continuePurges() && caches.purge(of: "big")?.problem != nil)
            tier.inner.fault = .none
            while await caches.continuePurges() {}
            #expect(caches.purge(of: "big")?.json.text == #"{"entries":1000000,"done":true,"problem":null}"#)
        }
    }

    @Test func `an invalidation does not wait for the search among the keys of other caches`() throws {
        try simulate { clock in
            let tier = OpenTier(clock)
            tier.emptyPages.store(1000, ordering: .relaxed)
            let caches = TierOperator(tier: tier, clock: clock)
            _ = try await caches.invalidate(.all, in: "big")
            #expect(tier.emptyPages.load(ordering: .relaxed) == 900)
            while await caches.continuePurges() {}
            #expect(caches.purge(of: "big")?.freed == 1000)
        }
    }

    // MARK: - Entries

    @Test func `changes reach the memory of processes, and an unknown cache gets none`() throws {
        try self.withStage { stage in
            for key in ["a", "b"] { try await stage.shops[0].read(key) }
            #expect(try await stage.caches.explain("a", in: "products").lines[0].hasPrefix("'a' is fresh"))
            #expect(try await stage.caches.remove("a", in: "products").wasThere)
            try await stage.clock.settle()
            #expect(try await stage.shops[0].products.get("a") == nil)
            #expect(try await stage.shops[0].products.get("b") != nil)
            _ = try await stage.caches.invalidate(.tag("shop"), in: "products")
            try await stage.clock.settle()
            #expect(try await stage.shops[0].products.get("b") == nil)

            let codes: [String: CacheError.Code] = [
                "prodcuts": .unknownCache, "sessions": .unknownCache, "holdfast:reports": .invalidArgument,
            ]
            for (name, code) in codes {
                #expect(await Self.code { _ = try await stage.caches.remove("a", in: name) } == code)
                #expect(await Self.code { _ = try await stage.caches.invalidate(.all, in: name) } == code)
            }
            #expect(
                await Self.code { _ = try await stage.caches.invalidate(.prefix(""), in: "products") }
                    == .invalidArgument
            )
            #expect(stage.tier.counts.removals == 1 && stage.tier.counts.invalidations == 1)
        }
    }

    @Test func `pages list each key once, and sizes are by group`() throws {
        try self.withStage { stage in
            let drafts = (0..<250).map {
                TierEditor.Draft(key: "\($0 < 50 ? "eu" : "us")/\($0)", value: [UInt8](repeating: 49, count: $0 + 1))
            }
            _ = try await TierEditor(try TierInspector(stage.tier, namespace: "plain"), bus: nil).write(drafts)
            var (entries, cursor): ([JSONValue], String?) = ([], nil)
            repeat {
                let page = try await stage.caches.entries(of: "plain", prefix: "us/", after: cursor, limit: 70)
                #expect(page.entries.count <= 70)
                (entries, cursor) = (entries + page.entries, page.next)
            } while cursor != nil
            #expect(entries.count == 200 && Set(entries).count == 200)
            for cursor in ["", "-1", "x:1", "0:x"] {
                let code = await Self.code {
                    _ = try await stage.caches.entries(of: "plain", prefix: "", after: cursor, limit: 1)
                }
                #expect(code == .invalidArgument)
            }
            let sizes = try await stage.caches.sizes(of: "plain")
            #expect(
                sizes.isComplete && sizes.groups.map(\.entries) == [200, 50] && sizes.largest.first?.key == "us/249"
            )
        }
    }

    @Test func `a value is shown, or the reason why not`() throws {
        try self.withStage { stage in
            let editor = TierEditor(try TierInspector(stage.tier, namespace: "plain"), bus: nil)
            func form(of value: [UInt8], codec: UInt8) async throws -> ShownValue.Form {
                var format = EntryFormat()
                format.codec = codec
                _ = try await editor.write([TierEditor.Draft(key: "k", value: value)], as: format)
                return try await stage.caches.value(of: "k", in: "plain").form
            }
            #expect(try await form(of: Array("[1]".utf8), codec: 1) == .json)
            #expect(try await stage.caches.value(of: "k", in: "plain").text == "[1]")
            #expect(try await form(of: Array("[1".utf8), codec: 1) == .undecodable)
            #expect(try await form(of: Array("a: 1\n".utf8), codec: 7) == .text)
            #expect(try await form(of: [0, 255], codec: 4) == .binary)
            #expect(try await form(of: [UInt8](repeating: 49, count: ShownValue.limit + 1), codec: 1) == .tooLarge)
            #expect(try await stage.caches.value(of: "k", in: "plain").json.text.utf8.count < 1000)
            #expect(try await stage.caches.value(of: "other", in: "plain").form == .absent)
            var sealed = EntryFormat()
            sealed.encryption = ClearSeal()
            _ = try await editor.write([TierEditor.Draft(key: "k", value: [49])], as: sealed)
            #expect(try await stage.caches.value(of: "k", in: "plain").form == .encrypted)
        }
    }
}
