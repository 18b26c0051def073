// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HoldfastAccess
import HoldfastAudit
import HoldfastWeb
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOCore
import Testing

@testable import HoldfastServer

@Suite("Access to the server")
struct AccessTests {
    private static func status(
        _ access: ServerAccess,
        _ headers: HTTPFields = [:],
        method: HTTPRequest.Method = .get
    ) async throws -> HTTPResponse.Status {
        let router = Router(context: ServerRequestContext.self)
        router.add(middleware: AccessControl(access))
        router.get("/") { _, _ in "in" }
        router.post("/") { _, _ in "in" }
        return try await Application(router: router).test(.live) { client in
            try await client.execute(uri: "/", method: method, headers: headers).status
        }
    }

    @Test("Only requests with the secret pass, from programs and from browsers")
    func secret() async throws {
        let access = ServerAccess.secret("correct horse: battery")
        let basic = Data("anybody:correct horse: battery".utf8).base64EncodedString()
        for value in ["Bearer correct horse: battery", "Basic \(basic)"] {
            #expect(try await Self.status(access, [.authorization: value]) == .ok, "\(value)")
        }
        for value in ["", "Bearer", "Bearer correct horse: batterx", "Bearer correct", "Basic !", "Digest x"] {
            #expect(try await Self.status(access, [.authorization: value]) == .unauthorized, "\(value)")
        }
    }

    @Test("A page of another site can change nothing")
    func otherSites() async throws {
        let origin = HTTPField.Name("Origin")!
        let sites: [(String, HTTPResponse.Status)] = [
            ("http://localhost", .ok), ("https://evil.example", .forbidden), ("null", .forbidden),
        ]
        for (site, expected) in sites {
            #expect(try await Self.status(.thisMachine, [origin: site], method: .post) == expected, "\(site)")
        }
    }

    /// What each role may do with a lock of its own pattern, and with another one.
    @Test("The matrix of routes and roles", arguments: AccessRole.allCases)
    func matrix(_ role: AccessRole) async throws {
        let folder = try TemporaryDirectory.make(prefix: "access")
        defer { TemporaryDirectory.remove(folder) }
        let token = try ClientToken.random(for: "client")
        let rule = AccessRule(role, locks: role.hasPatterns ? ["own/*"] : nil)
        let policy = try AccessPolicy("{}")
            .adding(token, rule: rule, expiringAfter: nil, at: .now)
        let path = folder + "/access.json"
        try policy.text.write(toFile: path, atomically: true, encoding: .utf8)
        let access = ServerAccess.policy(try AccessFile(path))

        try await withServer(access: access) { client in
            let id = String(repeating: "1", count: 32)
            let requests: [(route: APIRoute, needs: AccessPermission, body: String)] = [
                (.acquire, .lock, #"{"name":"NAME"}"#),
                (.renew, .lock, #"{"lease":30,"holds":[{"name":"NAME","request":"\#(id)"}]}"#),
                (.release, .lock, #"{"holds":[{"name":"NAME","request":"\#(id)"}]}"#),
                (.convert, .lock, #"{"holds":[{"name":"NAME","request":"\#(id)","mode":"shared"}]}"#),
                (.revoke, .operate, #"{"name":"NAME"}"#),
                (.runJob, .operate, #"{"name":"NAME"}"#),
                (.retryJob, .operate, #"{"name":"NAME"}"#),
                (.pauseJob, .operate, #"{"name":"NAME"}"#),
                (.resumeJob, .operate, #"{"name":"NAME"}"#),
                (.cancelJob, .operate, #"{"name":"NAME"}"#),
                (.dismissJob, .operate, #"{"name":"NAME","time":"2027-04-30T22:00:00Z"}"#),
                (.why, .seeNames, ""), (.leader, .seeNames, ""),
            ]
            for (route, permission, body) in requests {
                for name in ["own/lock", "other"] {
                    let isGet = route.method == "GET"
                    let response = try await client.execute(
                        uri: "/v1\(route.path)\(isGet ? "?name=\(name)" : "")",
                        method: isGet ? .get : .post,
                        headers: [.authorization: "Bearer \(token.text)"],
                        body: isGet ? nil : ByteBuffer(string: body.replacing("NAME", with: name))
                    )
                    let isAllowed = role.permissions.contains(permission) && (name != "other" || !role.hasPatterns)
                    #expect((response.status != .forbidden) == isAllowed, "\(role) \(route.rawValue) \(name)")
                }
            }
            let anonymous = try await client.execute(uri: "/v1/locks", method: .get)
            #expect(anonymous.status == .unauthorized)
        }
    }

    @Test("A request that lasts follows its rules, and ends with its token")
    func reauthentication() async throws {
        let folder = try TemporaryDirectory.make(prefix: "access")
        defer { TemporaryDirectory.remove(folder) }
        let path = folder + "/access.json"
        let (token, other) = (try ClientToken.random(for: "client"), try ClientToken.random(for: "client"))
        @Sendable func write(_ token: ClientToken, role: AccessRole, made: Date = .now) throws {
            try AccessPolicy("{}").adding(token, rule: AccessRule(role), expiringAfter: .seconds(3600), at: made)
                .text.write(toFile: path, atomically: true, encoding: .utf8)
        }
        try write(token, role: .locker)
        let file = try AccessFile(path)
        let router = Router(context: ServerRequestContext.self)
        router.add(middleware: AccessControl(.policy(file)))
        router.get("/") { _, _ in
            var seen: [String] = []
            let changes: [(ClientToken, Date)] = [(token, .now), (token, .now - 7200), (other, .now)]
            for (token, made) in changes {
                try write(token, role: .viewer, made: made)
                try file.reload()
                seen.append((try? Caller.current.reauthenticated().actor.role) ?? "ended")
            }
            return seen.joined(separator: " ")
        }
        let answer = try await Application(router: router).test(.router) { client in
            try await client.execute(uri: "/", method: .get, headers: [.authorization: "Bearer \(token.text)"]).body
        }
        #expect(String(buffer: answer) == "viewer ended ended")
    }

    @Test("An address has a port, and a host that may be an IPv6 address")
    func address() {
        #expect(ListenAddress("8600").map { [$0.host, "\($0.port)"] } == ["127.0.0.1", "8600"])
        #expect(ListenAddress("0.0.0.0:80").map { [$0.host, "\($0.port)"] } == ["0.0.0.0", "80"])
        #expect(ListenAddress("[::1]:80").map { [$0.host, "\($0.port)"] } == ["::1", "80"])
        for text in ["", ":", ":80", "host", "host:", "host:99999", "::1:80", "1:2:3"] {
            #expect(ListenAddress(text) == nil, "\(text)")
        }
    }

    @Test("Only addresses of this machine are loopback")
    func loopback() {
        #expect(["localhost", "LOCALHOST", "127.0.0.1", "127.1.2.3", "::1"].allSatisfy(ListenAddress.isLoopback))
        #expect(
            !["127.evil.example", "127.0.0.1.example", "0.0.0.0", "", "127.0.0.999"].contains(
                where: ListenAddress.isLoopback
            )
        )
    }
}
#endif
