// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient
import Synchronization
import Testing

@Suite("Commands of many tasks share statements", .timeLimit(.minutes(5)))
struct BatcherTests {
    @Test func `each caller gets its own replies, and one statement is in flight at a time`() async throws {
        let inFlight = Mutex(0)
        let statements = Mutex(0)
        let batcher = PostgresBatcher { lines, _ in
            #expect(
                inFlight.withLock {
                    $0 += 1
                    return $0
                } == 1
            )
            statements.withLock { $0 += 1 }
            for _ in 0..<100 { await Task.yield() }
            inFlight.withLock { $0 -= 1 }
            return lines.split(separator: "\n").map { "re \($0)" }
        }
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<1000 {
                group.addTask {
                    let replies = try await batcher.send(["a\(number)", "b\(number)"], goesFirst: number % 3 == 0)
                    #expect(replies == ["re a\(number)", "re b\(number)"])
                }
            }
        }
        #expect(statements.withLock { $0 } < 1000)
    }

    @Test(arguments: ["08006", "55P03"])
    func `a failure reaches its callers, and the next call is sent`(state: String) async throws {
        let fails = Mutex(true)
        let batcher = PostgresBatcher { _, count throws(PostgresFailure) in
            await Task.yield()
            if fails.withLock({ $0 }) { throw PostgresFailure("no", state: state) }
            return Array(repeating: "yes", count: count)
        }
        await withDiscardingTaskGroup { group in
            for _ in 0..<300 {
                group.addTask { await #expect(throws: PostgresFailure.self) { try await batcher.send(["a"]) } }
            }
        }
        fails.withLock { $0 = false }
        #expect(try await batcher.send(["a"]) == ["yes"])
    }

    @Test func `equal commands are sent once, and each caller gets their row`() async throws {
        let batcher = PostgresBatcher(gathers: true, mergesEqualCommands: true) { lines, _ in
            let commands = lines.parts(between: "\n")
            #expect(Set(commands).count == commands.count)
            return commands.map { $0.uppercased() }
        }
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<300 {
                group.addTask { () throws in
                    #expect(try await batcher.send(["all", "k\(number)", "all"]) == ["ALL", "K\(number)", "ALL"])
                }
            }
        }
    }
}
