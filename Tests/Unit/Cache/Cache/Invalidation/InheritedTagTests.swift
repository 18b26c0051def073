// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastCache

/// Prices, and pages that are made of cached prices.
private final class Shop: Sendable {
    let prices: Cache<Int, Int>
    let pages: Cache<String, String>
    let renderings = Counter()
    private let source = Mutex<[Int: Int]>([1: 10, 2: 20])

    init(_ caches: CacheService) throws {
        self.prices = try caches.cache("prices", of: Int.self, keyedBy: Int.self)
        self.pages = try caches.cache("pages", of: String.self, keyedBy: String.self)
    }

    func price(_ id: Int) async throws -> Int {
        try await self.prices.value(for: id) { context in
            context.tags = ["price/\(id)"]
            guard let price = self.source.withLock({ $0[id] }) else { throw NotFound() }
            return price
        }
    }

    func change(_ id: Int, to price: Int) {
        self.source.withLock { $0[id] = price }
        self.prices.invalidate(tag: "price/\(id)")
    }

    func page(_ path: String = "/", _ render: @escaping Cache<String, String>.Loader) async throws -> String {
        try await self.pages.value(for: path) { context in
            self.renderings.next()
            return try await render(context)
        }
    }
}

private func withShop(_ body: (Shop, CacheService) async throws -> Void) async throws {
    try await withCacheService(try CacheService(clock: ManualClock())) { try await body(Shop($0), $0) }
}

@Suite("Tags pass upwards", .timeLimit(.minutes(15)))
struct InheritedTagTests {
    enum Reading: CaseIterable {
        case miss, hit, cached, batch, childTask, ownTagsAfterwards, update, set
    }

    @Test("an entry is invalid with a value that its loader has read, and only then", arguments: Reading.allCases)
    func waysOfReading(_ reading: Reading) async throws {
        try await withShop { shop, _ in
            if reading != .miss { _ = try await shop.price(1) }
            let render: Cache<String, String>.Loader = { context in
                switch reading {
                case .miss, .hit: return "\(try await shop.price(1))"
                case .cached: return "\(shop.prices.cached(1) ?? 11)"
                case .batch: return "\(try await shop.prices.values(for: [1]) { _ in [1: 11] }[1] ?? 0)"
                case .update:
                    var price = 11
                    try shop.prices.update(1) { old in
                        price = old ?? price
                        return nil
                    }
                    return "\(price)"
                case .set:
                    let price = shop.renderings.value == 1 ? 10 : 11
                    try shop.prices.set(price, for: 1, options: CacheOptions().with { $0.tags = ["price/1"] })
                    return "\(price)"
                case .childTask:
                    async let price = shop.price(1)
                    return "\(try await price)"
                case .ownTagsAfterwards:
                    defer { context.tags = ["own"] }
                    return "\(try await shop.price(1))"
                }
            }
            var seen = [try await shop.page("/", render)]
            shop.change(2, to: 21)
            seen.append(try await shop.page("/", render))
            #expect(shop.renderings.value == 1)
            shop.change(1, to: 11)
            seen.append(try await shop.page("/", render))
            #expect(seen == ["10", "10", "11"])
        }
    }

    @Test("the absence of a value has tags too")
    func absent() async throws {
        try await withShop { shop, _ in
            let render: Cache<String, String>.Loader = { _ in (try? await shop.price(3)).map { "\($0)" } ?? "none" }
            let before = try await shop.page("/", render)
            shop.change(3, to: 30)
            let after = try await shop.page("/", render)
            #expect([before, after] == ["none", "30"])
        }
    }

    @Test("tags pass through several caches, of the same or another service, and through one cache twice")
    func chain() async throws {
        try await withShop { shop, _ in
            try await withCache { sites in
                func site() async throws -> String {
                    try await sites.value(for: "site") {
                        try await shop.page("/") { _ in
                            try await shop.page("/part") { _ in "\(try await shop.price(1))" }
                        }
                    }
                }
                let before = try await site()
                shop.change(1, to: 11)
                let after = try await site()
                #expect([before, after] == ["10", "11"])
            }
        }
    }

    @Test("a loader may read any number of tags, and tags of any length", arguments: [false, true])
    func tooMany(isLong: Bool) async throws {
        try await withShop { shop, _ in
            let tags = isLong ? [String(repeating: "x", count: 200)] : (0..<500).map { "tag/\($0)" }
            _ = try await shop.page { _ in
                for (id, tag) in tags.enumerated() {
                    _ = try await shop.prices.value(for: id) { context in
                        context.tags = [tag]
                        return id
                    }
                }
                return "list"
            }
            #expect(shop.pages.contains("/"))
            shop.prices.invalidate(tag: tags[tags.count / 2])
            #expect(!shop.pages.contains("/"))
        }
    }

