// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastVapor
import Testing
import VaporTesting

@Suite("Logouts beside readers and writers in Vapor", .timeLimit(.minutes(5)))
struct SessionTests {
    private struct Member: SessionAuthenticatable {
        let sessionID: String
    }

    private struct MemberSessions: AsyncSessionAuthenticator {
        typealias User = Member

        func authenticate(sessionID: String, for request: Request) async throws {
            request.auth.login(Member(sessionID: sessionID))
        }
    }

    private let shop: Shop
    private let steps = Collector<String>()

    init() async throws { self.shop = try await Shop() }

    /// Logs in, and runs a test with the cookie of a session that is due for a renewal.
    private func withSession(_ test: (Application, HTTPHeaders) async throws -> Void) async throws {
        try await self.shop.withApp { app in
            app.sessions.use(.holdfast)
            let web = app.grouped(app.sessions.middleware, MemberSessions())
            web.post("login") { request in
                request.auth.login(Member(sessionID: "ada"))
                return ""
            }
            web.post("renew") { request in
                request.session.id = nil
                return ""
            }
            web.post("pair", ":other") { request in
                let driver = request.application.sessions.driver
                let other = SessionID(string: try request.parameters.require("other"))
                _ = try await driver.readSession(other, for: request).get()
                let paired = try await driver.createSession(request.session.data, for: request).get()
                if request.url.query == "renew" { request.session.id = nil }
                return paired.string
            }
            web.post("logout") { request in
                request.auth.logout(Member.self)
                request.session.unauthenticate(Member.self)
                return ""
            }
            web.post("me") { "\($0.auth.get(Member.self)?.sessionID ?? "nobody") \($0.session.data["cart"] ?? "-")" }
            web.post("cart") { request in
                request.session.data["cart"] = "tea"
                return ""
            }
            web.post("slow", ":action") { [steps] request in
                steps.append("begun")
                try await eventually { steps.values.contains("go on") }
                if request.parameters.get("action") == "write" { request.session.data["theme"] = "dark" }
                if request.parameters.get("action") == "renew" { request.session.id = nil }
                return ""
            }
            var cookie = HTTPHeaders()
            cookie.cookie = try await app.testing().sendRequest(.POST, "login").headers.setCookie
            try await self.shop.server.execute(
                "UPDATE shop.value_records SET written = written - interval '10 minutes'"
            )
            try await test(app, cookie)
        }
    }

    @Test(arguments: ["read", "write"])
    func `a request in flight undoes neither a logout nor a cart`(action: String) async throws {
        try await self.withSession { app, cookie in
            async let slow = app.testing().sendRequest(.POST, "slow/\(action)", headers: cookie)
            try await eventually { !self.steps.values.isEmpty }
            for path in ["cart", "logout"] { _ = try await app.testing().sendRequest(.POST, path, headers: cookie) }
            self.steps.append("go on")
            #expect(try await slow.status == .ok)
            #expect(try await app.testing().sendRequest(.POST, "me", headers: cookie).body.string == "nobody tea")
        }
    }

    @Test func `many readers renew a session once`() async throws {
        try await self.withSession { app, cookie in
            try await self.shop.server.execute(
                """
                CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.payment VALUES (1); RETURN NULL; END';
                CREATE TRIGGER note AFTER UPDATE ON shop.value_records FOR EACH ROW EXECUTE FUNCTION note()
                """
            )
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<120 {
                    group.addTask { _ = try await app.testing().sendRequest(.POST, "slow/read", headers: cookie) }
                }
                try await eventually { self.steps.values.count == 120 }
                self.steps.append("go on")
            }
            #expect(try await self.shop.payments == 1)
        }
    }

    @Test func `a new ID keeps the data, and ends the former session and no other`() async throws {
        try await self.withSession { app, former in
            var (other, renewed) = (HTTPHeaders(), HTTPHeaders())
            other.cookie = try await app.testing().sendRequest(.POST, "login").headers.setCookie
            renewed.cookie = try await app.testing().sendRequest(.POST, "renew", headers: former).headers.setCookie
            for (cookie, expected) in [(former, "nobody -"), (renewed, "ada -"), (other, "ada -")] {
                #expect(try await app.testing().sendRequest(.POST, "me", headers: cookie).body.string == expected)
            }
        }
    }

    @Test(arguments: [false, true])
    func `a handler that reads and creates further sessions ends at most its own`(renews: Bool) async throws {
        try await self.withSession { app, own in
            var other = HTTPHeaders()
            other.cookie = try await app.testing().sendRequest(.POST, "login").headers.setCookie
            let id = try #require(other.cookie?.all.values.first?.string)
            _ = try await app.testing().sendRequest(.POST, "pair/\(id)?\(renews ? "renew" : "")", headers: own)
            for (cookie, expected) in [(own, renews ? "nobody -" : "ada -"), (other, "ada -")] {
                #expect(try await app.testing().sendRequest(.POST, "me", headers: cookie).body.string == expected)
            }
        }
    }

    @Test func `a request that takes a new ID undoes neither a logout nor a cart`() async throws {
        try await self.withSession { app, cookie in
            async let slow = app.testing().sendRequest(.POST, "slow/renew", headers: cookie)
            try await eventually { !self.steps.values.isEmpty }
            for path in ["cart", "logout"] { _ = try await app.testing().sendRequest(.POST, path, headers: cookie) }
            self.steps.append("go on")
            var renewed = HTTPHeaders()
            renewed.cookie = try await slow.headers.setCookie
            #expect(try await app.testing().sendRequest(.POST, "me", headers: renewed).body.string == "nobody tea")
        }
    }

    @Test func `all sessions can be ended at once`() async throws {
        try await self.withSession { app, cookie in
            try await app.removeAllHoldfastSessions()
            #expect(try await app.testing().sendRequest(.POST, "me", headers: cookie).body.string == "nobody -")
        }
    }
}
