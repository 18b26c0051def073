// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import Foundation
import HTTPTypes
import HoldfastCache
import HoldfastHTTPClient
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import NIOHTTP1
import NIOSSL
import Testing

@Suite("Whose response a cached HTTP client returns", .timeLimit(.minutes(5)))
struct SharingTests {
    private static let fresh: HTTPHeaders = ["Cache-Control": "max-age=60"]

    @Test("users share nothing that is not public", arguments: ["must-revalidate", "s-maxage=60", "x"])
    func users(directive: String) async throws {
        let bench = try ClientBench(isShared: true)
        try await bench.run { request in
            Origin.Answer(
                headers: ["Cache-Control": "max-age=60, \(directive)"],
                body: request.headers.first(name: "Authorization") ?? "guest"
            )
        } body: { _, url async throws in
            for (path, users) in [("a", ["ada", "bob", "guest"]), ("b", ["guest", "ada", "guest"])] {
                for user in users {
                    let headers: HTTPHeaders = user == "guest" ? [:] : ["Authorization": user]
                    #expect(try await bench.send("\(url)/\(path)", headers: headers).text == user)
                }
            }
        }
    }

    @Test(
        "a waiting caller gets only a response that a later caller would get",
        arguments: [
            [:], ["Cache-Control": "no-cache", "ETag": "\"1\""], ["Cache-Control": "max-age=0, stale-if-error=60"],
            ["Cache-Control": "max-age=60", "Set-Cookie": "a=b"],
        ] as [HTTPHeaders]
    )
    func overlapping(headers: HTTPHeaders) async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            try? await eventually { bench.joins == 1 }
            return Origin.Answer(headers: headers, body: "\(request.number)")
        } body: { _, url async throws in
            async let one = bench.send(url)
            async let other = bench.send(url)
            #expect(try await Set([one.text, other.text]) == ["1", "2"])
        }
    }

    @Test(
        "a 304 that forbids storing is for its caller only",
        arguments: [["Set-Cookie": "a=b"], ["Cache-Control": "private"], ["Vary": "*"]] as [HTTPHeaders],
        ["max-age=60", "max-age=60, stale-while-revalidate=60"]
    )
    func confirmed(extra: HTTPHeaders, directives: String) async throws {
        let bench = try ClientBench(isShared: true)
        try await bench.run { request in
            var headers: HTTPHeaders = ["Cache-Control": directives, "ETag": "\"1\""]
            guard request.number == 2 else { return Origin.Answer(headers: headers, body: "\(request.number)") }
            headers.add(contentsOf: extra)
            return Origin.Answer(status: .notModified, headers: headers, hasLength: false)
        } body: { _, url async throws in
            _ = try await bench.send(url)
            bench.clock.advance(by: .seconds(61))
            #expect(try await bench.send(url).text == "1")
            try await eventually { bench.shared.statistics().loads == 2 }
            #expect(try await bench.send(url).text == "3")
        }
    }

    @Test("the site and the TLS configuration of a request select its response", arguments: [false, true])
    func sites(isShared: Bool) async throws {
        let bench = try ClientBench(isShared: isShared)
        try await bench.run { request in
            Origin.Answer(headers: Self.fresh, body: "\(request.number)")
        } body: { origin, url async throws in
            let sites: [HTTPHeaders] = [
                [:], ["Host": "a"], ["Host": "b"], ["X-Forwarded-Host": "a"], ["Forwarded": "host=a"],
                ["X-Forwarded-Prefix": "/a"],
            ]
            for (index, headers) in (sites + sites).enumerated() {
                #expect(try await bench.send(url, headers: headers).text == "\(index % 6 + 1)")
            }
            var request = HTTPClientRequest(url: url)
            request.tlsConfiguration = .makeClientConfiguration()
            _ = try await bench.client.execute(request, timeout: .seconds(120))
            #expect(origin.count == 7)
        }
    }

    @Test("the Vary header of a redirect applies")
    func varyingRedirect() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            guard request.path == "/" else { return Origin.Answer(headers: Self.fresh, body: request.path) }
            var headers: HTTPHeaders = ["Location": "/\(request.headers["X-Tenant"][0])", "Vary": "X-Tenant"]
            headers.add(contentsOf: Self.fresh)
            return Origin.Answer(status: .found, headers: headers)
        } body: { origin, url async throws in
            for name in ["a", "b", "a", "b"] {
                #expect(try await bench.send(url, headers: ["X-Tenant": name]).text == "/\(name)")
            }
            #expect(origin.count == 4)
        }
    }

    @Test("the tier has no secret of a request")
    func secrets() async throws {
        let bench = try ClientBench(isShared: true)
        try await bench.run { _ in
            Origin.Answer(headers: ["Cache-Control": "public, max-age=60", "Vary": "Authorization"])
        } body: { _, url async throws in
            for user in ["secret1", "secret2"] {
                _ = try await bench.send("\(url)/a?token=secret", headers: ["Authorization": user])
            }
            let keys = try await bench.tier.keys(in: "shared", prefix: "", after: nil).keys
            #expect(keys.count == 2 && !"\(keys)".contains("secret"))
            for entry in try await bench.tier.read(keys, in: "shared").entries {
                #expect(!String(decoding: try #require(entry.payload), as: UTF8.self).contains("secret"))
            }
        }
    }

    @Test("entries of released versions are not used, and the versions invalidate each other")
    func upgrade() async throws {
        let bench = try ClientBench(isShared: true)
        try await bench.run { request in
            Origin.Answer(headers: Self.fresh, body: "\(request.number)")
        } body: { _, url async throws in
            let old = StoredResponse(HTTPResponse(status: .ok), body: ByteBuffer(), to: [:], received: Date())
            // The key and the tag of 0.7.
            let key = "\(url)/a#" + Credentials.digest(of: ["\(url)/a", ""])
            let tag = "holdfast:page:\(Credentials.digest(of: ["\(url)/a"]).prefix(4))"
            let options = bench.shared.options.with { $0.tags = [tag] }
            try await bench.shared.set(CachedResponse(.response(old)), for: key, options: options)
            #expect(try await bench.send("\(url)/a").text == "1")
            _ = try await bench.send("\(url)/a", method: .PUT)
            #expect(try await bench.shared.get(key) == nil)
            #expect(try await bench.send("\(url)/a").text == "3")
            try await bench.shared.invalidate(tag: tag)
            #expect(try await bench.send("\(url)/a").text == "4")
        }
    }

    @Test("a request that limits the age gets no stale response", arguments: ["no-cache", "max-age=0"], [1, 70])
    func limitedAge(directive: String, age: Int) async throws {
        let bench = try ClientBench(isShared: true)
        try await bench.run { request in
            Origin.Answer(
                status: request.number < 3 ? .ok : .badGateway,
                headers: request.number < 3
                    ? ["Cache-Control": "max-age=60, stale-while-revalidate=60, stale-if-error=60"] : [:],
                body: "\(request.number)"
            )
        } body: { _, url async throws in
            _ = try await bench.send(url)
            bench.clock.advance(by: .seconds(age))
            #expect(try await bench.send(url, headers: ["Cache-Control": directive]).text == "2")
            #expect(try await bench.send(url).text == "2")
            #expect(try await bench.send(url, headers: ["Cache-Control": directive]).status == .badGateway)
        }
    }

    @Test(
        "a change invalidates the URLs that it names, and those that redirect to them",
        arguments: [(303, "/shop/cart?a"), (201, "../cart?a"), (307, "/shop/cart?a"), (200, "http://site/shop/cart?a")]
    )
    func changes(status: Int, location: String) async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            switch request.path {
            case "/shop/items/": Origin.Answer(status: .init(statusCode: status), headers: ["Location": location])
            case "/old":
                Origin.Answer(status: .found, headers: ["Location": "/shop/cart?a", "Cache-Control": "max-age=60"])
            default: Origin.Answer(headers: Self.fresh, body: "\(request.number)")
            }
        } body: { _, url async throws in
            #expect(try await bench.send("\(url)/shop/cart?a", headers: ["Cookie": "a=b"]).text == "1")
            #expect(try await bench.send("\(url)/old").text == "3")
            _ = try await bench.send("\(url)/shop/items/", method: .POST, headers: ["Host": "site"])
            #expect(try await bench.send("\(url)/shop/cart?a", headers: ["Cookie": "a=b"]).text != "1")
            #expect(try await bench.send("\(url)/old").text != "3")
        }
    }

    @Test("a change whose response is lost invalidates", arguments: [false, true])
    func lostResponse(isShared: Bool) async throws {
        let (bench, barrier) = (try ClientBench(isShared: isShared), Barrier())
        defer { barrier.open() }
        try await bench.run { request in
            if request.method == "PUT" { await barrier.wait() }
            return Origin.Answer(headers: Self.fresh, body: "\(request.number)")
        } body: { origin, url async throws in
            _ = try await bench.send(url)
            let change = Task { try await bench.send(url, method: .PUT) }
            try await eventually { origin.count == 2 }
            change.cancel()
            _ = await change.result
            #expect(try await bench.send(url).text == "3")
        }
    }

    @Test("a response that began before a change is not stored", arguments: [false, true])
    func inFlight(isShared: Bool) async throws {
        let (bench, barrier) = (try ClientBench(isShared: isShared), Barrier())
        try await bench.run { request in
            if request.number == 1 { await barrier.wait() }
            return Origin.Answer(headers: Self.fresh, body: "\(request.number)")
        } body: { origin, url async throws in
            async let old = bench.send(url)
            try await eventually { origin.count == 1 }
            _ = try await bench.send(url, method: .PUT)
            barrier.open()
            #expect(try await old.text == "1")
            #expect(try await bench.send(url).text == "3")
        }
    }
}
#endif
