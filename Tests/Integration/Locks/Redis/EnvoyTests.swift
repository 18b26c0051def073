// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

@Suite("A stand-in with the replies of Envoy", .timeLimit(.minutes(15)))
struct EnvoyTests {
    private static let emptyPage = "$1\r\n0\r\n*0\r\n"

    /// Starts a proxy that gives the answers of a test, and otherwise those of Envoy.
    private func proxy(_ answer: @escaping @Sendable ([String]) -> String?) async throws -> FakeServer {
        try await FakeServer { command in
            if let reply = answer(command) { return reply }
            switch command[0] {
            case "PING": return "+PONG\r\n"
            case "TIME": return "*2\r\n$10\r\n1799000000\r\n$16\r\n1799000000123456\r\n"
            case "INFO":
                let text = "redis_version:7.0.15\r\nredis_mode:cluster\r\nrun_id:a\r\nmaxmemory_policy:noeviction\r\n"
                return "$\(text.utf8.count)\r\n\(text)\r\n"
            case "GET", "GETRANGE": return "$-1\r\n"
            default: return "-ERR unknown command\r\n"
            }
        }
    }

    private func url(of server: FakeServer) -> String { "redis://127.0.0.1:\(server.port)?timeout=60s" }

    @Test(arguments: ["upstream failure", "no upstream host"], ["INFO", "EVALSHA"])
    func `a command outlasts an outage`(line: String, failing: String) async throws {
        let failures = Atomic(0)
        let server = try await self.proxy { command in
            if command[0] == failing, failures.add(1, ordering: .relaxed).newValue <= 3 { return "-\(line)\r\n" }
            return command[0] == "EVALSHA" ? ":1\r\n" : nil
        }
        let store = try RedisLockStore(url: self.url(of: server))
        #expect(try await store.acquire(Make.request("a", lease: .seconds(30))).token != nil)
    }

    @Test(arguments: [("upstream failure", LockError.Code.storeUnavailable), ("ERR unknown command", .storeRefused)])
    func `a command that must not run twice is not repeated`(line: String, code: LockError.Code) async throws {
        let calls = Mutex(0)
        let server = try await self.proxy { command in
            guard command[0] == "EVALSHA" else { return nil }
            calls.withLock { $0 += 1 }
            return "-\(line)\r\n"
        }
        let store = try RedisLockStore(url: self.url(of: server))
        #expect(await lockErrorCode { _ = try await store.forceRelease("a") } == code)
        #expect(calls.withLock { $0 } == 1)
    }

    enum Shards: CaseIterable {
        case joinedPages, onePageOfSeveral, one, oneWithoutWrites
    }

    @Test(arguments: Shards.allCases)
    func `a listing is whole or refused`(shards: Shards) async throws {
        let written = Mutex("")
        let server = try await self.proxy { command in
            switch command[0] {
            case "SCAN":
                return shards == .joinedPages ? "*4\r\n" + Self.emptyPage + Self.emptyPage : "*2\r\n" + Self.emptyPage
            case "EVAL":
                written.withLock { $0 = command[command.count - 2] }
                return shards == .oneWithoutWrites ? "-NOPERM no\r\n" : "$-1\r\n"
            case "GET" where shards == .one: return "+\(written.withLock { $0 })\r\n"
            default: return nil
            }
        }
        let store = try RedisLockStore(url: self.url(of: server))
        let code = await lockErrorCode { _ = try await store.survey(.all, after: nil) }
        #expect(code == (shards == .joinedPages || shards == .onePageOfSeveral ? .storeRefused : nil))
    }

    /// Envoy has answered `TIME` for longer than `INFO`, and a later one may answer it as Redis does.
    @Test(arguments: [(hasInfo: true, hasTime: false), (false, false), (true, true)])
    func `caches are refused with a message that names the proxy`(proxy: (hasInfo: Bool, hasTime: Bool)) async throws {
        let server = try await self.proxy { command in
            if command[0] == "INFO", !proxy.hasInfo { return "-ERR unknown command\r\n" }
            return command[0] == "TIME" && proxy.hasTime ? "*2\r\n$10\r\n1799000000\r\n$1\r\n7\r\n" : nil
        }
        let tier = try RedisCacheTier(configuration: RedisConfiguration(url: self.url(of: server)))
        var errors = [await #expect(throws: CacheError.self) { try await tier.read(["k"], in: "n", for: .lookup) }]
        if !proxy.hasTime {
            errors.append(
                await #expect(throws: CacheError.self) { try await tier.remove(["k"], in: "n", keepFor: .seconds(9)) }
            )
        }
        for error in errors {
            #expect(error?.code == .tierRefused && error?.message.contains("Envoy") == true, "\(error?.message ?? "")")
        }
    }
}
