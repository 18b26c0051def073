// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import AsyncHTTPClient
import Foundation
import HoldfastAudit
import HoldfastCore
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOHTTP1
import Testing

@testable import HoldfastServer

/// Runs a server with the API below `/v1`, on a port of its own.
func withServer(
    access: ServerAccess = .everybody,
    limit: RateLimit? = nil,
    audit: AuditLog? = nil,
    _ test: @escaping @Sendable (any TestClientProtocol) async throws -> Void
) async throws {
    try await withLockService(store: MemoryStore()) { locks in
        try await locks.acquire("test/start", mode: .shared).release()
        let router = Router(context: ServerRequestContext.self)
        router.group().add(middleware: AccessControl(access, audit: audit))
            .addRoutes(LockAPI(locks: locks, limit: limit, audit: audit).routes(), atPath: "/v1")
        let application = Application(
            router: router,
            server: .http1(configuration: .init(additionalChannelHandlers: [ConnectionHandler()]))
        )
        try await application.test(.live, test)
    }
}

@Suite("Locks over HTTP")
struct LockAPITests {
    private struct Answer: Decodable {
        let code: String?
        let state: String?
        let request: String?
        let locks: [Lock]?

        struct Lock: Decodable {
            struct Member: Decodable { let label: String? }
            let name: String
            let holders: [Member]
            let waiters: [Member]
        }
    }

    private static func send(
        _ body: String,
        to path: String,
        over client: any TestClientProtocol,
        type: String = "application/json"
    ) async throws -> (status: Int, answer: Answer, headers: HTTPFields) {
        let response = try await client.execute(
            uri: "/v1\(path)",
            method: .post,
            headers: [.contentType: type],
            body: ByteBuffer(string: body)
        )
        let answer = try JSONDecoder().decode(Answer.self, from: Data(String(buffer: response.body).utf8))
        return (response.status.code, answer, response.headers)
    }

    private static func locks(over client: any TestClientProtocol) async throws -> [Answer.Lock] {
        let response = try await client.execute(uri: "/v1/locks", method: .get)
        return try JSONDecoder().decode(Answer.self, from: Data(String(buffer: response.body).utf8)).locks ?? []
    }

