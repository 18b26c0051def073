// SPDX-License-Identifier: Apache-2.0

#if Hummingbird && Macros
import GRDB
import HoldfastGRDB
import HoldfastHummingbird
import HoldfastMacros
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import Testing

/// A cached function on top of a cached query.
private struct Catalog {
    let database: ObservedDatabase
    let titles: Cache<Int, String>
    let headings: SharedCache<String, String>

    @Cached("heading/{id}", in: \Catalog.headings)
    func heading(id: Int) async throws -> String {
        try await self.titles.value(for: id, from: self.database) { try $0.fetchOne(Self.title) ?? "" }.uppercased()
    }

    static var title: SQLRequest<String> { "SELECT title FROM article" }
    static var word: SQLRequest<String> { "SELECT word FROM other" }
}

@Suite("Pages that are made of a database")
struct DatabasePageTests {
    @Test(
        "One commit invalidates the query, the function's result and the page, and no page of another table",
        arguments: [false, true],
        [false, true]
    )
    func commit(isShared: Bool, namesAllCaches: Bool) async throws {
        let queue = try DatabaseQueue()
        try await queue.write {
            try $0.execute(
                sql: "CREATE TABLE article (title); CREATE TABLE visit (n); INSERT INTO article VALUES ('a')"
            )
            try $0.execute(sql: "CREATE TABLE other (word); INSERT INTO other VALUES ('call')")
        }
        try await withCacheService(CacheService(tier: MemoryCacheTier())) { caches in
            let titles = try caches.cache("titles", of: String.self, keyedBy: Int.self)
            let headings = try caches.sharedCache("headings", of: String.self, keyedBy: String.self)
            let (own, shared) = (try caches.responses("own"), try caches.sharedResponses("shared"))
            let named: [any TaggedCache] = namesAllCaches ? [shared, own, headings, titles] : [titles, shared]
            let database = try await ObservedDatabase(queue, invalidating: named)
            let catalog = Catalog(database: database, titles: titles, headings: headings)
            let handler = PageHandler { request, number in
                let text =
                    switch request.uri.path {
                    case "/function": try await catalog.heading(id: 1)
                    case "/direct": try await database.read { try $0.fetchOne(Catalog.title) ?? "" }
                    default: try await database.read { try $0.fetchOne(Catalog.word) ?? "" } + " \(number)"
                    }
                return Response(status: .ok, body: .init(text: text))
            }
            let cache: ResponseCache<BasicRequestContext> = isShared ? ResponseCache(shared) : ResponseCache(own)
            try await PageServer.application(cache, handler).test(.router) { client in
                func pages() async throws -> [String] {
                    try await [client.get("/other").text, client.get("/function").text, client.get("/direct").text]
                }
                var seen = [try await pages()]
                try await queue.write { try $0.execute(sql: "INSERT INTO visit VALUES (1)") }
                seen.append(try await pages())
                #expect(handler.calls == 3)
                try await queue.write { try $0.execute(sql: "UPDATE article SET title = 'b'") }
                seen.append(try await pages())
                #expect(seen == [["call 1", "A", "a"], ["call 1", "A", "a"], ["call 1", "B", "b"]])
            }
        }
    }

    @Test func `a shared cache that commits would miss is refused`() async throws {
        try await withCacheService(CacheService(tier: MemoryCacheTier())) { caches in
            let shared = try caches.sharedCache("counts", of: Int.self, keyedBy: Int.self)
            let database = try await ObservedDatabase(DatabaseQueue(), invalidating: [])
            let error = await #expect(throws: CacheError.self) {
                try await shared.value(for: 1) { try await database.read { _ in 1 } }
            }
            #expect(error?.code == .invalidArgument)
        }
    }
}
#endif
