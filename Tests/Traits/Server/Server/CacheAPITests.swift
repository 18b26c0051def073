// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAudit
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import Synchronization
import Testing

@testable import HoldfastServer

@Suite("Caches over HTTP")
struct CacheAPITests {
    private static let key = #"{"cache":"products","key":"a/1","reason":"wrong price"}"#
    private static let all = #"{"cache":"products","all":true,"reason":"wrong import"}"#

    @Test("A client with patterns learns nothing of other caches, and no route for names shows a value")
    func patterns() async throws {
        try await AdminServer.run { server async throws in
            try await eventually("the process does not report") {
                try await server.send("caches").text.contains(#""process_count":1"#)
            }
            let overview = try await server.send("caches", as: "team").text
            #expect(overview.contains(#""may":{"see_values":false,"operate":true}"#) && overview.contains("products"))
            #expect(!overview.contains("users") && overview.contains(#""processes":[]"#))
            for route in ["show?", "sizes?", "keys?", "explain?key=a/1&"] {
                let own = try await server.send("caches/\(route)cache=products", as: "team")
                #expect(own.status == 200 && !own.text.contains("secret"), "\(own.text)")
                for other in ["users", "missing"] {
                    #expect(try await server.send("caches/\(route)cache=\(other)", as: "team").status == 403)
                }
            }
            for (route, body) in [("caches/remove", Self.key), ("caches/invalidate", Self.all)] {
                #expect(
                    try await server.send(route, body.replacing("products", with: "users"), as: "team").status == 403
                )
            }
            #expect(try await server.send("profile", "{}", as: "team").status == 403)
            let keys = try await server.send("caches/keys?cache=products&prefix=b", as: "team").text
            #expect(keys.contains("b/1") && !keys.contains("a/1"))
        }
    }