    @Test("a caller after an invalidation does not get a page that was being made of the old value")
    func duringLoad() async throws {
        try await withShop { shop, _ in
            let gate = Gate()
            let render: Cache<String, String>.Loader = { _ in
                let price = try await shop.price(1)
                if price == 10 { await gate.pass() }
                return "\(price)"
            }
            async let early = shop.page("/", render)
            await gate.arrived()
            shop.change(1, to: 11)
            async let late = shop.page("/", render)
            gate.open()
            let seen = try await [early, late]
            #expect(seen == ["10", "11"])
            #expect(shop.pages.cached("/") == "11")
        }
    }

    @Test("an error of a load is not given to callers that come after an invalidation", arguments: [false, true])
    func oldError(isInProgress: Bool) async throws {
        try await withCache { cache in
            let gate = Gate()
            async let early = cache.value(for: "k") { context in
                await gate.pass()
                context.tags = ["t"]
                throw Failure()
            }
            await gate.arrived()
            if !isInProgress {
                gate.open()
                _ = try? await early
            }
            cache.invalidate(tag: "t")
            async let late = cache.value(for: "k") { "new" }
            if isInProgress { #expect(await eventually { cache.statistics().joins == 1 }) }
            gate.open()
            let value = try await late
            #expect(value == "new")
        }
    }

    @Test("a writer reads its own change through two caches while others read all the time")
    func contended() async throws {
        try await withShop { shop, caches in
            let sites = try caches.cache("sites", of: String.self, keyedBy: Int.self)
            @Sendable func site() async throws -> String {
                try await sites.value(for: 0) {
                    let direct = try await shop.price(1)
                    return "\(direct) " + (try await shop.page { _ in "\(try await shop.price(1))" })
                }
            }
            try await withThrowingTaskGroup { group in
                for _ in 0..<3 {
                    group.addTask {
                        while !Task.isCancelled {
                            _ = try? await site()
                            await Task.yield()
                        }
                    }
                }
                defer { group.cancelAll() }
                for price in 100..<400 {
                    shop.change(1, to: price)
                    let seen = try await site()
                    try #require(seen == "\(price) \(price)")
                }
            }
        }
    }
}

/// The caches of one process: shared prices in `node.cache`, and pages of both kinds.
private struct Process: Sendable {
    let node: Node
    let pages: SharedCache<String, String>
    let ownPages: Cache<String, String>
    let source: Counter

    init(_ node: Node, source: Counter) throws {
        (self.node, self.source) = (node, source)
        self.pages = try node.caches.sharedCache("pages", of: String.self, keyedBy: String.self)
        self.ownPages = try node.caches.cache("own", of: String.self, keyedBy: String.self)
    }

    func price() async throws -> String {
        try await self.node.cache.value(for: "price") { context in
            context.tags = ["price"]
            return "\(self.source.value)"
        }
    }

    /// The shared page and that of this process.
    func both() async throws -> [String] {
        [
            try await self.pages.value(for: "/") { try await self.price() },
            try await self.ownPages.value(for: "/") { try await self.price() },
        ]
    }
}

@Suite("Tags pass upwards in shared caches", .timeLimit(.minutes(15)))
struct SharedInheritedTagTests {
    enum Trouble: CaseIterable {
        case none, slowMessages, lostMessages, outage
    }

    private static func simulate(_ body: @escaping @Sendable (Shared, [Process]) async throws -> Void) throws {
        try simulateNodes(3, options: CacheOptions()) { shared, nodes in
            let source = Counter()
            try await body(shared, nodes.map { try Process($0, source: source) })
        }
    }

    @Test("no process keeps an old page", arguments: Trouble.allCases, 0..<3)
    func everywhere(_ trouble: Trouble, writer: Int) throws {
        try Self.simulate { shared, processes in
            // The first has made the shared page, the second has read it, and the third knows nothing of it.
            for process in processes.prefix(2) { _ = try await process.both() }
            if trouble == .slowMessages { shared.bus.fault = .delay(.milliseconds(500)) }
            if trouble == .lostMessages || trouble == .outage { shared.bus.isInterrupted = true }
            if trouble == .outage { shared.tier.fault = .fail }
            processes[writer].source.next()
            try? await processes[writer].node.cache.invalidate(tag: "price")
            for _ in 0..<20 {
                for process in processes.prefix(2) { _ = try await process.both() }
                try await shared.clock.sleep(for: .milliseconds(100))
            }
            (shared.tier.fault, shared.bus.isInterrupted) = (.none, false)
            try await shared.clock.sleep(for: .seconds(3))
            for process in processes {
                let pages = try await process.both()
                #expect(pages == ["1", "1"])
            }
        }
    }