    @Test("JSON and forms are read, whatever curl calls them")
    func bodies() async throws {
        try await withServer { client in
            let form = "application/x-www-form-urlencoded"
            for (body, type) in [
                (#"{"name":"a"}"#, form), ("name=b&lease=30s", form), ("\u{FEFF}{\"name\":\"c\"}", "text/plain"),
            ] {
                let reply = try await Self.send(body, to: "/locks/acquire", over: client, type: type)
                #expect(reply.status == 200, "\(body)")
            }
            for (body, status) in [("", 400), ("{", 400), ("name", 422), (String(repeating: " ", count: 70_000), 413)] {
                let reply = try await Self.send(body, to: "/locks/acquire", over: client, type: form)
                #expect(reply.status == status, "\(body.prefix(9))")
            }
        }
    }

    @Test("A plus sign in a query is a space, and HEAD has the status of GET")
    func conventions() async throws {
        try await withServer { client in
            _ = try await Self.send(#"{"name":"a b+c","label":"worker"}"#, to: "/locks/acquire", over: client)
            for path in ["/locks/leader?name=a+b%2Bc", "/locks/why?name=a+b%2Bc", "/locks?pattern=a+*"] {
                let response = try await client.execute(uri: "/v1\(path)", method: .get)
                #expect(String(buffer: response.body).contains("worker"), "\(path)")
            }
            let statuses = ["/locks": 200, "/jobs": 200, "/events": 200, "/locks/why": 422, "/locks/hold": 405]
            for (path, status) in statuses {
                #expect(try await client.execute(uri: "/v1\(path)", method: .head).status.code == status, "\(path)")
            }
        }
    }

    @Test("A client that leaves while it waits leaves the queue, and its lock goes to the next one")
    func disconnect() async throws {
        try await withServer { client in
            let port = try #require(client.port)
            let held = try await Self.send(#"{"name":"a"}"#, to: "/locks/acquire", over: client)
            let waiting = Task {
                var request = HTTPClientRequest(url: "http://127.0.0.1:\(port)/v1/locks/acquire")
                request.method = .POST
                request.body = .bytes(ByteBuffer(string: #"{"name":"a","wait":50,"label":"gone"}"#))
                _ = try await HTTPClient.shared.execute(request, timeout: .seconds(60))
            }
            try await eventually("the request does not wait") {
                try await Self.locks(over: client).first?.waiters.map(\.label) == ["gone"]
            }
            waiting.cancel()
            try await eventually("the request still waits") {
                try await Self.locks(over: client).first?.waiters.isEmpty == true
            }
            let hold = #"{"holds":[{"name":"a","request":"\#(held.answer.request ?? "")"}]}"#
            #expect(try await Self.send(hold, to: "/holds/release", over: client).status == 200)
            #expect(try await Self.send(#"{"name":"a"}"#, to: "/locks/acquire", over: client).status == 200)
        }
    }

    @Test("A candidate that stands by is no waiter, and takes over")
    func standby() async throws {
        try await withServer { client in
            let held = try await Self.send(
                #"{"name":"a","lease":600,"standby":true}"#,
                to: "/locks/acquire",
                over: client
            )
            let id = String(repeating: "7f", count: 16)
            let standby = #"{"name":"a","wait":0.05,"standby":true,"request":"\#(id)"}"#
            for body in [standby, #"{"name":"a","wait":0.05,"label":"blocked"}"#] {
                #expect(try await Self.send(body, to: "/locks/acquire", over: client).status == 202)
            }
            try await eventually { try await Self.locks(over: client).first?.waiters.map(\.label) == ["blocked"] }
            let hold = #"{"holds":[{"name":"a","request":"\#(held.answer.request ?? "")"}]}"#
            #expect(try await Self.send(hold, to: "/holds/release", over: client).status == 200)
            #expect(try await Self.send(standby, to: "/locks/acquire", over: client).status == 200)
        }
    }

    @Test("A lock is held as long as its connection is open")
    func hold() async throws {
        try await withServer { client in
            var request = HTTPClientRequest(url: "http://127.0.0.1:\(try #require(client.port))/v1/locks/hold")
            request.method = .POST
            request.body = .bytes(ByteBuffer(string: #"{"name":"a"}"#))
            do {
                let response = try await HTTPClient.shared.execute(request, timeout: .seconds(60))
                #expect(response.status == .ok)
                var (lines, parts) = ("", response.body.makeAsyncIterator())
                while !lines.contains("\n"), let part = try await parts.next() { lines += String(buffer: part) }
                #expect(lines.hasPrefix(#"{"state":"held","name":"a","fencing_token":""#))
                #expect(try await Self.send(#"{"name":"a"}"#, to: "/locks/acquire", over: client).status == 409)
                // The connection closes when nobody reads the rest.
                withExtendedLifetime((response, parts)) {}
            }
            try await eventually("the lock is still held") {
                try await Self.send(#"{"name":"a"}"#, to: "/locks/acquire", over: client).status == 200
            }
        }
    }

    @Test("A client over its limit is told when to come back, and can still release")
    func limit() async throws {
        try await withServer(limit: try RateLimit(1, per: .seconds(3600), burst: 1)) { client in
            let held = try await Self.send(#"{"name":"a"}"#, to: "/locks/acquire", over: client)
            #expect(held.headers[HTTPField.Name("RateLimit")!]?.hasPrefix(#""client";r=1;t="#) == true)
            #expect(try await Self.send(#"{"name":"b"}"#, to: "/locks/acquire", over: client).status == 200)
            let refused = try await Self.send(#"{"name":"c"}"#, to: "/locks/acquire", over: client)
            #expect(refused.status == 429 && refused.answer.code == "rateLimited")
            #expect(Int(refused.headers[HTTPField.Name("Retry-After")!] ?? "") ?? 0 > 3000)
            let hold = #"{"holds":[{"name":"a","request":"\#(held.answer.request ?? "")"}]}"#
            #expect(try await Self.send(hold, to: "/holds/release", over: client).status == 200)
        }
    }

    @Test("The audit log says who took a lock away, and why")
    func audit() async throws {
        let folder = try TemporaryDirectory.make(prefix: "audit")
        defer { TemporaryDirectory.remove(folder) }
        let path = folder + "/audit.log"
        let log = try await AuditLog(path: path)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await log.run() }
            try await withServer(audit: log) { client in
                _ = try await Self.send(#"{"name":"a"}"#, to: "/locks/acquire", over: client)
                let body = #"{"name":"a","force":true,"reason":"stuck since Monday"}"#
                #expect(try await Self.send(body, to: "/locks/revoke", over: client).status == 200)
            }
            group.cancelAll()
        }
        let text = try String(contentsOfFile: path, encoding: .utf8)
        let line = text.split(separator: "\n").last { $0.contains("lock.force-release") }
        #expect(line?.contains("stuck since Monday") == true && line?.contains("127.0.0.1") == true, "\(text)")
    }

    @Test("The description has all routes, and no other ones")
    func description() async throws {
        try await withServer { client in
            let response = try await client.execute(uri: "/v1/openapi.yaml", method: .get)
            var (path, routes): (String, Set<String>) = ("", [])
            for line in String(buffer: response.body).split(separator: "\n") {
                if line.hasPrefix("  /"), line.hasSuffix(":") { path = String(line.dropFirst(2).dropLast()) }
                for method in ["get", "post", "put", "delete"] where line == "    \(method):" {
                    routes.insert("\(method.uppercased()) \(path)")
                }
            }
            #expect(routes == allRoutes)
        }
    }

    @Test("Events tell what changed, and go on after a lost connection")
    func events() async throws {
        try await withServer { client in
            let url = "http://127.0.0.1:\(try #require(client.port))/v1/events"
            /// Reads events until one has a text.
            func read(until text: String, after id: String? = nil) async throws -> String {
                var request = HTTPClientRequest(url: url)
                if let id { request.headers.add(name: "Last-Event-ID", value: id) }
                let response = try await HTTPClient.shared.execute(request, timeout: .seconds(60))
                var events = ""
                for try await part in response.body {
                    events += String(buffer: part)
                    if events.contains(text) { break }
                    if !events.contains("event:") {
                        _ = try await Self.send(#"{"name":"a"}"#, to: "/locks/acquire", over: client)
                    }
                }
                return events
            }
            let first = try await read(until: "event: acquired")
            let id = first.split(separator: "\n").first { $0.hasPrefix("id: ") }?.dropFirst(4)
            _ = try await Self.send(#"{"name":"b"}"#, to: "/locks/acquire", over: client)
            let next = try await read(until: #""name":"b""#, after: id.map(String.init))
            #expect(!next.contains(#""name":"a""#) && !next.contains("event: gap"))
            #expect(try await read(until: "event: gap", after: "elsewhere-7").contains("event: gap"))
        }
    }
}
#endif
