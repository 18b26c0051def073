// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import HoldfastCache
import HoldfastHTTPClient
import HoldfastTesting
import NIOCore
import NIOHTTP1
import NIOHTTPCompression
import NIOSSL
import Testing

@Suite("No response reaches another customer or another kind of client")
struct PrivacyTests {
    private static let numbers: Origin.Responder = {
        .init(headers: ["Cache-Control": "max-age=60"], body: "\($0.number)")
    }

    @Test(arguments: [false, true], ["X-Shop-Access-Token", "Stripe-Account", "Accept", "Accept-Language"])
    func `each value of a header has its own response`(isShared: Bool, name: String) async throws {
        let bench = try ClientBench(isShared: isShared)
        try await bench.run(Self.numbers) { _, url in
            var replies: [String] = []
            for value in ["ada", "bob", nil, "ada", "bob", nil] {
                replies.append(try await bench.send(url, headers: value.map { [name: $0] } ?? [:]).text)
            }
            #expect(replies == ["1", "2", "3", "1", "2", "3"])
        }
    }

    @Test func `traces share a response, and a header that always differs fills nothing`() async throws {
        let bench = try ClientBench(isShared: true)
        try await bench.run(Self.numbers) { origin, url in
            for number in 0..<3 { _ = try await bench.send(url, headers: ["Traceparent": "\(number)"]) }
            #expect(origin.count == 1)
            for number in 0..<100 {
                let reply = try await bench.send(url + "/secret", headers: ["X-Nonce": "\(number)"])
                #expect(reply.cacheStatus.hasSuffix(#"split-by="x-nonce""#))
            }
            let keys = try await bench.tier.keys(in: "shared", prefix: "", after: nil).keys
            #expect(keys.count <= 17 && !keys.joined().contains("secret"))
        }
    }

    @Test(arguments: ["nothing", "redirects", "decompression", "identity"])
    func `clients share responses only if they would get the same`(difference: String) async throws {
        let bench = try ClientBench(isShared: true)
        var configuration = HTTPClient.Configuration()
        if difference == "identity" {
            configuration.tlsConfiguration = .makeClientConfiguration()
            configuration.tlsConfiguration?.sslContextCallback = { _, promise in promise.succeed(.noChanges) }
        }
        let first = HTTPClient(configuration: configuration)
        if difference == "redirects" { configuration.redirectConfiguration = .disallow }
        if difference == "decompression" { configuration.decompression = .enabled(limit: .none) }
        let second = HTTPClient(configuration: configuration)
        try await bench.run { request in
            var answer = await Self.numbers(request)
            guard request.path == "/old" else { return answer }
            answer.status = .movedPermanently
            answer.headers.add(name: "Location", value: "/new")
            return answer
        } body: { _, url in
            var replies: [String] = []
            for client in [first, second] {
                let response = try await CachedHTTPClient(client, cache: bench.shared)
                    .execute(HTTPClientRequest(url: url + "/old"), timeout: .seconds(120))
                replies.append("\(response.status.code) \(try await String(buffer: response.body.collect(upTo: 10)))")
            }
            #expect(replies == ["200 2", ["nothing": "200 2", "redirects": "301 3"][difference] ?? "200 4"])
        }
        for client in [first, second] { try await client.shutdown() }
    }
}
#endif