    @Test("lost messages cost only the pages whose tags were invalidated meanwhile", arguments: [false, true])
    func reconnect(isTierDown: Bool) throws {
        try Self.simulate { shared, processes in
            let made = Kept<String>()
            func page(_ key: String, in process: Process) async throws {
                _ = try await process.pages.value(for: key) {
                    made.add(key)
                    return try await process.node.cache.value(for: key) { context in
                        context.tags = [key]
                        return key
                    }
                }
            }
            for key in ["heard", "same", "missed"] { try await page(key, in: processes[0]) }
            try await processes[2].node.cache.invalidate(tag: "heard")
            try await shared.clock.sleep(for: .seconds(1))
            try await page("heard", in: processes[0])
            shared.bus.isInterrupted = true
            _ = try await shared.tier.invalidate(.tag("missed"), in: "test", keepFor: .seconds(60))
            if isTierDown { shared.tier.fault = .fail }
            try await shared.clock.sleep(for: .seconds(2))
            (shared.tier.fault, shared.bus.isInterrupted) = (.none, false)
            try await shared.clock.sleep(for: .seconds(3))
            let before = made.all.count
            for key in ["heard", "same", "missed"] { try await page(key, in: processes[1]) }
            #expect(made.all.dropFirst(before) == ["missed"])
        }
    }

    @Test("a process that cannot tell what it has missed invalidates its own pages, and no others")
    func ownPages() throws {
        try Self.simulate { shared, processes in
            for (key, process) in zip(["a", "b"], processes) {
                _ = try await process.pages.value(for: key) { try await process.price() }
            }
            processes[0].node.cache.core.receive([.invalidated(.all, generation: .max)])
            try await shared.clock.sleep(for: .seconds(1))
            #expect(try await processes[2].pages.get("a") == nil)
            #expect(try await processes[2].pages.get("b") == "0")
        }
    }

    @Test("pages follow when too many invalidations have become one of everything")
    func burst() throws {
        try Self.simulate { shared, processes in
            _ = try await processes[0].both()
            processes[2].source.next()
            for number in 0...CacheLimits.maximumPendingScopes {
                _ = try processes[2].node.cache.beginInvalidation(of: "tag/\(number)")
            }
            _ = try processes[2].node.cache.beginInvalidation(of: "price")
            try await shared.clock.sleep(for: .seconds(3))
            let pages = try await processes[0].both()
            #expect(pages == ["1", "1"])
        }
    }

    @Test("a page that is made before the message arrives has the new value")
    func beforeMessage() throws {
        try Self.simulate { shared, processes in
            _ = try await processes[0].price()
            try await shared.clock.settle()
            shared.bus.fault = .delay(.seconds(1))
            processes[2].source.next()
            try await processes[2].node.cache.invalidate(tag: "price")
            try await processes[2].pages.invalidate(tag: "price")
            let early = try await processes[0].both()
            try await shared.clock.sleep(for: .seconds(5))
            let late = try await processes[1].both()
            #expect([early, late] == [["1", "1"], ["1", "1"]])
        }
    }

    @Test("the tier has the inherited tags, also of a value that the loader read from the tier")
    func fromTier() throws {
        try Self.simulate { shared, processes in
            _ = try await processes[1].price()
            _ = try await processes[0].pages.value(for: "/") { try await processes[0].node.cache.get("price") ?? "" }
            try await processes[2].pages.invalidate(tag: "price")
            let page = try await processes[2].pages.get("/")
            #expect(page == nil)
        }
    }

    @Test("caches that depend on each other come to rest")
    func cycle() throws {
        try Self.simulate { shared, processes in
            for (number, process) in processes.enumerated() {
                _ = try await process.node.cache.value(for: "\(number)") {
                    try await process.pages.value(for: "\(number)") { try await process.price() }
                }
            }
            try await processes[0].node.cache.invalidate(tag: "price")
            try await shared.clock.sleep(for: .seconds(2))
            let published = shared.bus.published
            try await shared.clock.sleep(for: .seconds(5))
            #expect(shared.bus.published == published)
            for number in 0..<3 {
                let value = try await processes[1].pages.get("\(number)")
                #expect(value == nil)
            }
        }
    }
}
