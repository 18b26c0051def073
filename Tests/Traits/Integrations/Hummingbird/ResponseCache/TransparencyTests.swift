// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastCache
import HoldfastWeb
import HoldfastHummingbird
import HoldfastPrometheus
import HoldfastTestSupport
import Hummingbird
import HummingbirdTesting
import Testing

@Suite("Response cache: programs behave as without it", .timeLimit(.minutes(5)))
struct TransparencyTests {
    @TaskLocal private static var tenant = "none"

    private struct TenantMiddleware: RouterMiddleware {
        @concurrent
        func handle(
            _ request: Request,
            context: BasicRequestContext,
            next: @concurrent (Request, BasicRequestContext) async throws -> Response
        ) async throws -> Response {
            try await TransparencyTests.$tenant.withValue("shop") { try await next(request, context) }
        }
    }

    @Test("an error is not given to a request with another tenant's header", arguments: [false, true])
    func tenantsError(isThrown: Bool) async throws {
        let name = try #require(HTTPField.Name("X-Tenant"))
        let handler = PageHandler { request, _ in
            guard request.headers[name] == "a" else { return Response(status: .ok, headers: [.vary: "X-Tenant"]) }
            if isThrown { throw HTTPError(.serviceUnavailable) }
            return Response(status: .serviceUnavailable)
        }
        let server = try PageServer()
        try await server.run(handler) { _ in
        } test: { client async throws in
            handler.close()
            async let first = client.get("/a", headers: [name: "a"])
            try await eventually { handler.calls == 1 }
            async let second = client.get("/a", headers: [name: "b"])
            try await eventually { handler.calls == 2 }
            handler.open()
            let statuses = try await [first.status, second.status]
            #expect(statuses == [.serviceUnavailable, .ok])
        }
    }

    @Test("two middlewares with one cache on one route do not wait for each other")
    func nested() async throws {
        let (server, handler, router) = (try PageServer(), PageHandler.numbers(), Router())
        router.add(middleware: ResponseCache(server.pages))
        router.group("a").add(middleware: ResponseCache(server.pages)).get { request, _ in
            try await handler.respond(to: request)
        }
        try await withCacheService(server.caches) { _ in
            try await Application(router: router).test(.router) { client in
                let texts = try await [client.get("/a").text, client.get("/a").text]
                #expect(texts == ["1", "1"])
            }
        }
    }

    @Test(
        "listed query items reach the handler in every spelling",
        arguments: [
            ("ids[]", "ids%5B%5D=2&ids[]=1&ids%5B%5D=3"), ("ids", "ids%5B1%5D=2&ids%5B0%5D=1"), ("ids[]", "ids=1"),
            ("f[a]", "f%5Ba%5D=1"), ("f%5Ba%5D", "f[a]=1"), ("größe", "gr%C3%B6%C3%9Fe=1"), ("a b", "a+b=1&a%20b=2"),
            ("$top", "%24top=1"), ("all", "all"), ("q", "q=a%26b=+%25"),
        ]
    )
    func queryItems(name: String, query: String) async throws {
        let handler = PageHandler { request, _ in Response(status: .ok, body: .init(text: request.uri.query ?? "")) }
        try await PageServer().run(handler) {
            $0.queryItems = [name]
        } test: { client async throws in
            #expect(try await client.get("/a?\(query)&idsx=1&%=1").text == query)
        }
    }

    @Test(
        "requests for other origins, hosts and schemes get their own responses",
        arguments: [
            ("Origin", "https://a.example"), ("X-Forwarded-Host", "a.example"), ("X-Forwarded-Proto", "https"),
            ("Forwarded", "for=a;host=a.example"),
        ]
    )
    func addressing(name: String, value: String) async throws {
        try await PageServer().run(.numbers()) { client async throws in
            #expect(try await client.get("/a", headers: [.init(valid: "Forwarded"): "for=b"]).text == "1")
            for _ in 0..<2 { #expect(try await client.get("/a", headers: [.init(valid: name): value]).text == "2") }
            #expect(try await client.get("/a").text == "1")
        }
    }

    @Test("a compressed response is not sent to a client that did not ask for it")
    func compressed() async throws {
        try await PageServer().run(.numbers(headers: [.contentEncoding: "gzip"])) { client async throws in
            #expect(try await client.get("/a", headers: [.acceptEncoding: "gzip"]).text == "1")
            #expect(try await client.get("/a").text == "2")
        }
    }

    @Test(
        "requests that wait get the whole error response, unless it has a cookie",
        arguments: [false, true],
        [false, true]
    )
    func failures(hasCookie: Bool, isThrown: Bool) async throws {
        let server = try PageServer()
        let handler = PageHandler { _, number in
            let headers: HTTPFields = [hasCookie ? .setCookie : .retryAfter: "\(number)"]
            if isThrown { throw HTTPError(.serviceUnavailable, headers: headers, message: "down") }
            return Response(status: .serviceUnavailable, headers: headers, body: .init(text: "down"))
        }
        try await server.run(handler) { client async throws in
            handler.close()
            async let first = client.get("/a")
            try await eventually { handler.calls == 1 }
            async let waiting = client.get("/a")
            try await eventually { server.pages.statistics().joins == 1 }
            handler.open()
            let (_, second) = try await (first, waiting)
            #expect(second.status == .serviceUnavailable && second.text.contains("down"))
            #expect(second.headers[hasCookie ? .setCookie : .retryAfter] == (hasCookie ? "2" : "1"))
        }
    }

    @Test("a cached group keeps CORS headers, task-local values and current metrics")
    func group() async throws {
        let (server, metrics, router) = (try PageServer(), PrometheusMetrics(), Router())
        router.add(middleware: TenantMiddleware())
        router.group(cachedBy: ResponseCache(server.pages)).add(middleware: CORSMiddleware(allowOrigin: .all))
            .get("a") { _, _ in Self.tenant }
            .get("metrics") { request, _ in metrics.response(to: request) }
        let application = Application(router: router)
        try await withCacheService(server.caches) { _ in
            try await application.test(.router) { client async throws in
                #expect(try await client.get("/a").text == "shop")
                let page = try await client.get("/a", headers: [.origin: "https://a.example"])
                #expect(page.headers[.accessControlAllowOrigin] == "*")
                #expect(try await client.get("/metrics").cacheStatus.hasSuffix("no-store"))
            }
        }
    }
}
#endif
