// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastHummingbird
import HoldfastTestSupport
import Hummingbird
import HummingbirdTesting
import Testing
import WebTestSupport

@Suite("RequestRateLimit")
struct RequestRateLimitTests {
    /// Runs a server in which each value of `key` in the query has two permits.
    private static func run(
        on store: any LockStore,
        duringOutages policy: RateLimiter.OutagePolicy = .fail,
        _ test: @escaping @Sendable (any TestClientProtocol) async throws -> Void
    ) async throws {
        try await withApplication(store: store) { router, locks in
            let limit = try RateLimit(1, per: .seconds(3600), burst: 1)
            let limiter = try RateLimiter(
                "test",
                limit: limit,
                on: locks,
                duringOutages: policy,
                storeTimeout: .seconds(60)
            )
            router.add(middleware: RequestRateLimit(limiter) { request, _ in request.uri.queryParameters.get("key") })
            router.get("/") { _, _ in "handled" }
        } test: { client, _ in
            try await test(client)
        }
    }

    @Test func `the response to an error has the headers too`() async throws {
        try await Self.run(on: ScriptedStore(clock: ContinuousClock())) { client in
            let response = try await client.execute(uri: "/missing?key=a", method: .get)
            #expect(response.status == .notFound && response.headers.contains { $0.name.canonicalName == "ratelimit" })
        }
    }

    @Test("Two servers share the permits of a key; other keys, and requests without one, pass")
    func shared() async throws {
        let store = ScriptedStore(clock: ContinuousClock())
        try await Self.run(on: store) { first in
            try await Self.run(on: ScriptedStore(sharing: store)) { second in
                let long = String(repeating: "k", count: 5000)
                let allowed = try await first.execute(uri: "/?key=\(long)a", method: .get)
                #expect(allowed.headers[try #require(HTTPField.Name("RateLimit"))] == #""key";r=1;t=3600"#)
                #expect(try await second.execute(uri: "/?key=\(long)a", method: .get).status == .ok)
                let refused = try await first.execute(uri: "/?key=\(long)a", method: .get)
                #expect(refused.status == .tooManyRequests && Int(refused.headers[.retryAfter] ?? "") ?? 0 > 3000)
                for uri in ["/?key=\(long)b", "/", "/", "/"] {
                    #expect(try await first.execute(uri: uri, method: .get).status == .ok)
                }
            }
        }
    }

    @Test(
        "The outage policy decides while the store does not answer",
        arguments: [
            (RateLimiter.OutagePolicy.fail, [503, 503]), (.allow, [200, 200]),
            (.limitLocally(processes: 2), [200, 429]),
        ]
    )
    func outage(policy: RateLimiter.OutagePolicy, statuses: [Int]) async throws {
        let store = ScriptedStore(clock: ContinuousClock())
        try await Self.run(on: store, duringOutages: policy) { client async throws in
            store.cutOff()
            defer { store.join() }
            for status in statuses {
                #expect(try await client.execute(uri: "/?key=a", method: .get).status.code == status)
            }
        }
    }

    @Test func `two limits of a route have different names`() async throws {
        try await withApplication { router, locks in
            for name: Resource in ["day", "minute"] {
                let limiter = try RateLimiter(name, limit: RateLimit(10, per: .seconds(60), burst: 1), on: locks)
                router.add(middleware: RequestRateLimit(limiter) { _, _ in "ada" })
            }
            router.get("orders") { _, _ in "orders" }
        } test: { client, _ async throws in
            let response = try await client.execute(uri: "/orders", method: .get)
            let policies = response.headers[values: try #require(HTTPField.Name("RateLimit-Policy"))]
            #expect(policies.map { $0.prefix { $0 != ";" } } == [#""key-2""#, #""key""#])
        }
    }
}
#endif
