// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastAccess
import HoldfastHummingbird
import HoldfastServer
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOCore
import Testing

@Suite("Routes without AccessControl")
struct DefaultAccessTests {
    /// A context that has the address that the test has chosen.
    private struct Context: RemoteAddressRequestContext {
        @TaskLocal static var peer: SocketAddress?

        var coreContext: CoreRequestContextStorage
        let remoteAddress = Self.peer

        init(source: ApplicationRequestContextSource) { self.coreContext = .init(source: source) }
    }

    private static let routes = allRoutes.union(
        ["", "state", "events", "health", "trends", "profile", "explain", "own"].map { "GET /page/\($0)" }
    )

    /// Returns the statuses of routes for a caller.
    private static func statuses(
        of routes: Set<String>,
        from peer: SocketAddress?,
        headers: HTTPFields = [:],
        access: ServerAccess? = nil
    ) async throws -> [String: Int] {
        try await withLockService(store: MemoryStore()) { locks in
            try await locks.acquire("test/start", mode: .shared).release()
            let router = Router(context: Context.self)
            if let access { router.add(middleware: AccessControl(access)) }
            router.addRoutes(LockDashboard(locks: locks).routes(), atPath: "page")
            router.addRoutes(LockAPI(locks: locks).routes())
            router.addRoutes(CacheAPI(nil).routes())
            router.addRoutes(TokenAPI(.everybody).routes())
            router.group("page").add(middleware: Permission(.seeNames)).get("own") { _, _ in "names" }
            return try await Application(router: router).test(.router) { client in
                try await Context.$peer.withValue(peer) {
                    var statuses: [String: Int] = [:]
                    for route in routes {
                        // Wrong queries end the streams and the profile at once if they are not refused.
                        let isLong = route.hasSuffix("events") || route.hasSuffix("profile")
                        statuses[route] = try await client.execute(
                            uri: route.drop { $0 != "/" } + (isLong ? "?limit=0&duration=0" : ""),
                            method: route == "GET /events" ? .head : route.hasPrefix("GET") ? .get : .post,
                            headers: headers
                        ).status.code
                    }
                    return statuses
                }
            }
        }
    }

    private static func address(_ text: String) throws -> SocketAddress? {
        if text.hasPrefix("/") { return try SocketAddress(unixDomainSocketPath: text) }
        return text.isEmpty ? nil : try SocketAddress(ipAddress: text, port: 50_000)
    }

    @Test(
        "No route answers another machine, a Unix socket or an unknown address",
        arguments: ["192.0.2.7", "::ffff:192.0.2.7", "2001:db8::1", "/run/proxy.sock", ""]
    )
    func otherPeers(_ peer: String) async throws {
        for access in [nil, ServerAccess.thisMachine] {
            let statuses = try await Self.statuses(of: Self.routes, from: Self.address(peer), access: access)
            #expect(statuses.filter { $0.value != 403 } == [:])
        }
    }

    @Test("No route answers a proxy on this machine")
    func forwarded() async throws {
        let headers: HTTPFields = [try #require(HTTPField.Name("X-Forwarded-For")): "192.0.2.7"]
        let statuses = try await Self.statuses(of: Self.routes, from: Self.address("127.0.0.1"), headers: headers)
        #expect(statuses.filter { $0.value != 403 } == [:])
    }

    @Test("This machine sees names, and no more", arguments: ["127.0.0.1", "::1", "::ffff:127.0.0.1"])
    func thisMachine(_ peer: String) async throws {
        let routes: Set = ["GET /page/", "GET /page/state", "GET /page/own", "GET /locks"]
        #expect(try await Self.statuses(of: routes, from: Self.address(peer)).filter { $0.value != 200 } == [:])
    }

    @Test("Behind the login of an application, .everybody answers other machines")
    func everybody() async throws {
        let routes: Set = ["GET /page/", "GET /page/state", "GET /locks"]
        let statuses = try await Self.statuses(of: routes, from: Self.address("192.0.2.7"), access: .everybody)
        #expect(statuses.filter { $0.value != 200 } == [:])
    }

    /// Runs a script beside the sample of the manual, whose context has no address.
    private static func runSample(_ script: String) async throws {
        try await withLockService(store: MemoryStore()) { locks in
            try await locks.acquire("test/start", mode: .shared).release()
            let router = Router()
            router.addRoutes(LockDashboard(locks: locks).routes(), atPath: "/locks")
            router.addRoutes(LockAPI(locks: locks).routes(), atPath: "/v1")
            try await Application(router: router).test(.live) { client in
                let address = "U=http://127.0.0.1:\(try #require(client.port))\n"
                try await TestDirectory().serverScript(address + TestDirectory.requestFunctions + script)
            }
        }
    }

    // The sample looks at all sockets of its process, so each test has a process of its own.

    @Test("The sample of the manual answers this machine over a socket, and changes nothing")
    func sampleAnswers() async {
        await #expect(processExitsWith: .success) {
            try await Self.runSample(
                #"""
                for path in /locks /locks/state /locks/health /v1/locks; do answers 200 $path; done
                curl -sN $U/locks/events >events & await grep -q '^data: ' events
                answers 403 /v1/locks/acquire -d name=a
                """#
            )
        }
    }

    @Test("The sample of the manual answers neither another machine nor a proxy")
    func sampleRefuses() async {
        await #expect(processExitsWith: .success) {
            try await Self.runSample(
                #"""
                if [ -n "$OUTER" ]; then
                    answers 403 /locks/state --interface $OUTER
                    grep -q everybody body || fail "$(cat body)"
                    await curl -fso /dev/null $U/locks/state
                fi
                answers 421 /locks/state -H 'Host: shop.example'
                answers 403 /locks/state -H 'Host: localhost:1'
                proxy \#(try SparePort.reserve()) ''
                for path in /locks /locks/state /locks/events /v1/locks; do answers 403 $path; done
                """#
            )
        }
    }
}
#endif