    @Test(
        "A change reaches the memory of a running service, spares other keys, and is recorded",
        arguments: [("remove", "key", "a/1"), ("invalidate", "tag", "a"), ("invalidate", "prefix", "a/")]
    )
    func changes(route: String, member: String, text: String) async throws {
        let log = try await AdminServer.run { server async throws in
            let body = #"{"cache":"products","\#(member)":"\#(text)","reason":" wrong price "}"#
            #expect(try await server.send("caches/\(route)", body, as: "team").status == 200)
            try await eventually("the service has the old value") {
                try await server.products.value(for: "a/1") { "new" } == "new"
            }
            #expect(try await server.products.value(for: "b/1") { "new" } == "secret")
        }
        #expect(
            log.map { [$0.action, $0.actor, $0.resource, $0.reason] } == [
                ["cache.\(route)", "team", "products", "wrong price"]
            ]
        )
        #expect(log.first?.details == [member: text])
    }

    @Test("A value is shown and recorded, unless it is too large")
    func values() async throws {
        let log = try await AdminServer.run { server async throws in
            #expect(try await server.send("caches/value", Self.key)["text"] == #""secret""#)
            #expect(try await server.send("caches/value", Self.key, as: "team").status == 403)
            _ = try await server.products.value(for: "large") { String(repeating: "x", count: 300_000) }
            let large = try await server.send("caches/value", #"{"cache":"products","key":"large"}"#)
            #expect(large["form"] == "too-large" && large.text.utf8.count < 2000)
        }
        #expect(log.map { "\($0.action) \($0.outcome)" } == ["cache.read ok", "cache.read refused", "cache.read ok"])
    }

    @Test("Bad input gets a clear answer, and changes nothing")
    func badInput() async throws {
        try await AdminServer.run { server async throws in
            let cases: [(path: String, body: String?, code: String)] = [
                ("caches/show?cache=prodcuts", nil, "unknownCache"),
                ("caches/keys?cache=products&limit=1000000", nil, "invalidArgument"),
                ("caches/explain?cache=products", nil, "invalidArgument"),
                ("caches/show?cache=a%7Bb", nil, "invalidArgument"),
                ("caches/remove", Self.key.replacing("products", with: "prodcuts"), "unknownCache"),
                ("caches/invalidate", Self.all.replacing("products", with: "prodcuts"), "unknownCache"),
                ("caches/remove", #"{"cache":"products","key":"a/1","reason":" "}"#, "invalidArgument"),
                ("caches/invalidate", #"{"cache":"products","all":true}"#, "invalidArgument"),
                ("caches/invalidate", #"{"cache":"products","reason":"r"}"#, "invalidArgument"),
                ("caches/invalidate", #"{"cache":"products","all":false,"reason":"r"}"#, "invalidArgument"),
                ("caches/invalidate", #"{"cache":"products","prefix":"","reason":"r"}"#, "invalidArgument"),
                ("caches/invalidate", #"{"cache":"products","tag":"a","all":true,"reason":"r"}"#, "invalidArgument"),
                ("caches/remove", String(repeating: " ", count: 70_000), "tooLarge"),
                ("profile", #"{"duration":"1h"}"#, "invalidArgument"),
            ]
            for (path, body, code) in cases {
                #expect(try await server.send(path, body)["code"] == code, "\(path) \(body?.prefix(80) ?? "")")
            }
            #expect(server.tier.counts.removals == 0 && server.tier.counts.invalidations == 0)
        }
    }

    @Test("In an outage of the tier, a change fails with an unknown outcome, and locks are granted")
    func outage() async throws {
        let log = try await AdminServer.run { server async throws in
            server.tier.fault = .fail
            let failed = try await server.send("caches/invalidate", Self.all)
            #expect(failed.status == 503 && failed.text.contains(#""outcome_known":false"#))
            #expect(try await server.send("locks/acquire", #"{"name":"a"}"#).status == 200)
            server.tier.fault = .none
            // Calls share an error for a second.
            try await eventually("the change still fails") {
                try await server.send("caches/invalidate", Self.all).status == 200
            }
        }
        #expect([log.first?.outcome, log.first?.code, log.last?.outcome] == ["failed", "tierUnavailable", "ok"])
    }

    @Test("A change that only the bus has failed to announce is recorded as made")
    func silentBus() async throws {
        let log = try await AdminServer.run { server async throws in
            server.bus.fault = .fail
            #expect(try await server.send("caches/remove", Self.key).status == 503)
            #expect(try await server.send("caches/invalidate", Self.all).status == 503)
        }
        #expect(log.map(\.outcome) == ["ok", "ok"] && log.allSatisfy { $0.details?["notified"] == "false" })
    }

    @Test("Without tokens, this machine may change caches and sees no values; proxies and other sites change nothing")
    func withoutTokens() async throws {
        try await AdminServer.run(.init(access: .thisMachine)) { server async throws in
            for (name, value) in [("X-Forwarded-For", "192.0.2.1"), ("Sec-Fetch-Site", "cross-site")] {
                let headers: HTTPFields = [try #require(HTTPField.Name(name)): value]
                #expect(try await server.send("caches/invalidate", Self.all, headers: headers).status == 403)
                #expect(try await server.send("profile", "{}", headers: headers).status == 403)
            }
            #expect(server.tier.counts.invalidations == 0)
            #expect(try await server.send("caches/value", Self.key).status == 403)
            #expect(try await server.send("tokens")["code"] == "noAccessFile")
            #expect(try await server.send("caches/invalidate", Self.all).status == 200)
        }
    }

    @Test("A limit by key counts permitted requests of all clients, and never renewals, releases or revocations")
    func limitByKey() async throws {
        try await AdminServer.run(.init(keyLimit: RateLimit(1, per: .seconds(3600), burst: 0))) { server async throws in
            let lock = #"{"name":"a"}"#
            #expect(try await server.send("locks/acquire", lock, as: "viewer").status == 403)
            let id = try #require(try await server.send("locks/acquire", lock)["request"])
            for route in ["acquire", "hold"] {
                let refused = try await server.send("locks/\(route)", #"{"name":"a","wait":0}"#)
                #expect(refused.status == 429 && Int(refused.headers[.retryAfter] ?? "") ?? 0 > 3000)
            }
            #expect(try await server.send("locks/acquire", #"{"name":"b"}"#).status == 200)
            #expect(try await server.send("locks/revoke", lock).status == 202)
            let holds = #""holds":[{"name":"a","request":"\#(id)"}]"#
            #expect(try await server.send("holds/renew", "{\"lease\":30,\(holds)}").status == 200)
            #expect(try await server.send("holds/release", "{\(holds)}").status == 200)

            #expect(try await server.send("caches/explain?cache=products&key=a/1", as: "viewer").status == 200)
            #expect(try await server.send("caches/explain?cache=products&key=a/1").status == 429)
            #expect(try await server.send("caches/explain?cache=users&key=a/1").status == 200)
            #expect(try await server.send("caches/remove", Self.key).status == 200)
            #expect(try await server.send("caches/remove", Self.key).status == 429)
            // One key in two Unicode forms.
            #expect(try await server.send("caches/explain?cache=users&key=%C3%A9").status == 200)
            #expect(try await server.send("caches/explain?cache=users&key=e%CC%81").status == 429)
        }
    }

    @Test("While the store refuses to count, the server counts alone, and reports the beginning and the end")
    func refusedCount() async throws {
        let store = ScriptedStore(clock: ContinuousClock())
        let lines = Mutex<[String]>([])
        let limit = try RateLimit(1, per: .seconds(3600), burst: 0)
        try await withLockService(store: store) { locks in
            let limits = RequestLimits(byKey: limit, on: locks) { line in lines.withLock { $0.append(line) } }
            store.script.withLock { $0.beforePermits = { throw LockError(.storeRefused, "it is full") } }
            try await limits.admit("a", in: "products", to: .value)
            await #expect(throws: Problem.self) { try await limits.admit("a", in: "products", to: .value) }
            store.script.withLock { $0.beforePermits = nil }
            for key in ["b", "c"] { try await limits.admit(key, in: "products", to: .value) }
        }
        #expect(
            lines.withLock { $0 } == [
                "this server counts requests by key alone: it is full",
                "the store no longer refuses to count requests by key",
            ]
        )
    }
}
#endif
