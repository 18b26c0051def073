// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("A Redis that starts again, and one that only drops its connections", .timeLimit(.minutes(15)))
struct ReplacementTests {
    private static let replaced = StoreSignal.serverReplaced(server: 0)

    /// The user `app`, who lacks a command or its permission.
    private static func arguments(lacking right: String) -> [String] {
        ["--user", "app", "on", ">secret", "allkeys", "allchannels", "+@all", "-\(right)"]
    }

    @Test(arguments: ["debug", "info", "subscribe"])
    func `an idle holder learns of a restart without waiting for its renewal`(lacking: String) async throws {
        let server = try await RedisServer(arguments: Self.arguments(lacking: lacking))
        defer { server.kill() }
        let store = try RedisLockStore(url: "redis://app:secret@127.0.0.1:\(server.port)?timeout=10s&eviction=allow")
        let log = HandOverLog(of: store)
        try await withLockService(store: store) { locks in
            let lease = try await locks.acquire("a", lease: .seconds(86_400))
            try server.execute("CLIENT", "KILL", "USER", "app")
            try await eventually { (try? await lease.renew()) != nil }
            #expect(!log.all.contains(Self.replaced))

            server.kill()
            // Without INFO, only a failed attempt to connect tells a restart from a reconnect.
            _ = try? await locks.status(of: "a")
            try await server.start()
            try await eventually("the holder goes on") { (try? lease.checkValid()) == nil }
            #expect(log.all.contains(Self.replaced))
            await lease.release()
        }
    }

    @Test(arguments: ["free", "passed on", "restarted"])
    func `a release whose reply is lost is a loss only on another server`(meanwhile: String) async throws {
        let server = try await RedisServer()
        let successor = try await RedisServer()
        defer { for server in [server, successor] { server.kill() } }
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let store = try RedisLockStore(url: "redis://127.0.0.1:\(proxy.port)?timeout=60s")
        let warm = Make.request("warm", contention: .fail)
        let held = Make.request("a", lease: .seconds(600), contention: .fail)
        for request in [warm, held] { #expect(try await store.acquire(request).token != nil) }
        #expect(try await store.release(warm.key) == .released)

        proxy.dropReplies()
        async let reply = store.release(held.key)
        try await eventually { try server.execute("EXISTS", "a") == "0" }
        if meanwhile == "passed on" {
            // The server remembers the last few releases of a lock.
            try await withLockService(store: RedisLockStore(url: server.calm)) { locks in
                for _ in 0..<50 { try await locks.withLock("a", lockDelay: .seconds(1)) { _ in } }
            }
        }
        if meanwhile == "restarted" { proxy.leadNewConnections(to: successor.port) }
        proxy.pass()
        proxy.cut()
        let answer = try await reply
        #expect(answer == ["free": .released, "passed on": .unknown, "restarted": .alreadyLost][meanwhile])
    }
}
