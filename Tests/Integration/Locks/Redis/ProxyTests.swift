// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// Servers that answer for others: a proxy sends a script to the server of its first key, whatever else it is about.
@Suite("Proxies before Redis", .timeLimit(.minutes(15)))
struct ProxyTests {
    /// What a proxy does with keys.
    enum Kind: CaseIterable {
        /// It has them on several servers, and answers `INFO` as one of these would.
        case spreading
        /// It has them by rules of its own, and knows neither `INFO` nor `CLIENT`.
        case silent
        /// It is no proxy.
        case server
    }

    private final class Log: Sendable {
        private let scripts = Mutex<[[String]]>([])
        private let values = Mutex<[String: String]>([:])

        /// How many locks each script was for; two keys are one lock's.
        var locks: [Int] { self.scripts.withLock { $0.map { (Int($0[2]) ?? 0) / 2 } } }

        func reset() { self.scripts.withLock { $0 = [] } }

        /// Grants and renews whatever is asked for.
        func answer(_ command: [String], _ kind: Kind) -> String {
            switch command[0] {
            case "PING": return "+PONG\r\n"
            case "INFO" where kind != .silent:
                let text = "redis_version:7.0.15\r\nredis_mode:standalone\r\nmaxmemory_policy:noeviction\r\n"
                return "$\(text.utf8.count)\r\n\(text)\r\n"
            case "GET":
                return self.values.withLock { $0[command[1]] }.map { "$\($0.utf8.count)\r\n\($0)\r\n" } ?? "$-1\r\n"
            case "DEL": return ":1\r\n"
            case "EVAL" where command[1].hasPrefix("for"):
                // The script with which a client finds out.
                let keys = command[3..<command.count - 2]
                for (number, key) in keys.enumerated() where kind != .spreading || number.isMultiple(of: 2) {
                    self.values.withLock { $0[key] = command[command.count - 2] }
                }
                return "$-1\r\n"
            case "EVAL", "EVALSHA":
                self.scripts.withLock { $0.append(command) }
                let count = (Int(command[2]) ?? 0) / 2
                // A renewal answers with an array also for one lock: it ends with a number, and an acquire does not.
                let isRenewal = command.last.flatMap { Int($0) } != nil
                let grants = String(repeating: ":1\r\n", count: count)
                return count > 1 || isRenewal ? "*\(count)\r\n\(grants)" : ":1\r\n"
            default: return "-ERR unsupported command\r\n"
            }
        }
    }

    @Test(arguments: Kind.allCases)
    func `several locks are one command only where one server has all keys`(kind: Kind) async throws {
        let log = Log()
        let server = try await FakeServer { log.answer($0, kind) }
        let store = try RedisLockStore(url: "redis://127.0.0.1:\(server.port)?timeout=60s&eviction=allow")
        let requests = (0..<8).map { Make.request(Resource("r\($0)"), lease: .seconds(30)) }
        for _ in 0..<3 {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for request in requests {
                    group.addTask {
                        let token = try await store.acquire(request).token
                        #expect(token != nil)
                    }
                }
                try await group.waitForAll()
            }
        }
        let isOne = kind == .server
        #expect(isOne || log.locks.allSatisfy { $0 == 1 }, "\(log.locks)")
        log.reset()
        let replies = try await store.renew(requests.map { Renewal(key: $0.key, lease: .seconds(30)) })
        #expect(replies == Array(repeating: RenewReply.renewed(revokeRequested: false), count: 8))
        #expect(log.locks == (isOne ? [8] : Array(repeating: 1, count: 8)))
    }
}
