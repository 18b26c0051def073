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

@Suite("No page reaches another user, and no key shows a path")
struct PrivacyTests {
    /// What three browsers and a program send.
    private static let browsers = [
        [
            "User-Agent": "Mozilla/5.0 Chrome/131", "Accept": "text/html,application/xhtml+xml,image/avif,*/*;q=0.8",
            "Accept-Language": "en-US,en;q=0.9", "Accept-Encoding": "gzip, deflate, br, zstd", "Priority": "u=0, i",
            "Sec-CH-UA": #""Chromium";v="131""#, "Sec-CH-UA-Mobile": "?0", "Sec-CH-UA-Platform": #""Linux""#,
            "Sec-Fetch-Site": "none", "Sec-Fetch-User": "?1", "Upgrade-Insecure-Requests": "1",
        ],
        [
            "User-Agent": "Mozilla/5.0 Firefox/133", "Accept": "text/html,application/xhtml+xml,*/*;q=0.8", "DNT": "1",
            "Accept-Language": "de,en;q=0.5", "Sec-GPC": "1", "TE": "trailers", "Cache-Control": "max-age=0",
        ],
        ["User-Agent": "Mozilla/5.0 Safari/605", "Referer": "https://example.org/", "Connection": "keep-alive"],
        ["User-Agent": "curl/8.5.0", "Accept": "*/*"],
    ]

    /// What proxies, CDNs and tracers add, with `@` for a number that differs in each request.
    private static let gateways = [
        ["X-Real-IP": "192.0.2.@", "X-Forwarded-For": "192.0.2.@", "X-Request-ID": "@"],
        ["X-Unique-ID": "@", "Forwarded": "for=192.0.2.@;by=10.0.0.1", "X-Amzn-Trace-Id": "Root=1-@"],
        ["CF-Ray": "@-FRA", "CF-Connecting-IP": "192.0.2.@", "CF-IPCountry": "DE", "CDN-Loop": "cloudflare"],
        ["Via": "2.0 @.cloudfront.net", "X-Amz-Cf-Id": "@", "Fastly-Client-IP": "192.0.2.@", "X-Varnish": "@"],
        ["Traceparent": "00-@-01", "X-B3-TraceId": "@", "X-Datadog-Trace-Id": "@", "Baggage": "sentry-trace_id=@"],
        ["CloudFront-Viewer-Address": "192.0.2.@:@", "Client-IP": "192.0.2.@:@", "X-Client-Port": "@"],
        ["X-Kong-Request-Id": "@", "Rndr-Id": "@", "X-NF-Request-Id": "@", "DO-Connecting-IP": "192.0.2.@"],
    ]

    private static func fields(_ pairs: [String: String], number: Int = 0) -> HTTPFields {
        HTTPFields(pairs.map { HTTPField(name: .init(valid: $0), value: $1.replacing("@", with: "\(number)")) })
    }

    @Test(arguments: [
        ("X-User-ID", "@"), ("X-Tenant-ID", "@"), ("Remote-User", "@"), ("X-Forwarded-User", "@"),
        ("X-Forwarded-Client-Cert", "Hash=@"), ("CF-Access-Authenticated-User-Email", "@"),
        ("X-Amzn-Oidc-Identity", "@"),
        ("Baggage", "sentry-release=1,tenant=@"), ("Accept", "application/vnd.shop.v@+json"),
    ])
    func `each value of an unknown header has its own page`(name: String, value: String) async throws {
        try await PageServer().run(.numbers()) { client in
            var pages: [String] = []
            for user in [1, 2, nil, 1, 2, nil] {
                pages.append(
                    try await client.get("/a", headers: user.map { Self.fields([name: value], number: $0) } ?? [:]).text
                )
            }
            #expect(pages == ["1", "2", "3", "1", "2", "3"])
        }
    }

    @Test func `browsers behind proxies, CDNs and tracers share one page`() async throws {
        let handler = PageHandler.numbers()
        try await PageServer().run(handler) { client in
            for number in 0..<100 {
                let headers = Self.browsers[number % 4].merging(Self.gateways[number % 7]) { $1 }
                _ = try await client.get("/a", headers: Self.fields(headers, number: number))
            }
        }
        #expect(handler.calls == 1)
    }

    @Test func `a page that names its language is not served in another one`() async throws {
        try await PageServer().run(.numbers(headers: [.contentLanguage: "de"])) { client in
            var pages: [String] = []
            for language in ["de", "en", "de"] {
                pages.append(try await client.get("/a", headers: [.acceptLanguage: language]).text)
            }
            #expect(pages == ["1", "2", "1"])
        }
    }

    @Test(arguments: ["X-Nonce", "X-Nonce-@"])
    func `a header that differs in each request fills nothing, and a late user is still cached`(name: String)
        async throws
    {
        let server = try PageServer()
        try await server.run(.numbers()) { client in
            for number in 0..<500 {
                let headers = Self.fields([name.replacing("@", with: "\(number)"): "@"], number: number)
                _ = try await client.get("/\(number % 50)", headers: headers)
            }
            #expect(server.pages.statistics().count <= 16)
            var statuses: [String] = []
            for _ in 0..<3 {
                statuses.append(try await client.get("/a", headers: Self.fields(["X-User-ID": "ada"])).cacheStatus)
            }
            let expected = ["fwd=bypass;detail=new-variant", "fwd=miss;stored", "hit;ttl=60"]
            #expect(statuses == expected.map { #"holdfast;\#($0);split-by="x-user-id""# })
        }
    }

    @Test func `the tier shows no path`() async throws {
        let tier = MemoryCacheTier()
        try await withCacheService(CacheService(tier: tier)) { caches in
            let cache = ResponseCache<BasicRequestContext>(try caches.sharedResponses("pages"))
            try await PageServer.application(cache, .numbers(headers: [.cacheControl: "no-store"])).test(.router) {
                _ = try await $0.get("/reset/secret?secret")
            }
            try await eventually { try await !tier.keys(in: "pages", prefix: "", after: nil).keys.isEmpty }
            #expect(try await !tier.keys(in: "pages", prefix: "", after: nil).keys.joined().contains("secret"))
        }
    }
}
#endif
