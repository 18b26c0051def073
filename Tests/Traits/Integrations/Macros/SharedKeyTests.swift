// SPDX-License-Identifier: Apache-2.0

#if Macros
import HoldfastMacros
import HoldfastTestSupport
import HoldfastTesting
import Testing

private struct Failure: Error {}

private struct Users {
    let byID: Cache<Int, String>
    let byText: SharedCache<String, String>
    let clock: ManualClock

    @Cached(in: \Users.byID)
    func name(id: Int) async throws -> String {
        try await self.clock.sleep(for: .seconds(1))
        guard id > 0 else { throw Failure() }
        return "name"
    }

    @Cached(in: \Users.byID)
    func email(id: Int) async throws -> String { "email" }

    @Cached("user/{id}", in: \Users.byText)
    func city(id: Int) async throws -> String { "city" }

    @Cached("user/{id}", in: \Users.byText)
    func city(id: String) async throws -> String { "city of a text" }

    @Cached("user/{id}", in: \Users.byText)
    func street(id: Int) async throws -> String { "street" }

    @Cached("user/{id}/posts", in: \Users.byText)
    func posts(id: Int) async throws -> String { "posts" }
}

extension Users {
    init(_ caches: CacheService, clock: ManualClock) throws {
        self.init(byID: try caches.cache("ids"), byText: try caches.sharedCache("texts"), clock: clock)
    }
}

private protocol Catalog: Sendable {
    static var kind: String { get }
    var titles: Cache<Int, String> { get }
}

extension Catalog {
    @Cached(in: \Self.titles)
    func title(id: Int) async throws -> String { Self.kind }
}

private struct Books: Catalog {
    static let kind = "book"
    let titles: Cache<Int, String>

    @Cached(in: \Books.titles)
    func name(id: Int) async throws -> String { "name of a book" }
}

private struct Films: Catalog {
    static let kind = "film"
    let titles: Cache<Int, String>
}

@Suite("Functions with @Cached that have the same key")
struct SharedKeyTests {
    /// Runs a test with two processes that share a tier.
    private func withUsers(_ body: @escaping @Sendable (Users, Users) async throws -> Void) throws {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            try await withCacheService(CacheService(tier: tier, clock: clock)) { first in
                try await withCacheService(CacheService(tier: tier, clock: clock)) { second in
                    try await body(Users(first, clock: clock), Users(second, clock: clock))
                }
            }
        }
    }

    @Test("Each function returns its own result, and the first one keeps the entry")
    func ownResults() throws {
        try self.withUsers { users, _ async throws in
            for _ in 0..<2 {
                let results = try await [
                    users.name(id: 1), users.email(id: 1), Books(titles: users.byID).name(id: 1),
                    users.city(id: 1), users.city(id: "1"), users.street(id: 1),
                    users.posts(id: 1), users.city(id: "1/posts"),
                    Books(titles: users.byID).title(id: 2), Films(titles: users.byID).title(id: 2),
                ]
                #expect(
                    results == [
                        "name", "email", "name of a book", "city", "city of a text", "street", "posts",
                        "city of a text", "book", "film",
                    ]
                )
            }
            #expect(users.byID.statistics().loads == 2)
            #expect(users.byText.statistics().loads == 2)
        }
    }

    @Test("A function gets neither the result nor the error of another function's load", arguments: [1, 0])
    func loadInProgress(id: Int) throws {
        try self.withUsers { users, _ async throws in
            let name = Task.simulated { try await users.name(id: id) }
            try await users.clock.sleep(for: .milliseconds(10))
            #expect(try await users.email(id: id) == "email")
            _ = await name.result
            try await users.clock.sleep(for: .milliseconds(10))
            #expect(try await users.email(id: id) == "email")
        }
    }

    @Test("Processes share the results of one function, and not those of two")
    func processes() throws {
        try self.withUsers { first, second async throws in
            _ = try await (first.city(id: 1), first.city(id: 2))
            #expect(try await second.city(id: 1) == "city")
            #expect(second.byText.statistics().loads == 0)
            #expect(try await second.street(id: 2) == "street")
        }
    }

    @Test("A function does not get another one's value from the tier when memory does not keep it")
    func notInMemory() throws {
        try simulate { clock in
            try await withCacheService(CacheService(tier: MemoryCacheTier(clock: clock), clock: clock)) { caches in
                let texts = try caches.sharedCache("heavy", of: String.self, keyedBy: String.self) {
                    $0.capacity = .weight(1)
                    $0.weigher = { _, _ in 2 }
                }
                let users = Users(byID: try caches.cache("ids"), byText: texts, clock: clock)
                let results = try await [users.city(id: 1), users.street(id: 1)]
                #expect(results == ["city", "street"])
            }
        }
    }

    @Test("Entries that no function has marked are returned, and keys that are written by hand remove entries")
    func keysByHand() throws {
        try self.withUsers { first, second async throws in
            _ = try await first.byText.value(for: "user/1") { "of a loader" }
            #expect(try await second.city(id: 1) == "of a loader")
            _ = try await first.city(id: 2)
            #expect(try await second.byText.value(for: "user/2") { "" } == "city")
            try await first.byText.remove("user/2")
            #expect(try await first.street(id: 2) == "street")
            #expect(first.byText.cached(Users.streetKey(id: 2)) == "street")
        }
    }

    @Test("The entry of a function that this program does not have is replaced")
    func renamed() throws {
        try self.withUsers { first, second async throws in
            _ = try await first.byText.value(for: "user/1") { context in
                context.entityTag = "@Cached 0123456789abcdef"
                return "of another function"
            }
            #expect(try await second.city(id: 1) == "city")
            #expect(second.byText.cached("user/1") == "city")
        }
    }
}
#endif
