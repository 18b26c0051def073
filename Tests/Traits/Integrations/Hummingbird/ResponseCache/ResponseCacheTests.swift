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
import NIOCore
import Testing

@Suite("Response cache: stored and returned responses", .timeLimit(.minutes(5)))
struct ResponseCacheTests {
    @Test("a stored response is returned with its age")
    func hit() async throws {
        let (server, handler) = (try PageServer(), PageHandler.numbers())
        try await server.run(handler) { client async throws in
            let first = try await client.get("/a")
            #expect(first.text == "1" && first.cacheStatus == "holdfast;fwd=miss;stored")
            server.clock.advance(by: .seconds(20))
            let second = try await client.get("/a")
            #expect(second.text == "1" && second.cacheStatus == "holdfast;hit;ttl=40")
            #expect(second.headers[.age] == "20" && second.headers[.contentLength] == "1")
            server.clock.advance(by: .seconds(40))
            #expect(try await client.get("/a").text == "2")
        }
    }

    @Test func `a page depends on the whole query, and a token in it bypasses the cache`() async throws {
        try await PageServer().run(.numbers()) { client async throws in
            var pages: [String] = []
            for query in ["user=a", "user=b", "user=a", "access_token=a", "access_token=a"] {
                pages.append(try await client.get("/a?\(query)").text)
            }
            #expect(pages == ["1", "2", "1", "3", "4"])
        }
    }

