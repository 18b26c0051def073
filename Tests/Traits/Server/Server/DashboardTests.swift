// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HoldfastCache
import HoldfastCore
import HoldfastHummingbird
import HoldfastServer
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import Testing
import WebTestSupport

@Suite("Dashboard")
struct DashboardTests {
    /// The part of the answer that the tests check.
    private struct State: Decodable {
        struct Row: Decodable {
            let resource: String
            let label: String?
        }
        struct Lock: Decodable {
            let why: [String]
            let holders: [Row]
        }
        let holders: Int
        let waiters: Int
        let problem: String?
        let matching: Int
        let rows: [Row]
        let lock: Lock?
    }

    private static func state(_ client: any TestClientProtocol, _ query: String = "") async throws -> State {
        let response = try await client.execute(uri: "/locks/state\(query)", method: .get)
        #expect(response.status == .ok, "\(String(buffer: response.body))")
        return try JSONDecoder().decode(State.self, from: Data(String(buffer: response.body).utf8))
    }

    @Test("The page shows what is held, and runs only its own script")
    func page() async throws {
        try await withApplication { router, locks in
            let caches = try CacheService()
            router.addRoutes(LockDashboard(locks: locks, caches: caches).routes(), atPath: "/locks")
        } test: { client, locks in
            let page = try await client.execute(uri: "/locks", method: .get)
            let policy = try #require(page.headers[.contentSecurityPolicy])
            let nonce = try #require(policy.firstMatch(of: /script-src 'nonce-(\w+)'/)?.output.1)
            #expect(String(buffer: page.body).contains("<script nonce=\"\(nonce)\">"))
            #expect(!String(buffer: page.body).contains("NONCE"))

            try await locks.withLock("nightly") { _ in
                let state = try await Self.state(client, "?lock=nightly&limit=1")
                #expect(state.holders == 1 && state.rows.map(\.resource) == ["nightly"])
                #expect(state.lock?.why.first?.hasPrefix("'nightly' is held by") == true)
            }
        }
    }

    @Test("A key of a cache is explained, without its value")
    func explanation() async throws {
        let caches = try CacheService()
        let products = try caches.cache("products", of: String.self, keyedBy: Int.self)
        try await withApplication { router, locks in
            router.addRoutes(LockDashboard(locks: locks, caches: caches).routes(), atPath: "/locks")
        } test: { client, _ in
            func explain(_ query: String) async throws -> (HTTPResponse.Status, String) {
                let response = try await client.execute(uri: "/locks/explain\(query)", method: .get)
                return (response.status, String(buffer: response.body))
            }
            try products.set("green tea", for: 42)
            let (status, text) = try await explain("?cache=products&key=42")
            #expect(status == .ok)
            #expect(text.hasPrefix("products/42: hit: ") && !text.contains("green"), "\(text)")
            #expect(try await explain("?cache=products&key=tea").0 == .notFound)
            #expect(try await explain("?cache=people&key=42").0 == .notFound)
            #expect(try await explain("?cache=products").0 == .badRequest)
        }
    }

    @Test(
        "A wrong query gets the name of the item and status 400",
        arguments: [
            "list=all", "order=age", "limit=0", "limit=1e9", "lock=%00",
        ]
    )
    func wrongQuery(_ query: String) async throws {
        try await withApplication { router, locks in
            router.addRoutes(LockDashboard(locks: locks).routes(), atPath: "/locks")
        } test: { client, _ in
            for route in ["state", "events"] {
                let response = try await client.execute(uri: "/locks/\(route)?\(query)", method: .get)
                #expect(response.status == .badRequest)
                #expect(String(buffer: response.body).contains(query.prefix { $0 != "=" }))
            }
        }
    }

    @Test("A profile takes 30 s at most", arguments: ["31", "-1", "nan", "long"])
    func wrongDuration(_ duration: String) async throws {
        try await withApplication { router, locks in
            router.addRoutes(LockDashboard(locks: locks).routes(), atPath: "/locks")
        } test: { client, _ in
            #expect(try await client.execute(uri: "/locks/profile?duration=0", method: .get).status == .ok)
            let response = try await client.execute(uri: "/locks/profile?duration=\(duration)", method: .get)
            #expect(response.status == .badRequest)
        }
    }

    @Test("Without access control, a profile names no keys")
    func profileWithoutKeys() async throws {
        let caches = try CacheService()
        try caches.cache("sessions", of: String.self, keyedBy: String.self).set("value", for: "secret/secret")
        try await withApplication { router, locks in
            router.addRoutes(LockDashboard(locks: locks, caches: caches).routes(), atPath: "/locks")
        } test: { client, _ in
            let body = String(buffer: try await client.execute(uri: "/locks/profile?duration=0", method: .get).body)
            #expect(body.contains("sessions") && !body.contains("secret"))
        }
    }

    @Test("A path that does not exist gets an answer that says so")
    func unknownPath() async throws {
        try await withApplication { router, locks in
            router.add(middleware: UnknownPath())
            router.addRoutes(LockDashboard(locks: locks).routes(), atPath: "/locks")
        } test: { client, _ in
            let response = try await client.execute(uri: "/lock", method: .get)
            #expect(response.status == .notFound)
            #expect(String(buffer: response.body).contains("nothing at this path"))
        }
    }

    @Test("All viewers share one read of the store, and see its last state while it does not answer")
    func outage() async throws {
        let store = ScriptedStore(clock: ContinuousClock())
        try await withApplication(store: store) { router, locks in
            router.addRoutes(LockDashboard(locks: locks, interval: .seconds(3600)).routes(), atPath: "/locks")
            router.addRoutes(LockDashboard(locks: locks, interval: .zero).routes(), atPath: "/live")
        } test: { client, locks in
            try await locks.withLock("a") { _ in
                let states = try await race(50) { _ in try await Self.state(client) }
                #expect(states.allSatisfy { $0.holders == 1 } && store.count("survey") == 1)

                _ = try await client.execute(uri: "/live/state", method: .get)
                store.cutOff()
                try await eventually("the outage is not shown") {
                    let response = try await client.execute(uri: "/live/state", method: .get)
                    let state = try JSONDecoder().decode(State.self, from: Data(String(buffer: response.body).utf8))
                    return state.holders == 1 && state.problem == "cut off"
                }
                store.join()
            }
        }
    }
}
#endif
