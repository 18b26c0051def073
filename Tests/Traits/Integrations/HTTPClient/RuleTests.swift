// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import Foundation
import HTTPTypes
import HoldfastCache
import HoldfastWeb
import NIOCore
import Testing

/// Tests of the rules of RFC 9111, with headers of servers and the expected decisions of a cache.
@Suite("Rules of HTTP caches")
struct RuleTests {
    /// Sun, 06 Nov 1994 08:49:37 GMT.
    private static let now = Date(timeIntervalSince1970: 784_111_777)

    private func freshness(_ fields: HTTPFields, for audience: CacheAudience = .one) -> Freshness {
        Freshness(of: fields, for: audience, requested: Self.now, received: Self.now)
    }

    // MARK: - Dates

    @Test(
        "dates are parsed in all formats",
        arguments: [
            "Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994",
            "SUN, 06 nov 1994 08:49:37 gmt", " Sun Nov 06 08:49:37 1994 ",
        ]
    )
    func dates(text: String) { #expect(HTTPDate.parse(text) == Self.now) }

    @Test(
        "invalid dates are rejected",
        arguments: [
            "", "0", "-1", "now", "Sun, 06 Nov 1994 08:49:37 PST", "Sun, 31 Feb 1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 24:49:37 GMT", "Sun, 06 Nov 08:49:37 GMT", "06 Nov 1994", "Nov :", ": Nov", "1 Nov : 1",
            "Sun, 06 Nov 19944 08:49:37 GMT", "Sun, 06 Nov 1994 08:49:37 GMT GMT+1",
            "Sun, 06 Nov 1994 08:49:37 UTC", "Sun, 06 Nov 94 08:49:37 GMT", "Sun 06 Nov 1994 08:49:37 GMT",
            "Sun,  06 Nov 1994 08:49:37 GMT", "Sun, 06-Nov-1994 08:49:37 GMT", "Sun, 06 Nov 1994 8:49:37 GMT",
            "Sun, 06 Nov 1994 8:049:37 GMT", "Sun, 06 Nov 1994 08:49:37 GMT, Sun, 06 Nov 1994 08:49:37 GMT",
        ]
    )
    func noDates(text: String) { #expect(HTTPDate.parse(text) == nil) }

    @Test("dates of many years are parsed")
    func allDates() {
        let formatter = DateFormatter()
        formatter.locale = Locale(identifier: "en_US_POSIX")
        formatter.timeZone = TimeZone(identifier: "GMT")
        formatter.dateFormat = "EEE, dd MMM yyyy HH:mm:ss 'GMT'"
        for day in stride(from: -100_000.0, to: 200_000, by: 97) {
            let date = Date(timeIntervalSince1970: day * 86_400 + 3_723)
            #expect(HTTPDate.parse(formatter.string(from: date)) == date)
        }
    }

    // MARK: - Freshness

    @Test(
        "headers define how long a response is fresh",
        arguments: [
            ([.cacheControl: "max-age=60"], 60, 60),
            ([.cacheControl: "MAX-AGE=60"], 60, 60),
            ([.cacheControl: "public,max-age = \"60\" "], 60, 60),
            ([.cacheControl: "max-age=60, s-maxage=10"], 60, 10),
            ([.cacheControl: "max-age=60, max-age=10"], 60, 60),
            ([.cacheControl: "max-age=abc"], 0, 0),
            ([.cacheControl: "max-age=-5"], 0, 0),
            ([.cacheControl: "max-age=60.5"], 0, 0),
            ([.cacheControl: "max-age"], 0, 0),
            ([.cacheControl: "max-age=99999999999999999999999"], 2_147_483_648, 2_147_483_648),
            ([.cacheControl: "ext=\"max-age=60, x\", max-age=5"], 5, 5),
            ([.cacheControl: "no-cache, max-age=60"], 0, 0),
            ([.cacheControl: "max-age=60", .age: "50"], 10, 10),
            ([.cacheControl: "max-age=60", .age: "61"], 0, 0),
            ([.cacheControl: "max-age=60", .age: "old"], 60, 60),
            ([.cacheControl: "max-age=60", .age: "5e1"], 60, 60),
            ([.cacheControl: "max-age=60", .age: "99999999999999999999999"], 0, 0),
            ([.cacheControl: "max-age=60", .date: "Sun, 06 Nov 1994 08:49:07 GMT"], 30, 30),
            ([.cacheControl: "max-age=60", .date: "Sun, 06 Nov 1994 09:49:37 GMT"], 60, 60),
            ([.expires: "Sun, 06 Nov 1994 08:50:37 GMT"], 60, 60),
            ([.expires: "Sun, 06 Nov 1994 08:50:37 GMT", .cacheControl: "max-age=5"], 5, 5),
            ([.expires: "0"], 0, 0),
            ([.expires: "-1"], 0, 0),
            ([.expires: "Sun, 06 Nov 1994 08:48:37 GMT"], 0, 0),
            ([.lastModified: "Sun, 06 Nov 1994 08:48:37 GMT"], nil, nil),
        ] as [(HTTPFields, Double?, Double?)]
    )
    func lifetimes(fields: HTTPFields, one: Double?, many: Double?) {
        #expect(self.freshness(fields).remaining == one)
        #expect(self.freshness(fields, for: .many).remaining == many)
    }

    @Test("directives in several `Cache-Control` headers are combined")
    func lines() {
        var fields = HTTPFields()
        fields.append(HTTPField(name: .cacheControl, value: "public"))
        fields.append(HTTPField(name: .cacheControl, value: "max-age=60, stale-if-error=5"))
        let directives = CacheDirectives(in: fields)
        #expect(directives.isPublic && directives.maxAge == 60 && directives.staleIfError == 5)
        #expect(directives.headerValue == "public, max-age=60, stale-if-error=5")
        #expect(CacheDirectives(in: [.cacheControl: directives.headerValue]) == directives)
    }

    @Test("the duration of the request is added to the age of the response")
    func delay() {
        let fields: HTTPFields = [.cacheControl: "max-age=60", .age: "10"]
        let requested = Self.now.addingTimeInterval(-5)
        #expect(Freshness(of: fields, for: .one, requested: requested, received: Self.now).remaining == 45)
    }

    @Test("stale responses are used only if the server allows it")
    func stale() {
        let fields: HTTPFields = [.cacheControl: "max-age=1, stale-while-revalidate=2, stale-if-error=3"]
        #expect(self.freshness(fields).staleWhileRevalidate == 2 && self.freshness(fields).staleIfError == 3)
        for directive in ["must-revalidate", "no-cache"] {
            let strict = self.freshness([.cacheControl: "\(directive), stale-if-error=3"])
            #expect(strict.staleIfError == 0 && strict.staleWhileRevalidate == 0)
        }
        let proxy: HTTPFields = [.cacheControl: "proxy-revalidate, stale-if-error=3"]
        #expect(self.freshness(proxy).staleIfError == 3 && self.freshness(proxy, for: .many).staleIfError == 0)
    }

    // MARK: - Storing

    @Test(
        "status codes and headers decide whether a response is stored",
        arguments: [
            (200, [:], nil, nil), (200, [.cacheControl: "no-store"], .noStore, .noStore),
            (200, [.cacheControl: "Private=\"x, y\""], nil, .isPrivate), (200, [.setCookie: "a=b"], .cookie, .cookie),
            (200, [.vary: "Accept, *"], .vary, .vary), (404, [:], nil, nil), (500, [:], .status, .status),
            (206, [:], .status, .status), (302, [:], .status, .status), (302, [.cacheControl: "max-age=5"], nil, nil),
            (200, [.cacheControl: "no-store, must-understand"], nil, nil),
            (503, [.cacheControl: "max-age=5"], nil, nil), (503, [.cacheControl: "s-maxage=5"], .status, nil),
            (401, [.cacheControl: "max-age=5"], .status, .status), (429, [.expires: "0"], .status, .status),
            (299, [.cacheControl: "no-store, must-understand"], .noStore, .noStore),
        ] as [(Int, HTTPFields, StorageRefusal?, StorageRefusal?)]
    )
    func storable(code: Int, fields: HTTPFields, one: StorageRefusal?, many: StorageRefusal?) {
        let request = HTTPRequest(method: .get, scheme: nil, authority: nil, path: "/")
        let response = HTTPResponse(status: HTTPResponse.Status(code: code), headerFields: fields)
        #expect(StorageRefusal.check(response, to: request, for: .one) == one)
        #expect(StorageRefusal.check(response, to: request, for: .many) == many)
    }

    @Test("a shared cache stores responses to authorized requests only if the server allows it")
    func authorization() {
        let request = HTTPRequest(
            method: .get,
            scheme: nil,
            authority: nil,
            path: "/",
            headerFields: [.authorization: "Bearer a"]
        )
        func check(_ directives: String, for audience: CacheAudience) -> StorageRefusal? {
            let response = HTTPResponse(status: .ok, headerFields: [.cacheControl: directives])
            return StorageRefusal.check(response, to: request, for: audience)
        }
        #expect(check("max-age=60", for: .many) == .authorization && check("max-age=60", for: .one) == nil)
        for directives in ["s-maxage=5", "must-revalidate"] { #expect(check(directives, for: .many) == .authorization) }
        #expect(check("public", for: .many) == nil)
    }

    // MARK: - Validation

    @Test("a 304 updates the stored headers, except those that describe the body")
    func update() {
        let stored: HTTPFields = [.eTag: "\"a\"", .contentLength: "9", .age: "5", .contentType: "text/html"]
        let updated = Validators.update(stored, by: [.eTag: "\"b\"", .contentLength: "0", .cacheControl: "max-age=9"])
        #expect(updated[.eTag] == "\"b\"" && updated[.contentLength] == "9" && updated[.cacheControl] == "max-age=9")
        #expect(updated[.age] == nil && updated[.contentType] == "text/html")
    }

    @Test(
        "conditional requests are answered with 304 if the response has not changed",
        arguments: [
            ([.ifNoneMatch: "\"a\""], true), ([.ifNoneMatch: "W/\"a\""], true), ([.ifNoneMatch: "\"x,\", \"a\""], true),
            ([.ifNoneMatch: "\"b\""], false), ([.ifNoneMatch: "*"], true), ([:], false),
            ([.ifNoneMatch: "\"b\"", .ifModifiedSince: "Sun, 06 Nov 1994 08:49:37 GMT"], false),
            ([.ifModifiedSince: "Sunday, 06-Nov-94 08:49:37 GMT"], true),
            ([.ifModifiedSince: "Sun, 06 Nov 1994 08:49:36 GMT"], false), ([.ifModifiedSince: "yesterday"], false),
        ] as [(HTTPFields, Bool)]
    )
    func conditions(request: HTTPFields, isNotModified: Bool) {
        let response: HTTPFields = [.eTag: "\"a\"", .lastModified: "Sun, 06 Nov 1994 08:49:37 GMT"]
        #expect(Validators.isNotModified(response, for: request) == isNotModified)
    }

    // MARK: - URLs and entries

    @Test(
        "URLs are normalized",
        arguments: [
            ("HTTP://Example.COM:80", "http://example.com/"),
            ("https://a.b:443/%7euser?q=%2f#x", "https://a.b/~user?q=%2F"),
            ("http://a.b:8080?x=1", "http://a.b:8080/?x=1"), ("http://a.b/100%", "http://a.b/100%"),
            ("http+unix://%2Frun%2FA/x", "http+unix://%2Frun%2FA/x"),
            ("http://user:word@a.b/", nil), ("/path", nil), ("://a.b", nil), ("http://", nil), ("", nil),
        ]
    )
    func addresses(url: String, normal: String?) { #expect(CacheURL.address(url) == normal) }

    @Test("the codec of a shared tier preserves responses")
    func codec() throws {
        let codec = CachedResponseCodec()
        var response = StoredResponse(
            HTTPResponse(status: .notFound, headerFields: [.vary: "Accept", .eTag: "\"ü\""]),
            body: ByteBuffer(bytes: 0...255),
            to: [.accept: "text/*"],
            received: Self.now
        )
        (response.initialAge, response.lifetime, response.staleIfError) = (1.5, 60, 3)
        let bytes = try codec.encode(CachedResponse(.response(response)))
        #expect(try codec.decode(bytes[...]).response == response)
        let passing = try codec.decode(try codec.encode(CachedResponse(.uncacheable))[...])
        if case .uncacheable = passing.content {} else { Issue.record("expected an entry without a response") }
        for count in [0, 3, 5, 40] {
            #expect(throws: (any Error).self) { try codec.decode(bytes.prefix(count)) }
        }
    }
}
#endif
