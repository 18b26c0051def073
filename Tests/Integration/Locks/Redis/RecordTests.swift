// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("Records of jobs and of `once` in Redis", .timeLimit(.minutes(15)))
struct RecordTests {
    @Test func `the records of 0.7 are found`() async throws {
        let redis = try await RedisSandbox()
        for key in StoredByVersion07.onceKeys { try redis.execute("SET", redis.prefix + key, "hf:done", "EX", "600") }
        for (name, record) in StoredByVersion07.jobs {
            try redis.execute("SET", "hf:{\(redis.prefix)\(name)}:j", record, "EX", "600")
        }
        let store = try RedisLockStore(url: redis.url())
        try await withLockService(store: store) { locks in
            for text in StoredByVersion07.onceNames {
                #expect(try await locks.once("\(text)", keptFor: .seconds(60)) { _ in true } == nil, "\(text)")
            }
            let read = try await store.jobs(named: ["nightly", "unknown", "new"])
            #expect(
                read.mapValues(\.text) == [
                    "nightly": StoredByVersion07.jobs["nightly"], "new": StoredByVersion07.jobs["new"],
                ]
            )
            #expect(try await locks.jobs().map(\.name) == ["failing", "new", "nightly", "ninety"])
        }
    }

    @Test func `a user who may not run scripts can list the jobs`() async throws {
        let server = try await RedisServer()
        defer { server.kill() }
        try server.execute("SET", "hf:{new}:j", try #require(StoredByVersion07.jobs["new"]))
        try server.execute("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+@connection", "+info")
        let store = try RedisLockStore(url: "redis://reader:secret@127.0.0.1:\(server.port)?timeout=60s")
        #expect(try await Array(store.jobs().keys) == ["new"])
    }

    /// A proxy that answers each script with a reply, and finds no key that is read by itself.
    private func store(behindProxyThatAnswers reply: String, scripts: Collector<[String]>) async throws -> (
        RedisLockStore, FakeServer
    ) {
        let server = try await FakeServer { command in
            switch command[0] {
            case "PING": return "+PONG\r\n"
            case "GET": return "$-1\r\n"
            case "MGET": return reply.contains("-upstream") ? reply : "*1\r\n$-1\r\n"
            case "EVAL", "EVALSHA":
                scripts.append(Array(command[3...]))
                return reply
            default: return "-ERR unsupported command\r\n"
            }
        }
        return (try RedisLockStore(url: "redis://127.0.0.1:\(server.port)?timeout=60s&eviction=allow"), server)
    }

    @Test func `a record is read on the server of its lock`() async throws {
        let record = try #require(StoredByVersion07.jobs["new"])
        let scripts = Collector<[String]>()
        let (store, server) = try await self.store(
            behindProxyThatAnswers: "*1\r\n$\(record.utf8.count)\r\n\(record)\r\n",
            scripts: scripts
        )
        defer { withExtendedLifetime(server) {} }
        #expect(try await store.job(named: "new")?.text == record)
        #expect(scripts.values.last == ["new", "hf:{new}:j"])
    }

    @Test(arguments: [("-upstream failure", LockError.Code.storeUnavailable), (":7", .storeCorrupted), ("$-1", nil)])
    func `only a null is a missing record`(element: String, code: LockError.Code?) async throws {
        let (store, server) = try await self.store(behindProxyThatAnswers: "*1\r\n\(element)\r\n", scripts: Collector())
        defer { withExtendedLifetime(server) {} }
        var found: StoredJob?
        #expect(await lockErrorCode { found = try await store.job(named: "new") } == code)
        #expect(found == nil)
    }
}
