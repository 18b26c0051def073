// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import HoldfastCache
import HoldfastHTTPClient
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import NIOHTTP1
import Testing

@Suite("Cached HTTP client", .timeLimit(.minutes(5)))
struct CachedHTTPClientTests {
    @Test("a fresh response is returned without a request")
    func fresh() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            Origin.Answer(headers: ["Cache-Control": "max-age=60", "Age": "10"], body: "\(request.number)")
        } body: { origin, url async throws in
            #expect(try await bench.send("\(url)/a").cacheStatus == "holdfast;fwd=miss;stored")
            bench.clock.advance(by: .seconds(30))
            let reply = try await bench.send("\(url)/a#part")
            #expect(reply.text == "1" && reply.cacheStatus == "holdfast;hit;ttl=20")
            #expect(reply.headers.first(name: "Age") == "40")
            bench.clock.advance(by: .seconds(20))
            #expect(try await bench.send("\(url)/a").text == "2")
            #expect(origin.count == 2)
        }
    }

    @Test func `a 304 of another version is followed by a request without conditions`() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            let headers: HTTPHeaders = ["Cache-Control": "no-cache", "ETag": "\"v\(request.number)\""]
            guard request.headers.contains(name: "If-None-Match") else {
                return Origin.Answer(headers: headers, body: "\(request.number)")
            }
            return Origin.Answer(status: .notModified, headers: headers, hasLength: false)
        } body: { _, url async throws in
            for text in ["1", "3"] { #expect(try await bench.send("\(url)/a").text == text) }
        }
    }

    @Test("an expired response is validated, and renewed by a 304")
    func validated() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            var headers: HTTPHeaders = ["Cache-Control": "max-age=60", "ETag": "\"v1\""]
            headers.add(name: "X-Number", value: "\(request.number)")
            guard request.headers.first(name: "If-None-Match") != "\"v1\"" else {
                return Origin.Answer(status: .notModified, headers: headers, hasLength: false)
            }
            return Origin.Answer(headers: headers, body: "page")
        } body: { origin, url async throws in
            for round in 1...3 {
                for _ in 0..<2 {
                    let reply = try await bench.send("\(url)/a")
                    #expect(reply.text == "page" && reply.status == .ok)
                    #expect(reply.headers.first(name: "X-Number") == "\(round)")
                }
                #expect(origin.count == round)
                bench.clock.advance(by: .seconds(61))
            }
        }
    }

    @Test("a response without a lifetime is validated before each use")
    func silent() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            let headers: HTTPHeaders = ["Last-Modified": "Sun, 06 Nov 1994 08:49:37 GMT"]
            guard !request.headers.contains(name: "If-Modified-Since") else {
                return Origin.Answer(status: .notModified, hasLength: false)
            }
            return Origin.Answer(headers: headers, body: "\(request.number)")
        } body: { origin, url async throws in
            for round in 1...3 {
                #expect(try await bench.send("\(url)/a").text == "1")
                #expect(origin.count == round)
                bench.clock.advance(by: .seconds(1))
            }
        }
    }

    @Test("concurrent requests for one URL are sent once")
    func together() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            try? await eventually { bench.cache.statistics().joins == 49 }
            return Origin.Answer(headers: ["Cache-Control": "max-age=60"], body: "\(request.number)")
        } body: { origin, url async throws in
            try await withThrowingTaskGroup(of: String.self) { group in
                for _ in 0..<50 { group.addTask { try await bench.send("\(url)/a").text } }
                for try await text in group { #expect(text == "1") }
            }
            #expect(origin.count == 1)
        }
    }

    @Test("a stale response replaces an error only for the time that the server allows")
    func staleIfError() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            guard request.number == 1 else { return Origin.Answer(status: .serviceUnavailable, body: "down") }
            return Origin.Answer(
                headers: ["Cache-Control": "max-age=60, stale-if-error=600", "ETag": "\"v1\""],
                body: "page"
            )
        } body: { _, url async throws in
            #expect(try await bench.send("\(url)/a").text == "page")
            bench.clock.advance(by: .seconds(100))
            let old = try await bench.send("\(url)/a")
            #expect(old.text == "page" && old.cacheStatus == "holdfast;hit;ttl=-40")
            bench.clock.advance(by: .seconds(600))
            let error = try await bench.send("\(url)/a")
            #expect(error.text == "down" && error.status == .serviceUnavailable)
        }
    }

    @Test("a successful POST invalidates the responses for its URL, and a failed DELETE does not")
    func unsafeMethods() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            if request.method == "POST" { return Origin.Answer(headers: ["Location": "/b"]) }
            if request.method == "DELETE" { return Origin.Answer(status: .forbidden) }
            return Origin.Answer(headers: ["Cache-Control": "max-age=60"], body: "\(request.number)")
        } body: { _, url async throws in
            #expect(try await bench.send("\(url)/a").text == "1")
            #expect(try await bench.send("\(url)/b").text == "2")
            #expect(try await bench.send("\(url)/c").text == "3")
            _ = try await bench.send("\(url)/a", method: .DELETE)
            #expect(try await bench.send("\(url)/a").text == "1")
            _ = try await bench.send("\(url)/a", method: .POST)
            #expect(try await bench.send("\(url)/a").text == "6")
            #expect(try await bench.send("\(url)/b").text == "7")
            #expect(try await bench.send("\(url)/c").text == "3")
        }
    }

    @Test("requests with different credentials never share a response")
    func credentials() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            Origin.Answer(headers: ["Cache-Control": "private, max-age=60"], body: "\(request.number)")
        } body: { _, url async throws in
            let users: [HTTPHeaders] = [
                [:], ["Authorization": "Bearer a"], ["Authorization": "Bearer b"], ["Cookie": "id=1"],
                ["x-api-key": "1"],
            ]
            for _ in 0..<2 {
                for (number, headers) in users.enumerated() {
                    #expect(try await bench.send("\(url)/a", headers: headers).text == "\(number + 1)")
                }
            }
        }
    }

    @Test("responses are stored separately for each combination of the headers in Vary")
    func vary() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            Origin.Answer(headers: ["Cache-Control": "max-age=60", "Vary": "Accept"], body: "\(request.number)")
        } body: { _, url async throws in
            for _ in 0..<2 {
                #expect(try await bench.send("\(url)/a", headers: ["Accept": "text/html"]).text == "1")
                #expect(try await bench.send("\(url)/a", headers: ["Accept": "text/plain"]).text == "2")
            }
        }
    }

    @Test("the client follows the Cache-Control directives of a request")
    func requestDirectives() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            Origin.Answer(headers: ["Cache-Control": "max-age=60"], body: "\(request.number)")
        } body: { _, url async throws in
            func send(_ directives: String) async throws -> Reply {
                try await bench.send("\(url)/a", headers: ["Cache-Control": directives])
            }
            #expect(try await send("only-if-cached").status == .gatewayTimeout)
            #expect(try await send("max-age=60").text == "1")
            #expect(try await send("only-if-cached").text == "1")
            #expect(try await send("no-store").text == "2")
            #expect(try await send("no-cache").text == "3")
            bench.clock.advance(by: .seconds(30))
            #expect(try await send("max-age=30").text == "3")
            #expect(try await send("max-age=29").text == "4")
            #expect(try await send("min-fresh=60").text == "4")
            #expect(try await send("min-fresh=61").text == "5")
        }
    }

    @Test("bodies that are too large are returned and not stored", arguments: [true, false])
    func largeBodies(hasLength: Bool) async throws {
        let bench = try ClientBench { $0.maximumBody = 100 }
        let body = String(repeating: "x", count: 101)
        try await bench.run { _ in
            Origin.Answer(headers: ["Cache-Control": "max-age=60"], body: body, hasLength: hasLength)
        } body: { origin, url async throws in
            #expect(try await bench.send("\(url)/a").text == body)
            #expect(try await bench.send("\(url)/a").text == body)
            #expect(origin.count == 2)
        }
    }

    @Test("a shared cache stores only responses that every user may see")
    func shared() async throws {
        let bench = try ClientBench()
        let caches = try CacheService(tier: MemoryCacheTier(clock: bench.clock), clock: bench.clock)
        let client = CachedHTTPClient(.shared, cache: try caches.sharedResponses("api"))
        try await withCacheService(caches) { _ in
            try await Origin.run { request in
                Origin.Answer(headers: ["Cache-Control": String(request.path.dropFirst())], body: "\(request.number)")
            } body: { _, url async throws in
                func send(_ path: String, headers: HTTPHeaders = [:]) async throws -> String {
                    var request = HTTPClientRequest(url: "\(url)/\(path)")
                    request.headers = headers
                    let response = try await client.execute(request, timeout: .seconds(120))
                    return String(buffer: try await response.body.collect(upTo: 100))
                }
                let user: HTTPHeaders = ["Authorization": "Bearer a"]
                #expect(try await send("max-age=60") == "1")
                #expect(try await send("max-age=60") == "1")
                #expect(try await send("private,max-age=60") == "2")
                #expect(try await send("private,max-age=60") == "3")
                #expect(try await send("max-age=61", headers: user) == "4")
                #expect(try await send("max-age=61", headers: user) == "5")
                #expect(try await send("public,max-age=60", headers: user) == "6")
                #expect(try await send("public,max-age=60") == "6")
                #expect(try await send("public,max-age=60", headers: ["Cookie": "id=1"]) == "7")
            }
        }
    }

    @Test("a stale response is returned during a refresh if the server allows it")
    func staleWhileRevalidate() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            Origin.Answer(
                headers: ["Cache-Control": "max-age=60, stale-while-revalidate=30"],
                body: "\(request.number)"
            )
        } body: { origin, url async throws in
            #expect(try await bench.send("\(url)/a").text == "1")
            bench.clock.advance(by: .seconds(70))
            #expect(try await bench.send("\(url)/a").text == "1")
            try await eventually { try await bench.send("\(url)/a").text == "2" }
            #expect(origin.count == 2)
        }
    }

    @Test("a redirected response is not used longer than the redirect is fresh")
    func redirects() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            let maxAge = request.path == "/old" ? 10 : 60
            let headers: HTTPHeaders = ["Cache-Control": "max-age=\(maxAge)", "Location": "/new"]
            return Origin.Answer(status: maxAge == 10 ? .found : .ok, headers: headers, body: "\(request.number)")
        } body: { origin, url async throws in
            #expect(try await bench.send("\(url)/old").text == "2")
            bench.clock.advance(by: .seconds(9))
            #expect(try await bench.send("\(url)/old").text == "2")
            bench.clock.advance(by: .seconds(1))
            #expect(try await bench.send("\(url)/old").text == "4")
            #expect(origin.all.map(\.path) == ["/old", "/new", "/old", "/new"])
        }
    }

    @Test("connection errors are thrown and not stored")
    func refused() async throws {
        let bench = try ClientBench()
        try await withCacheService(bench.caches) { _ in
            for _ in 0..<2 {
                await #expect(throws: (any Error).self) {
                    try await bench.send("http://\(ClosedPort.address)/a", timeout: .milliseconds(500))
                }
            }
        }
        #expect(bench.cache.statistics().loads == 2)
    }
}
#endif
