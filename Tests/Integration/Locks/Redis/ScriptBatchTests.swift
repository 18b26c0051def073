// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastRedisClient
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Calls of one command share the state of their lock, which must not show.
@Suite("Batches of scripts on Redis", .timeLimit(.minutes(15)))
struct ScriptBatchTests {
    private struct Call {
        let lock: String
        let arguments: [String]
    }

    /// Runs calls as one command, and returns a number for each: its answer, or the negative verdict of a list.
    private func run(_ script: RedisScript, _ calls: [Call], under prefix: String, in redis: RedisSandbox) throws
        -> [Int]
    {
        let source = """
            local answers = (function() \(script.source)\n end)()
            if #KEYS < 4 then answers = { answers } end
            for i, answer in ipairs(answers) do answers[i] = type(answer) == 'table' and -answer[1] or answer end
            return answers
            """
        let keys = calls.flatMap { [redis.key(prefix + $0.lock), redis.key(prefix + $0.lock, "h")] }
        let output = try redis.server.execute(["EVAL", source, String(keys.count)] + keys + calls.flatMap(\.arguments))
        return try output.split(whereSeparator: \.isNewline).map { try #require(Int($0), "\(output)") }
    }

    @Test(arguments: [["s"], ["p3"], ["s", "s", "s", "s", "u", "x"]])
    func `a call in a batch gets the answer that it would get alone`(modes: [String]) async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        var generator = SeededGenerator(seed: 145)
        var requests: [Call] = []
        var tokens: [String: Set<String>] = [:]

        func request() throws -> Call {
            // Some requests are sent again.
            if Int.random(in: 0..<8, using: &generator) == 0, let last = requests.last { return last }
            let mode = try #require(modes.randomElement(using: &generator))
            let waits = Int.random(in: 0..<6, using: &generator) == 0 ? "q" : "f"
            let options = "\(mode == "x" ? waits : waits.uppercased())0|600000|0|f\(mode):"
            let id = String(repeating: String(1000 + requests.count), count: 8)
            let lock = Int.random(in: 0..<5, using: &generator) == 0 ? "b" : "a"
            requests.append(Call(lock: lock, arguments: [id, "600000", "|600000|0||somebody", options]))
            return requests[requests.count - 1]
        }

        for round in 0..<24 {
            let acquires = round.isMultiple(of: 2)
            let script = acquires ? LockScripts.acquire : LockScripts.release
            let calls =
                acquires
                ? try (0..<5).map { _ in try request() }
                : requests.suffix(7).shuffled(using: &generator).dropLast().map {
                    Call(lock: $0.lock, arguments: [$0.arguments[0]])
                }
            let together = try self.run(script, calls, under: "together/", in: redis)
            let alone = try calls.flatMap { try self.run(script, [$0], under: "alone/", in: redis) }
            // All tokens are above 3.
            #expect(together.map { min($0, 3) } == alone.map { min($0, 3) }, "round \(round)")
            for (call, answer) in zip(calls, together) where answer > 3 {
                tokens[call.lock + String(answer), default: []].insert(call.arguments[0])
            }
            for lock in ["a", "b"] {
                let one = try await store.status(of: Resource("together/" + lock))
                let other = try await store.status(of: Resource("alone/" + lock))
                #expect(one.holders.map(\.reference) == other.holders.map(\.reference), "round \(round)")
                #expect(one.waiters.map(\.reference) == other.waiters.map(\.reference), "round \(round)")
            }
        }
        #expect(tokens.count > 5)
        #expect(tokens.values.allSatisfy { $0.count == 1 }, "two requests have one token")
    }
}
