// SPDX-License-Identifier: Apache-2.0

#if Macros
import Foundation
import HoldfastMacros
import HoldfastTesting
import Synchronization
import Testing

/// The result of a function body, with the number of the load to distinguish cached and new values.
private struct Page: Sendable, Codable, Equatable {
    var text: String
    var load: Int
}

private enum Services {
    @TaskLocal static var rates: Cache<String, Int>?
}

private var rates: Cache<String, Int> { get throws { try #require(Services.rates) } }

@Cached("rates", in: rates)
private func rate() async throws -> Int { 7 }

private actor Shop {
    let pages: Cache<String, Page>
    let names: Cache<Int, String?>
    let shared: SharedCache<String, Page>
    private var loads = 0

    init(_ caches: CacheService) throws {
        self.pages = try caches.cache("pages") { $0.options.jitter = 0 }
        self.names = try caches.cache("names")
        self.shared = try caches.sharedCache("shared")
    }

    private func load(_ text: String) -> Page {
        self.loads += 1
        return Page(text: text, load: self.loads)
    }

    @Cached("{site}/{path}", in: \Shop.pages, timeToLive: .seconds(60), tags: ["site/{site}", "page"])
    func page(at path: String, of site: String = "main") async throws -> Page { self.load("\(site) \(path)") }

    @Cached("search/{text}/{limit}/{id}", in: \Shop.pages, ignoring: ["log"])
    func search(_ text: String, limit: Int?, id: UUID, log: @escaping @Sendable () -> Void) async throws -> Page {
        log()
        return self.load(text)
    }

    @Cached(in: \Shop.names)
    func name(id: Int) async throws -> String? {
        self.loads += 1
        return id == 0 ? nil : "\(id), load \(self.loads)"
    }

    @Cached("{id}", in: \Shop.shared)
    func sharedPage(id: Int) async throws -> Page { self.load("\(id)") }

    /// Calls the function of the macro that runs the body without the cache.
    func reload() async throws -> Page { try await self.pageWithoutCache(at: "a", of: "main") }
}

@MainActor
private final class View {
    let pages: Cache<String, Page>
    private let region = "eu"
    private var loads = 0

    init(pages: Cache<String, Page>) { self.pages = pages }

    @Cached("{self.region}/{id}", in: \View.pages)
    func page(id: Int) async throws -> Page {
        self.loads += 1
        return Page(text: "\(id)", load: self.loads)
    }

    var key: String { self.pageKey(id: 4) }
}

@Suite("Functions with @Cached")
struct CachedTests {
    private let clock = ManualClock()

    private func withShop(_ body: (Shop) async throws -> Void) async throws {
        let caches = try CacheService(tier: MemoryCacheTier(clock: self.clock), clock: self.clock)
        try await withCacheService(caches) { try await body(Shop($0)) }
    }

    @Test("The body runs once for each key until the value expires")
    func timeToLive() async throws {
        try await self.withShop { shop async throws in
            #expect(try await shop.page(at: "a") == Page(text: "main a", load: 1))
            #expect(try await shop.page(at: "a") == Page(text: "main a", load: 1))
            #expect(try await shop.page(at: "a", of: "other") == Page(text: "other a", load: 2))
            self.clock.advance(by: .seconds(60))
            #expect(try await shop.page(at: "a") == Page(text: "main a", load: 3))
        }
    }

    @Test("The key function returns the key of the entry")
    func key() async throws {
        try await self.withShop { shop async throws in
            _ = try await shop.page(at: "a")
            let key = Shop.pageKey(at: "a")
            #expect(key == "main/a")
            #expect(shop.pages.contains(key))
            shop.pages.remove(key)
            #expect(try await shop.page(at: "a").load == 2)
            #expect(try await shop.reload().load == 3)
        }
    }

    @Test("Different values have different keys")
    func injectiveKeys() {
        #expect(Shop.pageKey(at: "c", of: "a/b") == "a%2Fb/c")
        #expect(Shop.pageKey(at: "b/c", of: "a") == "a/b%2Fc")
        #expect(Shop.pageKey(at: "100%2F", of: "a") == "a/100%252F")
        let id = UUID()
        #expect(Shop.searchKey("", limit: nil, id: id) == "search//%/\(id)")
        #expect(Shop.searchKey("%", limit: 3, id: id) == "search/%25/3/\(id)")
    }

    @Test("Tags invalidate entries")
    func tags() async throws {
        try await self.withShop { shop async throws in
            _ = try await (shop.page(at: "a"), shop.page(at: "a", of: "other"))
            shop.pages.invalidate(tag: "site/other")
            #expect(shop.pages.contains("main/a"))
            #expect(!shop.pages.contains("other/a"))
            shop.pages.invalidate(tag: "page")
            #expect(!shop.pages.contains("main/a"))
        }
    }

    @Test("An ignored parameter is passed to the body and is not part of the key")
    func ignored() async throws {
        try await self.withShop { shop async throws in
            let calls = Mutex(0)
            let id = UUID()
            for _ in 0..<2 { _ = try await shop.search("a", limit: nil, id: id) { calls.withLock { $0 += 1 } } }
            #expect(calls.withLock { $0 } == 1)
        }
    }

    @Test("Without a string, the only parameter is the key, and a result of nil is cached")
    func onlyParameter() async throws {
        try await self.withShop { shop async throws in
            for _ in 0..<2 { #expect(try await shop.name(id: 0) == nil) }
            for _ in 0..<2 { #expect(try await shop.name(id: 5) == "5, load 2") }
            #expect(shop.names.contains(Shop.nameKey(id: 5)))
        }
    }

    @Test("Results can be stored in a shared cache")
    func sharedCache() async throws {
        try await self.withShop { shop async throws in
            for _ in 0..<2 { #expect(try await shop.sharedPage(id: 1).load == 1) }
            try await shop.shared.remove(Shop.sharedPageKey(id: 1))
            #expect(try await shop.sharedPage(id: 1).load == 2)
        }
    }

    @Test("Results of global functions and of functions on global actors are cached")
    func otherFunctions() async throws {
        try await withCacheService { caches in
            let rates = try caches.cache("rates", of: Int.self, keyedBy: String.self)
            #expect(try await Services.$rates.withValue(rates) { try await rate() } == 7)
            #expect(rates.cached(rateKey()) == 7)

            let view = await View(pages: try caches.cache("view"))
            for _ in 0..<2 { #expect(try await view.page(id: 4) == Page(text: "4", load: 1)) }
            #expect(await view.key == "eu/4")
        }
    }
}
#endif