    @Test func `a 304 renews only its own version, and for the configured times`() async throws {
        let server = try PageServer()
        let handler = PageHandler { request, number in
            guard number < 5 else { throw HTTPError(.serviceUnavailable) }
            let headers: HTTPFields = [.eTag: number == 1 ? #""a""# : #""b""#]
            if request.headers.contains(.ifNoneMatch) { return Response(status: .notModified, headers: headers) }
            return Response(status: .ok, headers: headers, body: .init(text: "\(number)"))
        }
        try await server.run(handler) { client async throws in
            for page in ["1", "3", "3"] {
                #expect(try await client.get("/a").text == page)
                server.clock.advance(by: .seconds(61))
            }
            #expect(try await client.get("/a").status == .serviceUnavailable)
        }
    }

    @Test("concurrent requests share one response")
    func together() async throws {
        let (server, handler) = (try PageServer(), PageHandler.numbers())
        try await server.run(handler) { client async throws in
            handler.close()
            let texts = try await withThrowingTaskGroup(of: String.self) { group in
                for _ in 0..<100 { group.addTask { try await client.get("/a").text } }
                try await eventually { server.pages.statistics().joins == 99 }
                handler.open()
                return try await group.reduce(into: []) { $0.append($1) }
            }
            #expect(texts == Array(repeating: "1", count: 100))
            #expect(handler.calls == 1)
        }
    }

    @Test("a client that already has the response gets a 304")
    func notModified() async throws {
        let server = try PageServer()
        let handler = PageHandler { _, _ in
            let headers: HTTPFields = [.lastModified: "Sun, 06 Nov 1994 08:49:37 GMT"]
            return Response(status: .ok, headers: headers, body: .init(text: "page"))
        }
        try await server.run(handler) { client async throws in
            // The first request is conditional too, but the handler must return a complete response.
            let since: HTTPFields = [.ifModifiedSince: "Sun, 06 Nov 1994 08:49:37 GMT"]
            #expect(try await client.get("/a", headers: since).status == .notModified)
            let page = try await client.get("/a")
            let tag = try #require(page.headers[.eTag])
            #expect(page.text == "page")
            for tags in [tag, "\"other\", \(tag)", "*", String(tag.dropFirst(2))] {
                let response = try await client.get("/a", headers: [.ifNoneMatch: tags])
                #expect(response.status == .notModified && response.body.readableBytes == 0)
                #expect(response.headers[.eTag] == tag)
            }
            #expect(try await client.get("/a", headers: [.ifNoneMatch: "\"other\""]).text == "page")
            #expect(handler.calls == 1)
        }
    }

    @Test("responses from the cache are well-formed on a connection")
    func connection() async throws {
        let server = try PageServer()
        let cache = ResponseCache<BasicRequestContext>(server.pages)
        try await withCacheService(server.caches) { _ in
            try await PageServer.application(cache, .numbers()).test(.live) { client async throws in
                let tag = try #require(try await client.get("/a").headers[.eTag])
                for _ in 0..<3 {
                    #expect(try await client.get("/a", headers: [.ifNoneMatch: tag]).status == .notModified)
                    #expect(try await client.execute(uri: "/a", method: .head).headers[.contentLength] == "1")
                    #expect(try await client.get("/a").text == "1")
                }
            }
        }
    }

    @Test("query items that are not listed are removed from the key and from the request")
    func queryItems() async throws {
        let server = try PageServer()
        let handler = PageHandler { request, _ in
            Response(status: .ok, body: .init(text: request.uri.query ?? "none"))
        }
        try await server.run(handler) {
            $0.queryItems = ["page", "size"]
        } test: { client async throws in
            #expect(try await client.get("/a?size=2&page=1").text == "page=1&size=2")
            for query in ["page=1&size=2", "page=1&x=9&size=2", "utm=a&%70age=1&size=2"] {
                #expect(try await client.get("/a?\(query)").text == "page=1&size=2")
            }
            #expect(handler.calls == 1)
            #expect(try await client.get("/a?x=1").text == "none")
            #expect(try await client.get("/a").text == "none")
            #expect(try await client.get("/a?page=2").text == "page=2")
            #expect(handler.calls == 3)
        }
    }

    @Test(
        "responses that are valid for one request only are never stored",
        arguments: [
            (HTTPField.Name.setCookie, "id=1", "set-cookie"), (.cacheControl, "no-store", "no-store"),
            (.cacheControl, "Private, max-age=60", "private"), (.cacheControl, "max-age=0", "stale"),
            (.cacheControl, "no-cache", "stale"), (.vary, "*", "vary"),
            (.expires, "0", "stale"),
        ] as [(HTTPField.Name, String, String)]
    )
    func notStored(name: HTTPField.Name, value: String, detail: String) async throws {
        let (server, handler) = (try PageServer(), PageHandler.numbers(headers: [name: value]))
        try await server.run(handler) { client async throws in
            let first = try await client.get("/a")
            #expect(first.text == "1" && first.cacheStatus == "holdfast;fwd=miss;detail=\(detail)")
            let second = try await client.get("/a")
            #expect(second.text == "2" && second.cacheStatus == "holdfast;fwd=bypass;detail=\(detail)")
        }
    }

    @Test(
        "requests with credentials or a range bypass the cache",
        arguments: [
            [.authorization: "Bearer a"], [.cookie: "theme=dark; id=1"], [.range: "bytes=0-1"],
            [.init(valid: "X-API-Key"): "a"], [.proxyAuthorization: "a"], [.ifMatch: "*"],
        ] as [HTTPFields]
    )
    func personalRequests(headers: HTTPFields) async throws {
        let (server, handler) = (try PageServer(), PageHandler.numbers())
        try await server.run(handler) {
            $0.sessionCookies = ["id"]
        } test: { client async throws in
            #expect(try await client.get("/a").text == "1")
            let personal = try await client.get("/a", headers: headers)
            #expect(personal.text == "2" && personal.cacheStatus == "holdfast;fwd=bypass")
            for harmless: HTTPFields in [[.cookie: "theme=dark"], [.cacheControl: "no-store, max-age=0"]] {
                #expect(try await client.get("/a", headers: harmless).text == "1")
            }
        }
    }

    @Test("streams, large bodies and requests with other methods are not cached")
    func otherResponses() async throws {
        let server = try PageServer()
        let handler = PageHandler { request, number in
            let text = ByteBuffer(string: "\(number)" + String(repeating: " ", count: 100))
            guard request.uri.path == "/stream" else { return Response(status: .ok, body: .init(byteBuffer: text)) }
            let body = ResponseBody { writer in
                try await writer.write(text)
                try await writer.finish(nil)
            }
            return Response(status: .ok, body: body)
        }
        try await server.run(handler) {
            $0.maximumBody = 100
        } test: { client async throws in
            #expect(try await client.get("/stream").cacheStatus == "holdfast;fwd=miss;detail=stream")
            #expect(try await client.get("/stream").text.hasPrefix("2 "))
            #expect(try await client.get("/large").cacheStatus == "holdfast;fwd=miss;detail=too-large")
            #expect(try await client.get("/large").text.hasPrefix("4 "))
            let posted = try await client.execute(uri: "/a", method: .post, body: ByteBuffer(string: "x"))
            #expect(posted.cacheStatus == "holdfast;fwd=method")
        }
    }

    @Test("responses are stored separately for each combination of the headers in Vary")
    func vary() async throws {
        let server = try PageServer()
        let handler = PageHandler { request, number in
            let language = request.headers[.acceptLanguage] ?? "none"
            let headers: HTTPFields = [.vary: "Accept-Language"]
            return Response(status: .ok, headers: headers, body: .init(text: "\(language) \(number)"))
        }
        try await server.run(handler) { client async throws in
            for _ in 0..<3 {
                #expect(try await client.get("/a", headers: [.acceptLanguage: "de"]).text == "de 1")
                #expect(try await client.get("/a", headers: [.acceptLanguage: "en"]).text == "en 2")
                #expect(try await client.get("/a").text == "none 3")
            }
        }
    }

    @Test("a HEAD request gets the headers of the stored response to GET")
    func head() async throws {
        let (server, handler) = (try PageServer(), PageHandler.numbers())
        try await server.run(handler) { client async throws in
            _ = try await client.get("/a")
            let head = try await client.execute(uri: "/a", method: .head)
            #expect(head.status == .ok && head.body.readableBytes == 0 && head.headers[.contentLength] == "1")
            #expect(handler.calls == 1)
        }
    }

    @Test("responses are invalidated by tags of the configuration and of the handler")
    func tags() async throws {
        let (server, handler) = (try PageServer(), PageHandler.numbers(headers: [.cacheTag: "products, shop/7 "]))
        try await server.run(handler) {
            $0.tags = { ["path\($0.uri.path)"] }
        } test: { client async throws in
            for (number, tag) in ["products", "shop/7", "path/a"].enumerated() {
                #expect(try await client.get("/a").text == "\(number + 1)")
                server.pages.invalidate(tag: "path/b")
                #expect(try await client.get("/a").text == "\(number + 1)")
                server.pages.invalidate(tag: tag)
            }
            #expect(try await client.get("/a").text == "4")
        }
    }
}
#endif
