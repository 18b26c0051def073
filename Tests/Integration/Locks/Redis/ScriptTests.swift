// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// The scripts themselves: what they do for several locks in one command, and for copies of what was sent.
@Suite("Scripts on Redis", .timeLimit(.minutes(15)))
struct ScriptTests {
    private static let description = "|60000|0|hf:c:test|somebody"

    /// Asks for locks in one command, with these ids, without waiting.
    private static func acquire(
        _ locks: KeyValuePairs<String, String>,
        manner: String = "f0|300|0|fx:",
        in redis: RedisSandbox
    ) throws -> [String] {
        let keys = locks.flatMap { [redis.key($0.key), redis.key($0.key, "h")] }
        let arguments = locks.flatMap { [$0.value, "60000", Self.description, manner] }
        let command = ["EVAL", LockScripts.acquire.source, String(keys.count)] + keys + arguments
        return try redis.server.execute(command).split(whereSeparator: \.isNewline).map(String.init)
    }

    private static func release(
        _ locks: KeyValuePairs<String, String>,
        in redis: RedisSandbox
    ) throws -> [String] {
        let keys = locks.flatMap { [redis.key($0.key), redis.key($0.key, "h")] }
        let command = ["EVAL", LockScripts.release.source, String(keys.count)] + keys + locks.map(\.value)
        return try redis.server.execute(command).split(whereSeparator: \.isNewline).map(String.init)
    }

    private static func id(_ letter: Character) -> String { String(repeating: letter, count: 32) }

    @Test
    func `locks of one command are held by those who asked, and given back by them`() async throws {
        let redis = try await RedisSandbox()
        let (a, b) = (Self.id("a"), Self.id("b"))
        let tokens = try Self.acquire(["x": a, "y": b], in: redis).compactMap { Int($0) }
        #expect(tokens.count == 2 && tokens.allSatisfy { $0 > 1_000_000_000_000_000 })
        #expect(
            try redis.execute("MGET", redis.key("x"), redis.key("y")).split(whereSeparator: \.isNewline) == [
                a[...], b[...],
            ]
        )
        let store = try redis.store()
        #expect(try await store.status(of: "y").holders.first?.fencingToken?.rawValue == UInt64(tokens[1]))
        #expect(try Self.release(["x": a, "y": a], in: redis) == ["1", "0"])
        #expect(try redis.execute("EXISTS", redis.key("x"), redis.key("y")) == "1")
        #expect(try Self.release(["y": b, "x": a], in: redis) == ["1", "2"])
        // Tokens go on from where they were, for each lock.
        let later = try Self.acquire(["y": Self.id("c"), "x": Self.id("d")], in: redis).compactMap { Int($0) }
        #expect(later.count == 2 && later[0] > tokens[1] && later[1] > tokens[0])
    }

    @Test
    func `one lock asked for twice in a command is held once`() async throws {
        let redis = try await RedisSandbox()
        let replies = try Self.acquire(["x": Self.id("a"), "x": Self.id("b")], in: redis)
        #expect(Int(replies[0]).map { $0 > 0 } == true)
        #expect(replies[1] == "2")
        #expect(try redis.execute("GET", redis.key("x")) == Self.id("a"))
        #expect(try Self.release(["x": Self.id("a"), "x": Self.id("a")], in: redis) == ["1", "2"])
    }

    @Test
    func `one odd key among several is one error, and the others are held`() async throws {
        let redis = try await RedisSandbox()
        try redis.execute("LPUSH", redis.key("y", "h"), "1")
        try redis.execute("LPUSH", redis.key("z"), "1")
        let store = try redis.store()
        // Those that come before the connection is there are one command.
        let names: [Resource] = ["w", "x", "y", "z", "after"]
        let requests = names.map { Make.request($0, lease: .seconds(60), contention: .fail) }
        let tokens = await withTaskGroup(of: (Resource, FencingToken?).self) { group in
            for request in requests {
                group.addTask { (request.resource, try? await store.acquire(request).token) }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
        #expect(Set(tokens.keys) == ["w", "x", "after"])
        await #expect(throws: LockError.self) { try await store.acquire(requests[2]) }
        #expect(try redis.execute("EXISTS", redis.key("w"), redis.key("x"), redis.key("after")) == "3")
    }

    @Test
    func `a try that is given up late takes nothing from the next try, on one of several servers`() async throws {
        let redis = try await RedisSandbox()
        let id = String(repeating: "a", count: 32)
        func ask(_ script: RedisScript, _ more: String...) throws -> String {
            let parts = [
                "EVAL", script.source, "2", redis.key("x"), redis.key("x", "h"), id, "30000", "|30000|0||own",
                "q0|5000|0|bx:",
            ]
            return try redis.server.execute(parts + more)
        }
        #expect(try Int(ask(LockScripts.acquireOnNode, "0", "0", "1")) ?? 0 > 1)
        #expect(try ask(LockScripts.yield, "1") == "1")
        #expect(try redis.execute("EXISTS", redis.key("x")) == "0")
        #expect(try Int(ask(LockScripts.acquireOnNode, "0", "0", "2")) ?? 0 > 1)
        // A copy of what was sent for the first try.
        #expect(try ask(LockScripts.yield, "1") == "0")
        #expect(try redis.execute("GET", redis.key("x")) == id)
        #expect(try ask(LockScripts.yield, "2") == "1")
        #expect(try redis.execute("EXISTS", redis.key("x")) == "0")
    }
}
