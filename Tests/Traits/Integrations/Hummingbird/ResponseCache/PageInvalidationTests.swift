// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastCache
import HoldfastWeb
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import Testing

@Suite("Response cache: invalidation and validation", .timeLimit(.minutes(5)))
struct PageInvalidationTests {
    @Test(
        "a change invalidates all queries and variants of its page",
        arguments: [HTTPRequest.Method.put, .post, .patch, .delete]
    )
    func change(method: HTTPRequest.Method) async throws {
        let (server, handler) = (try PageServer(), PageHandler.numbers(headers: [.vary: "Accept"]))
        try await server.run(handler) {
            $0.queryItems = ["page"]
        } test: { client async throws in
            func hits() async throws -> [Bool] {
                try await [
                    client.get("/a"), client.get("/a", headers: [.accept: "text/html"]), client.get("/a/?page=2"),
                    client.get("/a/b"),
                ]
                .map { $0.cacheStatus.contains("hit") }
            }
            _ = try await hits()
            _ = try await client.execute(uri: "/a?x=1", method: method, headers: [.authorization: "ada"])
            #expect(try await hits() == [false, false, false, true])
        }
    }

    @Test(
        "a successful change invalidates the locations that its response names on the same host",
        arguments: [
            (201, "/a/b?x", true), (303, "b", true), (200, "../a/./b", true), (200, "https://LOCALHOST:1/a/b", true),
            (200, "//other.example/a/b", false), (400, "/a/b", false), (500, "/a/b", false),
        ]
    )
    func locations(status: Int, location: String, invalidates: Bool) async throws {
        for name in [HTTPField.Name.location, .contentLocation] {
            let handler = PageHandler { request, _ in
                Response(status: .init(code: request.method == .get ? 200 : status), headers: [name: location])
            }
            try await PageServer().run(handler) { client async throws in
                _ = try await client.get("/a/b")
                _ = try await client.execute(uri: "/a/new", method: .post)
                #expect(try await client.get("/a/b").cacheStatus.contains("hit") == !invalidates)
            }
        }
    }

    @Test("a change invalidates its page in the shared tier, whose keys contain no values of queries or headers")
    func shared() async throws {
        let clock = ManualClock()
        let (tier, handler) = (MemoryCacheTier(clock: clock), PageHandler.numbers(headers: [.vary: "Accept"]))
        for (method, text) in [(HTTPRequest.Method.get, "1"), (.get, "1"), (.put, "3"), (.get, "4")] {
            let caches = try CacheService(tier: tier, clock: clock)
            let cache = ResponseCache<BasicRequestContext>(try caches.sharedResponses("pages")) {
                $0.queryItems = ["q"]
            }
            try await withCacheService(caches) { _ in
                try await PageServer.application(cache, handler).test(.router) { client async throws in
                    #expect(try await client.execute(uri: "/a?q=secret", method: method).text == text)
                    if method == .get { _ = try await client.get("/a?q=secret", headers: [.accept: "secret"]) }
                }
            }
        }
        let keys = try await tier.keys(in: "pages", prefix: "", after: nil).keys
        #expect(keys.count == 2 && !keys.joined().contains("secret"))
    }

    @Test("a page that is invalidated while it is made is not stored, also after a 404")
    func afterRefusal() async throws {
        let server = try PageServer()
        let handler = PageHandler { _, number in
            guard number > 1 else { throw HTTPError(.notFound) }
            if number == 2 { server.pages.invalidate(tag: "a") }
            return Response(status: .ok, headers: [.cacheTag: "a"], body: .init(text: "\(number)"))
        }
        try await server.run(handler) { client async throws in
            _ = try await client.get("/a")
            for text in ["2", "3", "3"] { #expect(try await client.get("/a").text == text) }
        }
    }

    @Test("a page whose load timed out is not stored by a later load")
    func afterTimeout() async throws {
        let (server, finished) = (try PageServer(), Waiting())
        let handler = PageHandler { _, number in
            // The later load is still in flight when the page of the first one is ready.
            if number == 2 { try await eventually { finished.count == 1 } }
            return Response(status: .ok, headers: [.cacheTag: "a"], body: .init(text: "\(number)"))
        }
        try await server.run(handler) { client async throws in
            handler.close()
            async let first = client.get("/a")
            try await eventually { handler.calls == 1 }
            server.pages.invalidate(tag: "a")
            server.clock.advance(by: .seconds(31))
            async let second = client.get("/a")
            try await eventually { handler.calls == 2 }
            handler.open()
            #expect(try await first.text == "1")
            finished.add()
            #expect(try await second.text == "2")
            let third = try await client.get("/a")
            #expect(third.text == "2" && third.cacheStatus.contains("hit"))
        }
    }

    /// Returns a handler whose page has an entity tag, and which answers conditional requests with a function.
    private func validating(_ answer: @escaping @Sendable (Int) -> Response) -> PageHandler {
        PageHandler { request, number in
            guard request.headers[.ifNoneMatch] != "\"v\"" else { return answer(number) }
            return Response(status: .ok, headers: [.eTag: "\"v\"", .cacheTag: "a"], body: .init(text: "\(number)"))
        }
    }

    @Test("the handler renews an expired page with a 304, but not an invalidated one")
    func renewal() async throws {
        let server = try PageServer()
        let handler = self.validating { _ in Response(status: .notModified, headers: [.cacheControl: "max-age=5"]) }
        try await server.run(handler) { client async throws in
            _ = try await client.get("/a")
            server.clock.advance(by: .seconds(70))
            #expect(try await client.get("/a").text == "1")
            #expect(try await client.get("/a").cacheStatus == "holdfast;hit;ttl=5")
            server.pages.invalidate(tag: "a")
            #expect(try await client.get("/a").text == "3")
        }
    }

    @Test("the cookie of a 304 reaches one client only, and a page that is kept for validation replaces no error")
    func renewalRules() async throws {
        let server = try PageServer()
        let handler = self.validating { number in
            number == 2 ? Response(status: .badGateway) : Response(status: .notModified, headers: [.setCookie: "id=1"])
        }
        try await server.run(handler) { client async throws in
            _ = try await client.get("/a")
            server.clock.advance(by: .seconds(70))
            #expect(try await client.get("/a").status == .badGateway)
            let own = try await client.get("/a")
            #expect(own.text == "1" && own.headers[.setCookie] == "id=1")
            #expect(try await client.get("/a").headers[.setCookie] == nil)
        }
    }
}
#endif
