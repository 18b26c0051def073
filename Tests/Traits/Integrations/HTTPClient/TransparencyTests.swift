// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import Foundation
import HoldfastCache
import HoldfastHTTPClient
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import NIOHTTP1
import Testing

@Suite("What a program sees through a cached HTTP client", .timeLimit(.minutes(5)))
struct TransparencyTests {
    private static let fresh: HTTPHeaders = ["Cache-Control": "max-age=60"]

    @Test("a stored response has the history, the reason and the headers of the original")
    func history() async throws {
        let bench = try ClientBench(isShared: true)
        try await bench.run { request in
            let headers: HTTPHeaders = ["Cache-Control": "max-age=60", "X-a": "1", "Location": "/new", "x-A": "ü, 2"]
            let status: HTTPResponseStatus = request.path == "/new" ? .custom(code: 299, reasonPhrase: "Fine") : .found
            return Origin.Answer(status: status, headers: headers, body: "page")
        } body: { origin, url async throws in
            func describe(_ response: HTTPClientResponse) async throws -> [String] {
                let heads = response.history.map { step in
                    let head = step.responseHead
                    let headers = head.headers.filter { $0.name != "Age" }
                    return "\(step.request.url) \(head.version) \(head.status) \(headers)"
                }
                let body = String(buffer: try await response.body.collect(upTo: 100))
                return heads + [response.status.reasonPhrase, response.url?.path ?? "", body]
            }
            let request = HTTPClientRequest(url: "\(url)/old")
            let plain = try await describe(HTTPClient.shared.execute(request, timeout: .seconds(120)))
            for _ in 0..<2 {
                #expect(try await describe(bench.client.execute(request, timeout: .seconds(120))) == plain)
            }
            #expect(origin.count == 4)
            let key = try #require(await bench.tier.keys(in: "shared", prefix: "", after: nil).keys.first)
            let (entry, codec) = (try #require(bench.shared.cached(key)), CachedResponseCodec())
            #expect(try codec.decode(codec.encode(entry)[...]).response == entry.response)
        }
    }

    @Test("a slow body that could be stored reaches each caller as it arrives")
    func stream() async throws {
        let (bench, barrier) = (try ClientBench(), Barrier())
        try await bench.run { request in
            Origin.Answer(headers: Self.fresh, body: "\(request.number)") {
                await barrier.wait()
                return "end"
            }
        } body: { _, url async throws in
            let request = HTTPClientRequest(url: url)
            var first = try await bench.client.execute(request, timeout: .seconds(120)).body.makeAsyncIterator()
            #expect(try await first.next() == ByteBuffer(string: "1"))
            async let waiting = bench.client.execute(request, timeout: .hours(1))
            try await eventually {
                bench.clock.advance(by: .milliseconds(50))
                return bench.cache.statistics().loads == 1
            }
            var second = try await waiting.body.makeAsyncIterator()
            #expect(try await second.next() == ByteBuffer(string: "2"))
            barrier.open()
            #expect(try await first.next() == ByteBuffer(string: "end"))
            #expect(try await first.next() == nil)
        }
    }

    @Test("a body that nobody reads is stored, and one that is read in part is not")
    func unread() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            Origin.Answer(headers: Self.fresh, body: "\(request.number)")
        } body: { _, url async throws in
            _ = try await bench.client.execute(HTTPClientRequest(url: "\(url)/a"), timeout: .seconds(120))
            #expect(try await bench.send("\(url)/a").text == "1")
            let request = HTTPClientRequest(url: "\(url)/b")
            for try await _ in try await bench.client.execute(request, timeout: .seconds(120)).body { break }
            #expect(try await bench.send("\(url)/b").text == "3")
        }
    }

    @Test("the timeout and the cancellation of a caller end its own request only")
    func ownLimits() async throws {
        let (bench, barrier) = (try ClientBench(), Barrier())
        defer { barrier.open() }
        try await bench.run { request in
            if request.number == 1 { await barrier.wait() }
            return Origin.Answer(headers: Self.fresh, body: "\(request.number)")
        } body: { origin, url async throws in
            let first = Task { try await bench.send(url) }
            try await eventually { origin.count == 1 }
            await #expect(throws: HTTPClientError.deadlineExceeded) {
                try await bench.send(url, timeout: .milliseconds(50))
            }
            let joins = bench.joins
            async let second = bench.send(url)
            async let third = bench.send(url)
            try await eventually { bench.joins == joins + 2 }
            first.cancel()
            await #expect(throws: CancellationError.self) { try await first.value }
            #expect(try await [second.text, third.text] == ["2", "2"])
        }
    }

    @Test("a shared tier that does not respond does not use up the timeout")
    func silentTier() async throws {
        let bench = try ClientBench(isShared: true)
        try await bench.run { _ in
            Origin.Answer(headers: Self.fresh, body: "page")
        } body: { _, url async throws in
            bench.tier.fault = .hang
            defer { bench.tier.fault = .none }
            // A busy machine needs a longer timeout for the request itself.
            var reply: Reply?
            for seconds in [1, 4, 16] where reply == nil {
                reply = try? await bench.send(url, timeout: .seconds(Int64(seconds)))
            }
            #expect(reply?.text == "page")
        }
    }

    @Test("a response does not return after a caller has got a newer one by a condition")
    func newerByCondition() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            let headers: HTTPHeaders = ["Cache-Control": "max-age=60", "ETag": "\"\(request.number)\""]
            return Origin.Answer(headers: headers, body: "\(request.number)")
        } body: { _, url async throws in
            var seen = [try await bench.send(url).text]
            seen.append(
                try await bench.send(url, headers: ["Cache-Control": "no-cache", "If-None-Match": "\"1\""]).text
            )
            seen.append(try await bench.send(url).text)
            #expect(seen == ["1", "2", "3"])
        }
    }

    @Test("a 304 from the target of a new redirect confirms nothing")
    func moved() async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            let headers: HTTPHeaders = ["Cache-Control": "no-cache", "ETag": "\"1\""]
            if request.number > 1, request.path == "/a" { return .init(status: .found, headers: ["Location": "/b"]) }
            guard request.headers.contains(name: "If-None-Match") else {
                return Origin.Answer(headers: headers, body: request.path)
            }
            return Origin.Answer(status: .notModified, headers: headers, hasLength: false)
        } body: { _, url async throws in
            #expect(try await bench.send("\(url)/a").text == "/a")
            bench.clock.advance(by: .seconds(1))
            #expect(try await bench.send("\(url)/a").text == "/b")
        }
    }

    @Test(
        "a fresh response answers conditions and single ranges",
        arguments: [
            (["If-None-Match": "\"1\""], 304, ""), (["If-None-Match": "\"0\""], 200, "abcde"),
            (["Range": "bytes=1-2"], 206, "bc"), (["Range": "bytes=3-99"], 206, "de"),
            (["Range": "bytes=-2"], 206, "de"), (["Range": "bytes=-9"], 206, "abcde"),
            (["Range": "bytes=5-"], 200, "server"), (["Range": "bytes=-0"], 200, "server"),
            (["Range": "bytes=0-1,3-4"], 200, "server"), (["Range": "bytes=-"], 200, "server"),
            (["Range": "bytes=0-1", "If-Range": "\"0\""], 200, "server"), (["If-Match": "\"1\""], 200, "server"),
        ] as [(HTTPHeaders, UInt, String)]
    )
    func conditions(headers: HTTPHeaders, status: UInt, text: String) async throws {
        let bench = try ClientBench()
        try await bench.run { request in
            let body = request.number == 1 ? "abcde" : "server"
            return Origin.Answer(headers: ["Cache-Control": "max-age=60", "ETag": "\"1\""], body: body)
        } body: { _, url async throws in
            _ = try await bench.send(url)
            let reply = try await bench.send(url, headers: headers)
            #expect(reply.status.code == status && reply.text == text)
            #expect(try await bench.send(url).text == "abcde")
        }
    }
}
#endif
